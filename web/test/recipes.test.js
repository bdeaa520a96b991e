// The recipes of docs/reference/access.md, with what the real issuers have shown.
// `web/issuers/check test` runs the same cases with the real ones, and in a browser.

import assert from "node:assert/strict";
import { after } from "node:test";

import { testRecipes } from "../issuers/cases.js";
import { RecordedKeycloak, RecordedKubernetes } from "../issuers/replay.js";
import { send, succeed, temporaryDirectory } from "../issuers/servers.js";

const COOKIE_BYTES_MAX = 4096;

const directory = temporaryDirectory();
const keycloak = await new RecordedKeycloak().start();
const cluster = await new RecordedKubernetes().start(directory);
after(() => [keycloak, cluster].forEach((issuer) => issuer.stop()));

/** Sends the requests of the console's page. */
async function signIn(nodeUrl) {
  const [redirect_uri, headers] = [`${nodeUrl}/`, { "handfast-console": "1", origin: nodeUrl }];
  const query = new URLSearchParams({ redirect_uri });
  const { body: begun } = await succeed(`${nodeUrl}/v1/sign-on?${query}`, { headers });
  const code = new URL((await succeed(begun.url)).location).searchParams.get("code");
  const json = { code, verifier: begun.verifier, redirect_uri };
  const { body, cookies } = await send(`${nodeUrl}/v1/sign-on`, { method: "POST", headers, json });
  if (cookies.length === 0) return body;
  for (const cookie of cookies) assert(cookie.length <= COOKIE_BYTES_MAX, "a browser drops it");
  const cookie = cookies.join("; ");
  return (await send(`${nodeUrl}/v1/login`, { headers: { ...headers, cookie } })).body;
}

testRecipes({ directory, keycloak, cluster, signIn });
