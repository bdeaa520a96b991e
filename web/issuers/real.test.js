// The recipes with the real issuers, in a real browser. Run it by `web/issuers/check test`.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import { launch } from "../test/support/browser.js";
import { LISTED_EMAIL, testRecipes } from "./cases.js";
import { Keycloak, PASSWORD, USERS } from "./keycloak.js";
import { Kubernetes } from "./kubernetes.js";
import { REALM_PATH, startNode } from "./recipes.js";
import { compareWithRecording, decodeJwt, mapFields } from "./recording.js";
import { send, temporaryDirectory } from "./servers.js";

const directory = temporaryDirectory();
const [keycloak, cluster] = await Promise.all([
  new Keycloak().start(directory),
  new Kubernetes().start(directory),
]);
const browser = await launch();
after(async () => {
  await browser.close();
  keycloak.stop();
  cluster.stop();
});

/** Runs `work(page)` in a tab with cookies of its own. */
async function inNewTab(work) {
  const context = await browser.newContext({ locale: "en-GB" });
  context.setDefaultTimeout(60_000);
  try {
    return await work(await context.newPage());
  } finally {
    await context.close();
  }
}

async function enterPassword(page, user) {
  await page.locator("#username").fill(user);
  await page.locator("#password").fill(PASSWORD);
  await page.locator("#kc-login").click();
}

async function signIn(page, nodeUrl, user) {
  await page.goto(`${nodeUrl}/`);
  await page.getByRole("button", { name: "Sign in with single sign-on" }).click();
  await enterPassword(page, user);
  const refusal = page.getByRole("alert").filter({ hasText: "Single sign-on has failed" });
  await refusal.or(page.getByRole("button", { name: "Log out" })).waitFor();
  const login = await page.evaluate(async () => {
    return (await fetch("v1/login", { headers: { "Handfast-Console": "1" } })).json();
  });
  return login.role ? login : { detail: await refusal.innerText() };
}

test("a user can change her own email at Keycloak", () =>
  inNewTab(async (page) => {
    await page.goto(`${keycloak.url}${REALM_PATH}/account/`);
    await enterPassword(page, "eve");
    await page.locator("#email").fill(LISTED_EMAIL);
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Your account has been updated").waitFor();
    const { claims } = (await keycloak.signInDirectly("eve")).idToken;
    assert.deepEqual([claims.email, claims.email_verified], [LISTED_EMAIL, false]);
  }));

test("Keycloak shows what is recorded", async () => {
  const shown = await keycloak.documents();
  shown.refusalOfForm = await keycloak.refusalOfForm();
  shown.programWithMapper = decodeJwt(await keycloak.programToken({ hasMapper: true }));
  shown.programWithoutMapper = decodeJwt(await keycloak.programToken({ hasMapper: false }));
  const names = { ORIGIN: keycloak.url };
  await compareWithRecording("keycloak", shown, names);
  for (const user of Object.keys(USERS)) {
    await compareWithRecording(`keycloak-${user}`, await keycloak.signInDirectly(user), names);
  }
});

test("the API server shows what is recorded", async () => {
  const shown = {
    documents: await cluster.documents(),
    tokens: mapFields(await cluster.tokens(), decodeJwt),
  };
  const names = { ORIGIN: cluster.url, ELSEWHERE: cluster.otherOrigin.url };
  await compareWithRecording("kubernetes", shown, names);
});

test("a logout ends the login in both tabs, although Keycloak still knows the user", async (t) => {
  const node = await startNode({ directory, keycloakUrl: keycloak.url, cluster }, {});
  t.after(() => node.kill());
  await keycloak.register(node.url, { user: "ada" });
  await inNewTab(async (first) => {
    assert.equal((await signIn(first, node.url, "ada")).role, "operate");
    const context = first.context();
    const cookies = async () =>
      (await context.cookies(`${node.url}/v1/login`)).filter(({ name }) => /^handfast_/.test(name));
    const [{ name, value }] = await cookies();
    const second = await context.newPage();
    await second.goto(`${node.url}/`);
    await second.getByRole("button", { name: "Log out" }).waitFor();
    const atIssuer = [];
    context.on("request", (request) => {
      if (request.url().startsWith(`${keycloak.url}/`)) atIssuer.push(request.url());
    });

    await first.getByRole("button", { name: "Log out" }).click();
    const signOn = (page) => page.getByRole("button", { name: "Sign in with single sign-on" });
    for (const page of [first, second]) await signOn(page).waitFor();
    const headers = { cookie: `${name}=${value}`, "handfast-console": "1" };
    const copy = () => send(`${node.url}/v1/login`, { headers });
    assert.equal((await copy()).body.code, "logged_out");
    assert.deepEqual([atIssuer, await cookies()], [[], []]);

    // Keycloak asks for no password, and the new login is not the ended one.
    await signOn(second).click();
    await first.getByRole("button", { name: "Log out" }).waitFor();
    assert.equal((await copy()).body.code, "logged_out");
  });
});

testRecipes({
  directory,
  keycloak,
  cluster,
  signIn: (nodeUrl, user) => inNewTab((page) => signIn(page, nodeUrl, user)),
});
