// Issuers that respond as the real ones did in `recorded`, with keys of their own.

import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";

import { listenAtOtherOrigin } from "./kubernetes.js";
import { CLIENT_SECRET, CONSOLE_CLIENT, REALM_PATH } from "./recipes.js";
import { mapFields, readRecording } from "./recording.js";
import { listen, makeCertificates } from "./servers.js";

const NOT_RECORDED = { status: 501, body: "no response to this request is recorded" };
const POD_TOKEN = "the-token-of-the-nodes-pod";

class Signer {
  #keys = generateKeyPairSync("rsa", { modulusLength: 2048 });

  /** Puts the key into a recorded response, if that has a key set. */
  withKey(response) {
    const { n } = this.#keys.publicKey.export({ format: "jwk" });
    const keys = response.body.keys?.map((key) => ({ ...key, n, kid: key.use }));
    return keys ? { ...response, body: { keys } } : response;
  }

  /** Signs a recorded token as if it were issued now. */
  issue = ({ header, claims }) => {
    const now = Math.floor(Date.now() / 1000);
    const times = { iat: now, nbf: now, auth_time: now, exp: now + 3600 };
    const current = mapFields(claims, (value, name) => times[name] ?? value);
    const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
    const text = `${encode({ ...header, kid: "sig" })}.${encode(current)}`;
    const signature = sign("sha256", Buffer.from(text), this.#keys.privateKey);
    return `${text}.${signature.toString("base64url")}`;
  };
}

export class RecordedKeycloak {
  url;
  #signer = new Signer();
  #recorded;
  /** The recording of the user who signs in next. */
  #user;
  #isBasicOnly;
  /** The tokens of the last sign-in, and the code that fetches them. */
  #grant;

  async start() {
    Object.assign(this, await listen((request, body) => this.#respond(request, body)));
    this.#recorded = readRecording("keycloak", { ORIGIN: this.url });
    return this;
  }

  register(_, { user, isBasicOnly }) {
    this.#user = readRecording(`keycloak-${user}`, { ORIGIN: this.url });
    this.#isBasicOnly = isBasicOnly;
  }

  programToken({ hasMapper }) {
    const { programWithMapper, programWithoutMapper } = this.#recorded;
    return this.#signer.issue(hasMapper ? programWithMapper : programWithoutMapper);
  }

  #respond({ url, headers }, body) {
    const { discovery, keys } = this.#recorded;
    const { pathname, searchParams } = new URL(url, this.url);
    switch (this.url + pathname) {
      case `${this.url}${REALM_PATH}/.well-known/openid-configuration`:
        return discovery;
      case discovery.body.jwks_uri:
        return this.#signer.withKey(keys);
      case discovery.body.authorization_endpoint:
        return this.#authorize(searchParams);
      case discovery.body.token_endpoint:
        return this.#exchange(headers.authorization, new URLSearchParams(body));
      case discovery.body.userinfo_endpoint: {
        const isOwn = headers.authorization === `Bearer ${this.#grant.tokens.access_token}`;
        return isOwn ? this.#user.userInfo : NOT_RECORDED;
      }
      default:
        return NOT_RECORDED;
    }
  }

  #authorize(query) {
    const { idToken, accessToken } = this.#user;
    const claims = { ...idToken.claims, nonce: query.get("nonce") };
    const [id_token, access_token] = [{ ...idToken, claims }, accessToken].map(this.#signer.issue);
    this.#grant = { code: randomUUID(), tokens: { id_token, access_token, token_type: "Bearer" } };
    return { status: 302, location: `${query.get("redirect_uri")}?code=${this.#grant.code}` };
  }

  #exchange(authorization, form) {
    if (!authorization && this.#isBasicOnly) return this.#recorded.refusalOfForm;
    const client = authorization
      ? atob(authorization.replace("Basic ", "")).split(":").map(decodeURIComponent)
      : [form.get("client_id"), form.get("client_secret")];
    const isKnown = isDeepStrictEqual(client, [CONSOLE_CLIENT.clientId, CLIENT_SECRET]);
    if (!isKnown || form.get("code") !== this.#grant.code) return NOT_RECORDED;
    return { status: 200, type: "application/json", body: this.#grant.tokens };
  }
}

export class RecordedKubernetes {
  url;
  mount;
  otherOrigin;
  #signer = new Signer();
  #recorded;
  #server;

  async start(directory) {
    const certificates = makeCertificates(directory);
    await writeFile(join(directory, "token"), POD_TOKEN, { mode: 0o600 });
    this.otherOrigin = await listenAtOtherOrigin(certificates);
    this.#server = await listen((request) => this.#respond(request), certificates);
    [this.url, this.mount] = [this.#server.url, directory];
    const names = { ORIGIN: this.url, ELSEWHERE: this.otherOrigin.url };
    this.#recorded = readRecording("kubernetes", names);
    return this;
  }

  stop = () => [this.#server, this.otherOrigin].forEach((server) => server.stop());

  tokens = () => mapFields(this.#recorded.tokens, this.#signer.issue);

  #respond({ url: path, headers: { accept, authorization } }) {
    const asked = { path, accept, hasToken: authorization === `Bearer ${POD_TOKEN}` };
    const found = this.#recorded.documents.find(({ request }) => isDeepStrictEqual(request, asked));
    return found ? this.#signer.withKey(found.response) : NOT_RECORDED;
  }
}
