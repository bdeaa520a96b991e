// An OpenID Connect issuer whose every response a test can choose. It has no pages.

import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";

import { atEnd } from "./harness.js";

const encoded = (json) => Buffer.from(JSON.stringify(json)).toString("base64url");

export class Issuer {
  #pair = generateKeyPairSync("ed25519");
  /** Each request as `{ path, headers, form }`. */
  requests = [];
  /** Fields that replace those of its configuration. */
  configuration = {};
  keySet = { keys: [{ ...this.#pair.publicKey.export({ format: "jwk" }), kid: "key" }] };
  /** By path, a function from a request to `[status, body, headers]`. */
  routes = {
    "/keys": () => [200, this.keySet],
    "/.well-known/openid-configuration": () => [
      200,
      {
        issuer: this.url,
        jwks_uri: `${this.url}/keys`,
        authorization_endpoint: `${this.url}/authorize`,
        token_endpoint: `${this.url}/token`,
        userinfo_endpoint: `${this.url}/userinfo`,
        ...this.configuration,
      },
    ],
  };

  static async start() {
    const issuer = new Issuer();
    const server = createServer(async (incoming, response) => {
      const form = Object.fromEntries(new URLSearchParams(await text(incoming)));
      const request = { path: incoming.url, headers: incoming.headers, form };
      issuer.requests.push(request);
      const [status, body, headers] = issuer.routes[request.path]?.(request) ?? [404];
      response.writeHead(status, headers);
      response.end(typeof body === "string" ? body : JSON.stringify(body));
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    issuer.url = `http://127.0.0.1:${server.address().port}`;
    atEnd(() => server.close());
    return issuer;
  }

  /** A JWT of the subject `u-1` for the audience `handfast`, unless `claims` say otherwise. */
  jwt(claims) {
    const exp = Math.floor(Date.now() / 1000) + 3600;
    const payload = { iss: this.url, sub: "u-1", aud: "handfast", exp, ...claims };
    const signed = `${encoded({ alg: "EdDSA", kid: "key" })}.${encoded(payload)}`;
    const signature = sign(null, Buffer.from(signed), this.#pair.privateKey);
    return `${signed}.${signature.toString("base64url")}`;
  }
}
