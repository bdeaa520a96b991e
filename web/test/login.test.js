// Who gets in, and from where.

import assert from "node:assert/strict";

import { TOKENS, atEnd, openShop, stuckOrder, suite, transfer } from "./support/harness.js";
import { listen } from "./support/http.js";

const it = suite(async (stage) => {
  await openShop(stage);
  await stuckOrder(stage, 2001);
});

async function logIn(page, token) {
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.getByRole("button", { name: "Log in" }).click();
}

it("the token is in no address and no storage of scripts", { role: null }, async (tab) => {
  const { page } = tab;
  const addresses = [];
  page.on("request", (request) => addresses.push(request.url()));
  page.on("framenavigated", (frame) => addresses.push(frame.url()));
  await tab.open("/transactions/order-2001");
  await logIn(page, "a-token-that-nobody-has");
  await page.getByRole("alert").filter({ hasText: /token/ }).waitFor();
  for (const theme of ["dark", "light"]) {
    await tab.look(theme);
    await tab.axe();
  }

  await logIn(page, TOKENS.operate);
  await tab.sees("stocktaking");
  const readable = await page.evaluate(async () => [
    document.documentElement.outerHTML,
    [...document.querySelectorAll("input")].map((input) => input.value),
    [{ ...localStorage }, { ...sessionStorage }, history.state, window.name],
  ]);
  const stored = await page.context().storageState({ indexedDB: true });
  assert(!JSON.stringify([addresses, readable, stored]).includes(TOKENS.operate));
  const flags = stored.cookies.map(({ httpOnly, sameSite }) => ({ httpOnly, sameSite }));
  assert.deepEqual(flags, [{ httpOnly: true, sameSite: "Strict" }]);

  await page.reload();
  await tab.sees("stocktaking");
  await tab.logOut();
  await page.getByRole("button", { name: "Log in" }).waitFor();
  assert.deepEqual(await page.context().cookies(), []);
  assert.doesNotMatch(await page.content(), /stocktaking/);
});

it("a page whose login has ended asks for a new one", async ({ page, open, sees, allow }) => {
  allow(/status of 401/);
  await open("/transactions/order-2001");
  await sees("stocktaking");
  await page.context().clearCookies();
  await logIn(page, TOKENS.read);
  await sees("stocktaking");
  assert.doesNotMatch(await page.content(), /sofa-green/);
});

it("a tab follows the logins and logouts of another", async (tab) => {
  const { page, url, sees } = tab;
  tab.allow(/status of 401/);
  const [{ name, value }] = await page.context().cookies();
  await tab.open("/transactions/order-2001");
  await page.getByRole("button", { name: "Retry", exact: true }).first().click();
  await sees("What will happen");
  const second = await page.context().newPage();
  await second.goto(`${url}/`);
  await second.getByRole("button", { name: "Log out" }).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.getByRole("button", { name: "Log in" }).waitFor();
  const headers = { cookie: `${name}=${value}`, "handfast-console": "1" };
  assert.equal((await (await fetch(`${url}/v1/login`, { headers })).json()).code, "logged_out");

  await logIn(second, TOKENS.write);
  await sees("Role: write");

  // The second tab shows the form, although the first one has a login that stays valid.
  await second.route("**/v1/login", (route) => route.fulfill({ status: 401 }), { times: 1 });
  await second.reload();
  await Promise.all([page.waitForEvent("load"), logIn(second, TOKENS.read)]);
  await sees("Role: read");
});

it("the page says if a logout was not recorded", async ({ page, open, sees, logOut, allow }) => {
  allow(/status of 503/);
  await open("/transactions/order-2001");
  await page.route("**/v1/login", async (route) => {
    if (route.request().method() !== "DELETE") return route.continue();
    await page.context().clearCookies();
    await route.fulfill({ status: 503, json: { code: "store_unavailable", detail: "it is down" } });
  });
  await logOut();
  await sees("a copy of its cookie may work");
  await sees("it is down");
});

it("it works under a path prefix", { role: null, prefix: "/ops/handfast" }, async (tab) => {
  const { page, url } = tab;
  await tab.open("/transactions?state=stuck");
  await logIn(page, TOKENS.operate);
  await page.getByRole("link", { name: "order-2001" }).click();
  await tab.sees("sofa-green");
  assert.equal(page.url(), `${url}/#/transactions/order-2001`);
  const [{ path }] = await page.context().cookies();
  assert(path.startsWith("/ops/handfast/"), path);
});

/** Runs in a page. Asks in every way that a page has, and returns the answers that it can read. */
async function askToAbort(url) {
  const abort = `${url}/v1/transactions/transfer-held:abort`;
  const headers = { "Handfast-Console": "1", "Content-Type": "application/json" };
  const body = '{"reason":"asked by a page"}';
  const requests = [
    [`${url}/v1/transactions`, {}],
    [`${url}/v1/transactions`, { headers }],
    [abort, { method: "POST", mode: "no-cors" }],
    [abort, { method: "POST", mode: "no-cors", body }],
    [abort, { method: "POST", headers, body }],
    [`${url}/v1/login`, { method: "DELETE", headers }],
  ];
  const read = [];
  for (const [address, options] of requests) {
    const answer = await fetch(address, { ...options, credentials: "include" }).catch(() => {});
    if (answer?.ok) read.push(address);
  }
  return read;
}

async function anotherOriginCanDoNothing({ page, stage, url, open, sees }) {
  await transfer(stage, "transfer-held", 700, { hold: true, timeout_ms: 300_000 });
  await open("/transactions/transfer-held");
  await sees("debit");
  // Another port is the hard case: it is the same site, so the browser sends the cookie.
  const other = await listen((_, response) => {
    const form = `<form method=post action="${url}/v1/transactions/transfer-held:abort">`;
    response.writeHead(200, { "content-type": "text/html" });
    response.end(`<iframe src="${url}/"></iframe>${form}<button>Send</button></form>`);
  });
  atEnd(other.close);
  const stranger = await page.context().newPage();
  await stranger.goto(other.url);
  assert.match(stranger.frames()[1].url(), /^chrome-error:/, "the console is shown in a frame");
  assert.deepEqual(await stranger.evaluate(askToAbort, url), []);
  const [answer] = await Promise.all([
    stranger.waitForResponse(/:abort$/),
    stranger.getByRole("button").click(),
  ]);
  assert.equal(answer.status(), 403);
  await stranger.waitForURL(/:abort$/);
  await page.bringToFront();
  const state = async () => (await stage.api("GET /v1/transactions/transfer-held")).outcome;
  assert.equal(await state(), "unknown");

  // The same requests work from the console's own origin.
  await page.evaluate(askToAbort, url);
  assert.equal(await state(), "aborted");
}

it("a page of another origin can do nothing", async (tab) => {
  tab.allow(/status of 4\d\d/);
  await anotherOriginCanDoNothing(tab);
});

const withoutTokens = suite(undefined, { tokens: false });

withoutTokens("without tokens there is no login, and still no other origin", async (tab) => {
  tab.allow(/status of 4\d\d/);
  await anotherOriginCanDoNothing(tab);
});
