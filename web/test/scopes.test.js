// The console of a token with a scope.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";

import { fill, suite } from "./support/harness.js";

const TOKEN = "test-token-with-a-scope";
const it = suite(fill, {
  settings: {
    "auth.tokens.team.role": "operate",
    "auth.tokens.team.sha256": createHash("sha256").update(TOKEN).digest("hex"),
    "auth.tokens.team.sagas": "order",
    "auth.tokens.team.prefixes": "team-,order-",
  },
});

it("every page works, and shows nothing outside the scope", { role: null }, async (tab) => {
  const { page } = tab;
  await tab.open("/");
  await page.getByLabel("Token", { exact: true }).fill(TOKEN);
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByText("Only prefixes: team-, order-").waitFor();
  const answers = [];
  page.on("response", (answer) => {
    if (answer.url().includes("/v1/")) answers.push(answer);
  });
  const lists = ["sagas", "locks", "keys", "streams", "groups", "flows", "projections"];
  const others = ["transactions", "transactions/order-2001", "streams?view=events", "search?q=e"];
  for (const route of [...lists, ...others, "", "workers", "sagas/order"]) {
    await tab.open(`/${route}`);
    await tab.settled();
  }
  const refused = answers.filter((answer) => !answer.ok()).map((answer) => answer.url());
  assert.deepEqual(refused, []);
  const received = (await Promise.all(answers.map((one) => one.text().catch(() => "")))).join();
  assert.match(received, /order-1003/);
  assert.doesNotMatch(received, /transfer-held|nightly-report|51c7d2aa|newsletter|revenue/);
  await page
    .getByRole("button", { name: /^Start/ })
    .first()
    .click();
  assert.match(await page.getByLabel(/gid/i).inputValue(), /^team-order-/);
});
