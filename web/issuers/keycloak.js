// A real Keycloak with the realm of the recipe.

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";

import { CLIENT_SECRET, CONSOLE_CLIENT, PROGRAM_CLIENT, REALM_PATH } from "./recipes.js";
import { decodeJwt, summary, teams } from "./recording.js";
import { freePorts, send, startServer, succeed, temporaryDirectory } from "./servers.js";

export const PASSWORD = "a-password-for-tests";
const DEFAULT_ROLES = "default-roles-shop";

/** With `hasGroupsInTokens`, the mapper is as Keycloak's own form makes it. */
export const USERS = {
  ada: { roles: ["sre"] },
  grace: { groups: ["/sre"] },
  max: { groups: ["/sre", ...teams(60)], hasGroupsInTokens: true },
  zoe: { groups: ["/sre", ...teams(400)], hasGroupsInTokens: true },
  eve: { groups: ["/guests/sre"] },
};
const DISCOVERY_FIELDS =
  /^(issuer|jwks_uri|(authorization|token|userinfo)_endpoint(_auth_methods.*)?)$/;

/** Keeps Keycloak from looking up this machine's name, and from the system's D-Bus. */
function environment(directory) {
  const hosts = join(directory, "hosts");
  writeFileSync(hosts, `127.0.0.1 localhost ${hostname()}\n`);
  return {
    JAVA_OPTS_APPEND: `-XX:TieredStopAtLevel=1 -Djdk.net.hosts.file=${hosts}`,
    DBUS_SYSTEM_BUS_ADDRESS: `unix:path=${join(directory, "no-bus")}`,
  };
}

/** Prepares an installation to keep its data in memory. Otherwise each start would do that. */
export function buildKeycloak() {
  const env = { ...process.env, ...environment(temporaryDirectory()) };
  const options = ["--db=dev-mem", "--tracing-enabled=false", "--metrics-enabled=false"];
  execFileSync("kc.sh", ["build", ...options], { env, stdio: "inherit" });
}

async function start(directory) {
  const [port] = await freePorts(1);
  const url = `http://127.0.0.1:${port}`;
  const address = ["--http-host=127.0.0.1", `--http-port=${port}`, `--hostname=${url}`];
  const args = ["start", "--optimized", "--cache=local", "--http-enabled=true", ...address];
  const admin = { KC_BOOTSTRAP_ADMIN_USERNAME: "admin", KC_BOOTSTRAP_ADMIN_PASSWORD: "admin" };
  const env = { ...environment(directory), ...admin };
  const isReady = async () => (await send(`${url}/realms/master`)).status === 200;
  return { url, ...(await startServer("kc.sh", args, { directory, env, isReady })) };
}

function realm() {
  const users = Object.entries(USERS).map(([name, { roles = [], groups }]) => ({
    username: name,
    firstName: name,
    lastName: "Example",
    email: `${name}@example.com`,
    emailVerified: true,
    enabled: true,
    credentials: [{ type: "password", value: PASSWORD }],
    realmRoles: [DEFAULT_ROLES, ...roles],
    groups,
  }));
  const flat = USERS.zoe.groups.map((path) => ({ name: path.slice(1) }));
  return {
    realm: "shop",
    enabled: true,
    roles: { realm: [{ name: "sre" }, { name: "orders" }] },
    groups: [...flat, { name: "guests", subGroups: [{ name: "sre" }] }],
    users,
  };
}

export class Keycloak {
  #server;
  #consoleClient;

  get url() {
    return this.#server.url;
  }

  get #endpoints() {
    return `${this.url}${REALM_PATH}/protocol/openid-connect`;
  }

  /** Starts one, or replaces the realm in that of `HANDFAST_TEST_KEYCLOAK`. */
  async start(directory) {
    const url = process.env.HANDFAST_TEST_KEYCLOAK;
    this.#server = url ? { url } : await start(directory);
    const { body: realms } = await this.#admin("GET", "/realms");
    if (realms.some((it) => it.realm === "shop")) await this.#admin("DELETE", REALM_PATH);
    await this.#admin("POST", "/realms", realm());
    return this;
  }

  stop = () => this.#server?.stop?.();

  /** Takes a path below `/admin`. The administrator's token lasts only for a minute. */
  async #admin(method, path, json) {
    const form = {
      grant_type: "password",
      client_id: "admin-cli",
      username: "admin",
      password: "admin",
    };
    const tokens = `${this.url}/realms/master/protocol/openid-connect/token`;
    const { body } = await succeed(tokens, { method: "POST", form });
    return succeed(`${this.url}/admin${path}`, { method, json, token: body.access_token });
  }

  /** Returns the client's path below `/admin`. */
  async #importClient(client) {
    const json = { ...client, secret: CLIENT_SECRET };
    const { location } = await this.#admin("POST", `${REALM_PATH}/clients`, json);
    return location.slice(`${this.url}/admin`.length);
  }

  /** Imports the console's client anew, for this address. */
  async register(consoleUrl, { user, isBasicOnly }) {
    const client = structuredClone(CONSOLE_CLIENT);
    client.redirectUris = client.redirectUris.map((uri) =>
      uri.replace("https://handfast.example.com", consoleUrl),
    );
    if (USERS[user].hasGroupsInTokens) {
      const [{ config }] = client.protocolMappers;
      Object.assign(config, { "id.token.claim": "true", "access.token.claim": "true" });
    }
    if (isBasicOnly) {
      client.attributes["client.secret.authentication.allowed.method"] = "client_secret_basic";
    }
    if (this.#consoleClient) await this.#admin("DELETE", this.#consoleClient);
    this.#consoleClient = await this.#importClient(client);
  }

  /** The access token of the recipe's program, whose client has its mapper or lacks it. */
  async programToken({ hasMapper }) {
    const path = await this.#importClient({
      ...PROGRAM_CLIENT,
      ...(!hasMapper && { protocolMappers: [] }),
    });
    const { body: account } = await this.#admin("GET", `${path}/service-account-user`);
    const { body: role } = await this.#admin("GET", `${REALM_PATH}/roles/orders`);
    await this.#admin("POST", `${REALM_PATH}/users/${account.id}/role-mappings/realm`, [role]);
    const { body } = await this.#requestTokens(
      { grant_type: "client_credentials" },
      PROGRAM_CLIENT,
    );
    await this.#admin("DELETE", path);
    return body.access_token;
  }

  #requestTokens(form, { clientId }) {
    const pair = btoa(`${clientId}:${encodeURIComponent(CLIENT_SECRET)}`);
    const headers = { authorization: `Basic ${pair}` };
    return succeed(`${this.#endpoints}/token`, { method: "POST", form, headers });
  }

  /** The discovery document and the key set. */
  async documents() {
    const get = async (url, accept) => summary(await send(url, { headers: { accept } }));
    const path = `${REALM_PATH}/.well-known/openid-configuration`;
    const discovery = await get(this.url + path, "application/json");
    const fields = Object.entries(discovery.body).filter(([key]) => DISCOVERY_FIELDS.test(key));
    discovery.body = Object.fromEntries(fields);
    const keys = await get(discovery.body.jwks_uri, "application/jwk-set+json, application/json");
    return { discovery, keys };
  }

  /** The response to a secret in the form, for a client that must send it as Basic. */
  async refusalOfForm() {
    await this.register(this.url, { user: "ada", isBasicOnly: true });
    const client = { client_id: CONSOLE_CLIENT.clientId, client_secret: CLIENT_SECRET };
    const form = { grant_type: "authorization_code", code: "none", ...client };
    return summary(await send(`${this.#endpoints}/token`, { method: "POST", form }));
  }

  /** What a client gets when a user signs in with the node's scope. No node takes part. */
  async signInDirectly(user) {
    await this.register(this.url, { user });
    const [redirect_uri, code_verifier] = [`${this.url}/`, "v".repeat(43)];
    const query = new URLSearchParams({
      response_type: "code",
      client_id: CONSOLE_CLIENT.clientId,
      scope: "openid profile email",
      redirect_uri,
      nonce: "NONCE",
      code_challenge: createHash("sha256").update(code_verifier).digest("base64url"),
      code_challenge_method: "S256",
    });
    const page = await succeed(`${this.#endpoints}/auth?${query}`);
    const action = /action="([^"]+)"/.exec(page.body)[1].replaceAll("&amp;", "&");
    const { location } = await succeed(action, {
      method: "POST",
      form: { username: user, password: PASSWORD },
      headers: { cookie: page.cookies.join("; ") },
    });
    const code = new URL(location).searchParams.get("code");
    const form = { grant_type: "authorization_code", code, redirect_uri, code_verifier };
    const { body } = await this.#requestTokens(form, CONSOLE_CLIENT);
    const userInfo = await send(`${this.#endpoints}/userinfo`, { token: body.access_token });
    const [idToken, accessToken] = [body.id_token, body.access_token].map(decodeJwt);
    return { idToken, accessToken, userInfo: summary(userInfo) };
  }
}
