// What real issuers send and require, without a browser.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

import { atEnd, until } from "./support/harness.js";
import { Issuer } from "./support/issuer.js";
import { BINARY, Program } from "./support/program.js";
import { newDatabase, skip } from "./support/store.js";

const directory = mkdtempSync(join(tmpdir(), "handfast-issuers-"));
atEnd(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

function file(text, path = join(directory, randomUUID())) {
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}

/** The TOML of an issuer at which the value `sre` gives the role `operate`. */
function section(name, issuer, ...lines) {
  const heading = name ? `[auth.issuers.${name}]` : "[auth.oidc]";
  const usual = [`issuer = "${issuer.url}"`, `audience = ["handfast"]`, `roles.operate = ["sre"]`];
  return [heading, ...usual, ...lines, ""].join("\n");
}

async function startNode(toml, { env, store } = {}) {
  const config = file(toml);
  const place = store ? ["--store", store] : ["--data-dir", `${config}.data`];
  const node = new Program(["serve", "--config", config, ...place], env);
  atEnd(() => node.kill());
  await (await node.start()).ready();
  return Object.assign(node, { config });
}

async function send(node, path, headers, body) {
  const response = await fetch(node.url + path, {
    method: body ? "POST" : "GET",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
  const cookie = response.headers.get("set-cookie")?.split(";")[0];
  return { ...(await response.json()), status: response.status, cookie };
}

const bearer = (token) => ({ authorization: `Bearer ${token}` });
const byToken = (node, token) => send(node, "/v1/login", bearer(token));
const byCookie = (node, cookie, path = "/v1/login") =>
  send(node, path, { cookie, "handfast-console": "1" });

/** Does what the console does. `refusal` may answer a request for tokens in their place. */
async function signIn(node, issuer, { id, access = "opaque", info = [404], refusal }) {
  const { url, verifier } = await send(node, "/v1/sign-on");
  assert.equal(new URL(url).origin, issuer.url);
  const nonce = new URL(url).searchParams.get("nonce");
  const tokens = { id_token: issuer.jwt({ nonce, ...id }), access_token: access };
  issuer.routes["/token"] = (request) => refusal?.(request) || [200, tokens];
  issuer.routes["/userinfo"] = ({ headers }) =>
    headers.authorization === `Bearer ${access}` ? info : [401];
  return send(node, "/v1/sign-on", {}, { code: "code", verifier, redirect_uri: node.url });
}

/** `expected` is a role, or a pattern for the refusal. */
function check(response, expected) {
  const { role, status, detail, cure } = response;
  if (typeof expected === "string") assert.equal(role, expected, detail);
  else assert.match(`${status} ${detail} ${cure}`, expected);
}

/** One node with an issuer for each entry of `sections`, which has its further lines. */
async function withIssuers(sections) {
  const [issuers, toml] = [{}, []];
  for (const [name, lines] of Object.entries(sections)) {
    issuers[name] = await Issuer.start();
    toml.push(section(name, issuers[name], ...lines));
  }
  return { issuers, node: await startNode(toml.join("")) };
}

const SRE = { groups: ["sre"] };
const manyGroups = (count) => ({
  groups: [...Array.from({ length: count }, () => randomUUID()), "sre"],
});

test("a claim gives a role only if users cannot choose it", async () => {
  const claim = (name) => `roles.claim = "${name}"`;
  const { issuers, node } = await withIssuers({
    email: [claim("email")],
    phone: [claim("phone_number")],
    username: [claim("preferred_username")],
    metadata: [claim("user_metadata.team")],
    trusted: [claim("email"), "roles.trust_unverified = true"],
    scp: [claim("scp")],
    pod: [claim("kubernetes.io.serviceaccount.name")],
    groups: [],
  });
  const unverified = /^403 .*_verified` is not true.*trust_unverified/;
  for (const [name, claims, expected] of [
    ["email", { email: "sre", email_verified: true }, "operate"],
    ["email", { email: "sre", email_verified: "true" }, "operate"],
    ["email", { email: "sre", email_verified: false }, unverified],
    ["email", { email: "sre", email_verified: "false" }, unverified],
    ["email", { email: "sre" }, unverified],
    ["phone", { phone_number: "sre", email_verified: true }, unverified],
    ["phone", { phone_number: "sre", phone_number_verified: true }, "operate"],
    ["username", { preferred_username: "sre" }, /^403 .*users can edit it/],
    ["metadata", { user_metadata: { team: "sre" } }, /^403 .*users can edit it/],
    ["trusted", { email: "sre" }, "operate"],
    ["scp", { scp: "other sre" }, "operate"],
    ["pod", { "kubernetes.io": { serviceaccount: { name: "sre" } } }, "operate"],
    ["groups", { groups: "not sre" }, /^403 .*no role Add one of its values/],
    ["groups", {}, /^403 .*did not send it/],
    ["groups", { _claim_names: { groups: "src1" } }, /^403 .*overage/],
    ["groups", { hasgroups: true }, /^403 .*overage/],
  ]) {
    check(await byToken(node, issuers[name].jwt(claims)), expected);
  }
  assert.match(node.log.join("\n"), /auth.issuers.username.roles.claim.*users can edit/);
});

test("an issuer's keys, audience, roles and names are its own, also after a reload", async () => {
  const [people, pods] = [await Issuer.start(), await Issuer.start()];
  const team = `[auth.tokens.team]\noidc_values = "shop"\nrole = "write"\nprefixes = "shop-"\n`;
  const first = section("", people) + team;
  const env = {
    HANDFAST_AUTH_ISSUERS_PODS_ISSUER: pods.url,
    HANDFAST_AUTH_ISSUERS_PODS_AUDIENCE: "for-pods",
    HANDFAST_AUTH_ISSUERS_PODS_ROLES_READ: "dev",
  };
  const node = await startNode(first, { env });
  const pod = (claims) => pods.jwt({ aud: "for-pods", groups: ["dev"], ...claims });
  for (const [token, expected] of [
    [pods.jwt({ groups: ["dev"] }), /^401 .*auth.issuers.pods.audience/],
    [pod(SRE), /^403 .*auth.issuers.pods.roles/],
    [pod({ groups: ["shop"] }), /^403/],
    [people.jwt({ groups: ["dev"] }), /^403/],
    [people.jwt({ ...SRE, aud: "for-pods" }), /^401 .*auth.oidc.audience/],
    [pods.jwt({ ...SRE, iss: people.url }), /^401 .*wrong signature/],
    [pod({ iss: "other" }), /^401 .*`auth.oidc.issuer` or `auth.issuers.pods.issuer`/],
  ]) {
    check(await byToken(node, token), expected);
  }
  const ada = { email: "ada@example.com", preferred_username: "ada@example.com" };
  for (const [token, name] of [
    [people.jwt(SRE), "u-1"],
    [pod(), "pods:u-1"],
    [people.jwt({ ...SRE, sub: "pods:u-1" }), ":pods:u-1"],
    [people.jwt({ ...SRE, ...ada, email_verified: "false" }), "u-1"],
    // With a scope, the name decides which entries of the audit trail the caller sees.
    [people.jwt({ groups: ["shop"], ...ada, email_verified: true }), ada.email],
    [people.jwt({ groups: ["shop"], ...ada }), `${ada.email} (u-1)`],
    [people.jwt({ groups: ["shop"], preferred_username: "u-2" }), "u-2 (u-1)"],
    [people.jwt({ groups: ["shop"], preferred_username: "u-2", sub: null }), "u-2 (no subject)"],
  ]) {
    assert.equal((await byToken(node, token)).name, name);
  }

  const [added, byEmail] = [await Issuer.start(), `name_claim = "email"`];
  file(`${first}oidc_issuer = "pods"\n${section("added", added, byEmail)}`, node.config);
  const reloaded = await send(node, "/v1/config:reload", bearer(people.jwt(SRE)), {});
  assert.equal(reloaded.status, 200, reloaded.detail);
  assert.deepEqual(reloaded.restart_needed ?? [], []);
  const unverified = await byToken(node, added.jwt({ ...SRE, ...ada, email_verified: false }));
  check(unverified, "operate");
  assert.equal(unverified.name, `added:${ada.email}`);
  check(await byToken(node, pod({ groups: ["shop"] })), "write");
  check(await byToken(node, people.jwt({ groups: ["shop"] })), /^403/);
});

test("a logout token, and a key for another purpose, give no access", async () => {
  const { issuers, node } = await withIssuers({ usual: [], other: [] });
  const events = { "http://schemas.openid.net/event/backchannel-logout": {} };
  check(await byToken(node, issuers.usual.jwt({ ...SRE, events })), /^401 .*logout token/);
  issuers.other.keySet.keys[0].key_ops = ["deriveKey"];
  check(await byToken(node, issuers.other.jwt(SRE)), /^503 .*no key for signatures/);
});

test("a withdrawn key loses its followers, also if it was the last", async () => {
  const issuer = await Issuer.start();
  const node = await startNode(section("", issuer));
  const jwt = issuer.jwt(SRE);
  const follower = await fetch(`${node.url}/v1/events?follow=true`, { headers: bearer(jwt) });
  assert.equal(follower.status, 200);
  const ended = assert.rejects(follower.text());
  issuer.keySet = { keys: [] };
  // A JWT that names another key makes the node read the keys.
  const header = Buffer.from(`{"alg":"EdDSA","kid":"other"}`).toString("base64url");
  check(await byToken(node, jwt.replace(/^[^.]+/, header)), /^503/);
  check(await byToken(node, jwt), /^503 .*no key for signatures/);
  await ended;
});

test("a worker that loses its role gets no later event or call", async () => {
  const issuer = await Issuer.start();
  const workers = `[resources.workers]\nurl = "worker:"\nlease_ms = 600000\n`;
  const node = await startNode(workers + section("", issuer, `roles.write = "dev"`));
  const [operator, worker] = [SRE, { groups: "dev" }].map((claims) => bearer(issuer.jwt(claims)));
  await fetch(`${node.url}/v1/groups/g`, { method: "PUT", headers: operator });
  const poll = { worker: "w", sagas: ["order@1"], take: 1, wait_ms: 60_000 };
  const waiting = [
    send(node, "/v1/groups/g:take", worker, { wait_ms: 60_000 }),
    send(node, "/v1/workers/workers:poll", worker, poll),
  ];
  await until("both wait", async () => {
    const group = await send(node, "/v1/groups/g", operator);
    return group.waiting === 1 && (await send(node, "/v1/workers", operator)).workers.length === 1;
  });
  file(workers + section("", issuer), node.config);
  assert.equal((await send(node, "/v1/config:reload", operator, {})).status, 200);
  await send(node, "/v1/events:append", operator, { events: [{ stream: "s", type: "T" }] });
  for (const response of waiting) check(await response, /^503 .*token were changed/);
  check(await send(node, "/v1/workers/workers:poll", worker, poll), /^403/);
});

test("settings that leave the issuer in doubt are refused", () => {
  const [a, b] = [{ url: "https://a.invalid" }, { url: "https://b.invalid" }];
  const toml = [
    section("a", a, "console = true"),
    section("b", b, "console = true"),
    section('"c:d"', a),
    `[auth.tokens.x]\nrole = "read"\noidc_values = "x"\n`,
    `[auth.tokens.y]\nrole = "read"\noidc_values = "y"\noidc_issuer = "z"\n`,
  ];
  const args = ["config", "check", "--config", file(toml.join(""))];
  const { status, stdout, stderr } = spawnSync(BINARY, args, { encoding: "utf8" });
  assert.equal(status, 1);
  for (const fault of [
    "the console has one issuer",
    "the same as `auth.issuers.a.issuer`",
    "an issuer's name has",
    "without `oidc_issuer`",
    "not a name in `auth.issuers`",
  ]) {
    assert((stdout + stderr).includes(fault), `${fault}: ${stdout}${stderr}`);
  }
});

test("the token for an issuer goes only where the operator has said", async () => {
  const other = await Issuer.start();
  const token = `token_file = "${file("of-the-pod")}"`;
  const { issuers, node } = await withIssuers({
    kubernetes: [token],
    open: [token],
    closed: [token],
    moved: [token],
    named: [token, `keys_url = "${other.url}/named"`],
  });
  const { kubernetes, open, closed, moved, named } = issuers;
  const asKubernetes =
    (issuer) =>
    ({ headers }) => {
      if (headers.authorization !== "Bearer of-the-pod") return [401];
      return headers.accept.includes("application/jwk-set+json") ? [200, issuer.keySet] : [406];
    };
  kubernetes.configuration.jwks_uri = `${other.url}/openid/v1/jwks`;
  kubernetes.routes["/openid/v1/jwks"] = asKubernetes(kubernetes);
  open.configuration.jwks_uri = `${other.url}/open`;
  other.routes["/open"] = () => [200, open.keySet];
  closed.configuration.jwks_uri = `${other.url}/closed`;
  other.routes["/closed"] = asKubernetes(closed);
  moved.routes["/keys"] = () => [302, "", { location: `${other.url}/moved` }];
  other.routes["/named"] = asKubernetes(named);
  for (const [issuer, expected] of [
    [kubernetes, "operate"],
    [open, "operate"],
    [closed, /^503 .*401.*set `auth.issuers.closed.keys_url`/],
    [moved, /^503 .*redirects are not followed/],
    [named, "operate"],
  ]) {
    check(await byToken(node, issuer.jwt(SRE)), expected);
  }
  const withToken = other.requests.filter(({ headers }) => headers.authorization);
  assert.deepEqual(new Set(withToken.map(({ path }) => path)), new Set(["/named"]));

  // An issuer with a path does not get the keys of the cluster at the root of its host.
  const [path, root] = ["/clusters/other", kubernetes];
  const nested = { url: root.url + path };
  root.routes[`${path}/.well-known/openid-configuration`] = () => [
    200,
    { issuer: nested.url, jwks_uri: root.configuration.jwks_uri },
  ];
  root.routes[`${path}/openid/v1/jwks`] = asKubernetes(other);
  file(section("kubernetes", root, token) + section("nested", nested, token), node.config);
  assert.equal((await send(node, "/v1/config:reload", bearer(root.jwt(SRE)), {})).status, 200);
  check(await byToken(node, root.jwt({ ...SRE, iss: nested.url })), /^401 .*wrong signature/);
  check(await byToken(node, other.jwt({ ...SRE, iss: nested.url })), "operate");
});

test("an issuer is reached through the outbound proxy, until a restart", async () => {
  const [issuer, proxy] = [await Issuer.start(), await Issuer.start()];
  for (const [path, route] of Object.entries(issuer.routes))
    proxy.routes[issuer.url + path] = route;
  const node = await startNode(`outbound_proxy.url = "${proxy.url}"\n${section("", issuer)}`);
  check(await byToken(node, issuer.jwt(SRE)), "operate");

  file(section("", issuer, `keys_url = "${issuer.url}/keys"`), node.config);
  const reloaded = await send(node, "/v1/config:reload", bearer(issuer.jwt(SRE)), {});
  assert.deepEqual(reloaded.restart_needed, ["outbound_proxy.url"]);
  check(await byToken(node, issuer.jwt(SRE)), "operate");
  assert.deepEqual(issuer.requests, []);
});

test("long tokens and key sets work, or their limit is named", async () => {
  const { issuers, node } = await withIssuers({ large: [], huge: [] });
  const { large, huge } = issuers;
  large.keySet.padding = "x".repeat(600_000);
  huge.keySet.padding = "x".repeat(2_100_000);
  check(await byToken(node, large.jwt(manyGroups(900))), "operate");
  check(await byToken(node, large.jwt(manyGroups(1000))), /^401 .*limit is 49152.*fewer groups/);
  check(await byToken(node, huge.jwt(SRE)), /^503 .*limit of 2 MiB/);
  const { cookie } = await send(node, "/v1/login", {}, { token: large.jwt(manyGroups(900)) });
  check(await byCookie(node, cookie), "operate");
});

test("the console finds the role in the ID token, the access token or UserInfo", async () => {
  const [issuer, other] = [await Issuer.start(), await Issuer.start()];
  const others = section("other", other);
  const node = await startNode(section("", issuer, `roles.read = ["dev"]`) + others);
  const ofKeycloak = { ...SRE, aud: "account", azp: "handfast" };
  const info = { ...SRE, sub: "u-1" };
  for (const [responses, expected] of [
    [{ id: manyGroups(2) }, "operate"],
    [{ id: manyGroups(600) }, "operate"],
    [{ id: { groups: ["dev"] }, info: [200, info] }, "read"],
    [{ access: issuer.jwt(SRE) }, "operate"],
    [{ access: issuer.jwt(ofKeycloak) }, "operate"],
    [{ access: issuer.jwt({ ...ofKeycloak, azp: "another-client" }) }, /^403/],
    [{ access: issuer.jwt({ ...ofKeycloak, sub: "u-2" }) }, /^403/],
    [{ access: issuer.jwt({ ...ofKeycloak, exp: 1 }) }, /^403/],
    [{ access: other.jwt({ ...ofKeycloak, iss: issuer.url }) }, /^403/],
    [{ access: other.jwt(SRE) }, /^403/],
    [{ id: { ...SRE, iss: other.url } }, /^401 .*not from `auth.oidc.issuer`/],
    [{ info: [200, { ...info, ...manyGroups(5000) }] }, "operate"],
    [{ info: [200, issuer.jwt(SRE)] }, "operate"],
    [{ info: [200, { ...info, sub: "u-2" }] }, /^403 .*UserInfo does not have the ID token's/],
    [{ info: [200, SRE] }, /^403/],
    [{ info: [503] }, /^503 .*UserInfo answered 503/],
  ]) {
    const response = await signIn(node, issuer, responses);
    check(response, expected);
    assert.equal(response.cookie === undefined, typeof expected !== "string");
    if (!response.cookie) continue;
    assert(response.cookie.length < 1000);
    check(await byCookie(node, response.cookie), expected);
  }

  const email = "ada@example.com";
  const { cookie, name } = await signIn(node, issuer, { info: [200, { ...info, email }] });
  assert.equal(name, email);
  check(await byCookie(node, cookie.replace("session.", "session.AAAA")), /^401 the login has/);
  const reloadWith = async (toml) => {
    file(toml, node.config);
    assert.equal((await send(node, "/v1/config:reload", bearer(other.jwt(SRE)), {})).status, 200);
    return byCookie(node, cookie);
  };
  check(await reloadWith(section("", issuer).replace("operate", "read") + others), "read");
  check(await reloadWith(section("", issuer).replace("sre", "ops") + others), /^403/);
  check(await reloadWith(section("", issuer, `roles.claim = "teams"`) + others), /^401/);
  // The name in this session is not verified, so it must not select entries of the audit trail.
  const team = `[auth.tokens.team]\noidc_values = "sre"\nrole = "write"\nprefixes = "shop-"\n`;
  check(await reloadWith(section("", issuer).replace("sre", "ops") + team + others), /^401/);
  check(await reloadWith(`${section("", issuer)}${others}console = true`), "operate");
  check(await signIn(node, other, { id: SRE }), "operate");
});

test("the client's secret goes by Basic, unless the issuer or the operator says no", async () => {
  const both = ["client_secret_basic", "client_secret_post"];
  const secret = "a b:c+%é";
  const basic = `Basic ${btoa("urn%3Aconsole:a+b%3Ac%2B%25%C3%A9")}`;
  const client = [`client_id = "urn:console"`, `client_secret_file = "${file(secret)}"`];
  const admin = await Issuer.start();
  const permanent = section("admin", admin);
  const node = await startNode(permanent);
  for (const [setting, listed, accepted, sent, expected = "operate"] of [
    ["auto", both, "basic", "basic basic"],
    ["auto", undefined, "basic", "basic basic"],
    ["auto", both, "post", "basic post post"],
    ["auto", ["client_secret_post"], "post", "post post"],
    ["post", both, "post", "post post"],
    ["basic", both, "post", "basic basic", /^401 .*invalid_client.*`client_auth`/],
  ]) {
    const issuer = await Issuer.start();
    issuer.configuration.token_endpoint_auth_methods_supported = listed;
    file(permanent + section("", issuer, ...client, `client_auth = "${setting}"`), node.config);
    assert.equal((await send(node, "/v1/config:reload", bearer(admin.jwt(SRE)), {})).status, 200);
    const methods = [];
    const refusal = ({ headers, form }) => {
      const isBasic = headers.authorization === basic && !form.client_secret;
      const isPost = form.client_secret === secret && !headers.authorization;
      methods.push((isBasic && "basic") || (isPost && "post"));
      return methods.at(-1) !== accepted && [401, { error: "invalid_client" }];
    };
    check(await signIn(node, issuer, { id: SRE, refusal }), expected);
    check(await signIn(node, issuer, { id: SRE, refusal }), expected);
    assert.equal(methods.join(" "), sent);
  }
});

test(
  "a role from UserInfo holds at every node of a cluster, until its logout",
  { skip },
  async () => {
    const [issuer, store] = [await Issuer.start(), newDatabase()];
    const secretFile = file("the client's secret");
    const client = section("", issuer, `client_secret_file = "${secretFile}"`);
    const toml = (name) => `node_name = "${name}"\nstore.durability = "single"\n${client}`;
    const owner = await startNode(toml("a"), { store });
    const standby = await startNode(toml("b"), { store });
    const { cookie } = await signIn(standby, issuer, { info: [200, { ...SRE, sub: "u-1" }] });
    for (const node of [owner, standby]) {
      check(await byCookie(node, cookie), "operate");
      const list = () => byCookie(node, cookie, "/v1/transactions");
      await until("it lists", async () => (await list()).status === 200);
    }
    // The store's secret alone opens no session.
    file("another secret", secretFile);
    check(await byCookie(owner, cookie), /^401 the login has ended/);
    file("the client's secret", secretFile);
    check(await byCookie(owner, cookie), "operate");
    const other = await signIn(owner, issuer, { info: [200, { ...SRE, sub: "u-1" }] });
    const logout = { method: "DELETE", headers: { cookie: other.cookie } };
    assert.equal((await fetch(`${standby.url}/v1/login`, logout)).status, 204);
    for (const node of [owner, standby]) {
      assert.equal((await byCookie(node, other.cookie)).code, "logged_out");
      check(await byCookie(node, cookie), "operate");
    }
    // Another key under the same id withdraws the old one.
    issuer.keySet = new Issuer().keySet;
    check(await byCookie(await startNode(toml("c"), { store }), cookie), /^401 the JWT/);
  },
);
