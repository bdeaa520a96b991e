// Single sign-on, with oauth2-mock-server as the issuer.

import assert from "node:assert/strict";
import { createHmac, createPublicKey, createPrivateKey, sign } from "node:crypto";

import { OAuth2Server } from "oauth2-mock-server";

import { TOKENS, atEnd, openShop, stuckOrder, suite, until } from "./support/harness.js";
import { newDatabase, skip } from "./support/store.js";

async function startIssuer() {
  const server = new OAuth2Server();
  await server.issuer.keys.generate("RS256", { kid: "first" });
  await server.start(0, "127.0.0.1");
  server.issuer.url = `http://127.0.0.1:${server.address().port}`;
  atEnd(() => server.listening && server.stop());
  return server;
}

const server = await startIssuer();
const ADA = { sub: "u-1", email: "ada@example.com", groups: ["staff", "sre"] };
/** The claims of whoever signs in next. */
let person = ADA;
server.service.on("beforeTokenSigning", ({ payload }) => Object.assign(payload, person));

const settings = {
  "auth.oidc.issuer": server.issuer.url,
  "auth.oidc.audience": "handfast",
  "auth.oidc.roles.operate": "sre",
  "auth.oidc.roles.read": "dev",
  "auth.tokens.team.oidc_values": "shop-team",
  "auth.tokens.team.role": "write",
  "auth.tokens.team.prefixes": "team-",
  "auth.tokens.support.oidc_values": "support",
  "auth.tokens.support.role": "read",
  "auth.tokens.support.payloads": false,
};

const it = suite(
  async (stage) => {
    await openShop(stage);
    await stuckOrder(stage, 2001);
  },
  { settings },
);

const now = () => Math.floor(Date.now() / 1000);

function jwt(claims, { from = server, kid = "first" } = {}) {
  const scopesOrTransform = (_, payload) =>
    Object.assign(payload, ADA, { aud: "handfast" }, claims);
  return from.issuer.buildToken({ kid, scopesOrTransform });
}

async function ask(url, token, path = "/v1/login", body) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const options = body && { method: "POST", body: JSON.stringify(body) };
  const response = await fetch(url + path, { headers, ...options });
  return { ...(await response.json()), status: response.status };
}

async function signIn({ page, allow }, claims) {
  person = claims;
  allow(new RegExp(`elsewhere: ${server.issuer.url}/authorize`));
  await page.getByRole("button", { name: "Sign in with single sign-on" }).click();
}

it("a person signs in, and the trail names them", { role: null, prefix: "/ops" }, async (tab) => {
  const { page, stage, url } = tab;
  await tab.open("/transactions/order-2001");
  await tab.axe();
  await signIn(tab, ADA);
  await tab.sees("sofa-green");
  await tab.sees("ada@example.com");
  assert.equal(page.url(), `${url}/#/transactions/order-2001`);
  const [{ httpOnly, value }] = await page.context().cookies();
  assert(httpOnly);
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);

  await ask(stage.url, value, "/v1/transactions/order-2001:retry", { reason: "again" });
  const { entries } = await stage.api("GET /v1/audit?by=ada@example.com");
  assert.equal(entries[0].target, "order-2001");

  await tab.logOut();
  await page.getByRole("button", { name: "Sign in with single sign-on" }).waitFor();
  assert.deepEqual(await page.context().cookies(), []);
});

it("no tab signs in again after a logout", { role: null }, async (tab) => {
  const { page, stage, url } = tab;
  tab.allow(/status of 401/);
  await tab.open("/transactions/order-2001");
  const second = await page.context().newPage();
  await second.goto(`${url}/`);
  await signIn({ page: second, allow: tab.allow }, ADA);
  await tab.sees("sofa-green");
  const [{ value }] = await page.context().cookies();
  let signIns = 0;
  page.on("request", (request) => (signIns += Number(request.url().includes("/authorize"))));

  await second.getByRole("button", { name: "Log out" }).click();
  await page.getByRole("button", { name: "Sign in with single sign-on" }).waitFor();
  await tab.settled();
  assert.deepEqual([signIns, await page.context().cookies()], [0, []]);
  assert.equal((await ask(stage.url, value)).code, "logged_out");
});

it("a page whose token has expired signs in again", { role: null }, async (tab) => {
  const context = tab.page.context();
  tab.allow(/status of 401/);
  await tab.open("/transactions/order-2001");
  await signIn(tab, ADA);
  await tab.sees("sofa-green");
  person = { ...ADA, groups: ["support"] };
  const [cookie] = await context.cookies();
  await context.addCookies([{ ...cookie, value: await jwt({ exp: now() - 60 }) }]);
  await tab.sees("Only states and names");
  await tab.sees("order-2001");
  await tab.settled();
  assert.doesNotMatch(await tab.page.content(), /sofa-green|stocktaking/);
});

it("the page says why it lets somebody not in", { role: null }, async (tab) => {
  tab.allow(/status of 40[13]/);
  await tab.open("/");
  for (const [claims, why] of [
    [{ exp: now() - 60 }, "has expired"],
    [{ aud: "another-program" }, "auth.oidc.audience"],
    [{ iss: "https://login.example.com" }, "auth.oidc.issuer"],
    [{ nonce: "of-another-browser" }, "another browser"],
    [{ groups: ["staff"] }, "gives ada@example.com no role"],
  ]) {
    await signIn(tab, { ...ADA, ...claims });
    await tab.sees(why);
    assert.deepEqual(await tab.page.context().cookies(), []);
  }
  await tab.axe();
  await tab.page.goto(`${tab.url}/?code=of-a-stranger&state=guessed`);
  await tab.sees("not begun in this tab");
});

it("the API refuses every JWT that is not right", async ({ stage }) => {
  const other = await startIssuer();
  const [, payload] = (await jwt()).split(".");
  const unsigned = (alg) =>
    `${Buffer.from(JSON.stringify({ alg, kid: "first" })).toString("base64url")}.${payload}`;
  const key = { key: server.issuer.keys.get("first"), format: "jwk" };
  const pem = createPublicKey(key).export({ type: "spki", format: "pem" });
  const byPublicKey = createHmac("sha256", pem).update(unsigned("HS256")).digest("base64url");
  const longer = sign("sha512", Buffer.from(unsigned("RS512")), createPrivateKey(key));
  for (const [token, why] of [
    [await jwt({ exp: now() - 60 }), /has expired/],
    [await jwt({ exp: undefined }), /claim `exp`/],
    [await jwt({ nbf: now() + 600 }), /not valid yet/],
    [await jwt({ aud: ["a", "b"] }), /audience/],
    [await jwt({ aud: undefined }), /claim `aud`/],
    [await jwt({}, { from: other }), /issuer/],
    [await jwt({ iss: server.issuer.url }, { from: other }), /wrong signature/],
    [`${unsigned("none")}.`, /not signed with/],
    [`${unsigned("HS256")}.${byPublicKey}`, /not signed with/],
    [`${unsigned("RS512")}.${longer.toString("base64url")}`, /another algorithm/],
    ["a.b.c", /not signed with/],
  ]) {
    const { status, detail } = await ask(stage.url, token);
    assert.equal(status, 401, String(why));
    assert.match(detail, why);
  }
});

it("claims give the role, the scope and the name", async ({ stage }) => {
  const as = async (claims, ...rest) => ask(stage.url, await jwt(claims), ...rest);
  assert.equal((await as({ groups: ["dev", "sre"] })).role, "operate");
  assert.equal((await as({ groups: "dev" })).role, "read");
  assert.equal((await as({ groups: "dev" }, "/v1/transactions", { open: true })).status, 403);
  assert.equal((await as({ email_verified: false })).name, "u-1");
  assert.equal((await as({ email: "on-call" })).name, "on-call (signed on)");
  const team = { groups: ["shop-team"] };
  assert.match((await as(team, "/v1/transactions", { open: true })).gid, /^team-/);
  assert.equal((await as(team, "/v1/transactions/order-2001")).code, "out_of_scope");
});

it("new keys of every kind work at once, and old ones without the issuer", async ({ stage }) => {
  for (const kid of ["PS256", "ES256", "ES384", "EdDSA"]) {
    await server.issuer.keys.generate(kid, { kid });
    assert.equal((await ask(stage.url, await jwt({}, { kid }))).name, ADA.email, kid);
  }
  await server.issuer.keys.generate("ES256", { kid: "unseen" });
  const [known, unseen] = [await jwt(), await jwt({}, { kid: "unseen" })];
  const [{ url }, { port }] = [server.issuer, server.address()];
  await server.stop();
  assert.equal((await ask(stage.url, unseen)).code, "issuer_unavailable");
  for (const token of [known, TOKENS.read]) assert.equal((await ask(stage.url, token)).status, 200);
  await server.start(port, "127.0.0.1");
  server.issuer.url = url;
  assert.equal((await ask(stage.url, unseen)).status, 200);
});

it("a logout ends its JWT under every signature, and no other JWT", async ({ stage }) => {
  const kid = "random-signatures";
  await server.issuer.keys.generate("ES256", { kid });
  const [token, other] = [await jwt({ jti: "1" }, { kid }), await jwt({ jti: "2" }, { kid })];
  const signed = token.slice(0, token.lastIndexOf("."));
  const key = { key: server.issuer.keys.get(kid), format: "jwk", dsaEncoding: "ieee-p1363" };
  const twin = `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`;
  assert.equal((await ask(stage.url, twin)).status, 200);
  const headers = { cookie: `handfast_login=${token}` };
  assert.equal((await fetch(`${stage.url}/v1/login`, { method: "DELETE", headers })).status, 204);
  assert.equal((await ask(stage.url, twin)).code, "logged_out");
  assert.equal((await ask(stage.url, other, "/v1/login", { token })).code, "logged_out");
  assert.equal((await ask(stage.url, other)).status, 200);
});

const cluster = suite(undefined, {
  store: newDatabase,
  settings: { ...settings, "store.durability": "single" },
});

cluster("a JWT keeps its scope at every node of a spread cluster", { skip }, async ({ stage }) => {
  await (await stage.addNode()).ready();
  await until(
    "it is spread",
    async () => (await stage.send("POST /v1/cluster:spread")).status < 300,
  );
  const token = await jwt({ groups: ["shop-team"] });
  for (const { url } of stage.nodes) {
    const open = () => ask(url, token, "/v1/transactions", { open: true });
    await until("it opens", async () => (await open()).gid?.startsWith("team-"));
    assert.equal((await ask(url, token, "/v1/transactions/other")).code, "out_of_scope");
  }
});
