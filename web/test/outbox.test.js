// Outbox tables: rows that stay in the table, and rows that cannot be run.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { MARKUP, suite, until } from "./support/harness.js";
import { BINARY } from "./support/program.js";
import { newDatabase, skip } from "./support/store.js";

const databases = {};

const psql = (database, input, ...flags) =>
  execFileSync("psql", ["-Xq", "-v", "ON_ERROR_STOP=1", ...flags, database], { input });

const createTables = (database) =>
  psql(database, execFileSync(BINARY, ["outbox", "schema", "--for", "postgres"]));

/** Only `orders` has the tables. */
function settings() {
  databases.orders = newDatabase();
  databases.returns = newDatabase();
  createTables(databases.orders);
  return {
    "resources.orders.url": databases.orders,
    "resources.orders.outbox": true,
    "resources.returns.url": databases.returns,
    "resources.returns.outbox": true,
  };
}

const it = suite(
  (stage) => {
    const branches = [{ name: "mail", resource: "mail", kind: "deliver", do: "POST /send" }];
    return stage.api("PUT /v1/sagas/booking", { name: "booking", version: 1, branches });
  },
  { settings },
);

/** Inserts a row that cannot be run, and returns the gid of the stuck transaction that keeps it. */
function insertBadRow(stage, text) {
  const insert = "INSERT INTO handfast_outbox (request) VALUES (:'text')";
  psql(databases.orders, insert, "-v", `text=${text}`);
  const stuck = () => stage.api("GET /v1/transactions?state=stuck&prefix=outbox-row-");
  return until("the row is stuck", async () => (await stuck()).transactions[0]?.gid);
}

async function editRequest(page, change) {
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: /^Edit/ }).first().click();
  const request = dialog.getByLabel("Request (JSON)");
  await request.fill(change(await request.inputValue()));
  await dialog.getByLabel("Reason").fill("the row was mistyped");
  await dialog.getByRole("button", { name: "Edit", exact: true }).click();
}

const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

it("the overview says why rows stay, and for how long", { skip, role: "read" }, async (tab) => {
  const { page, open, sees, axe } = tab;
  const rows = page.getByRole("table", { name: "Outbox tables" }).locator("tbody tr");
  const notice = page.locator(".notice", { hasText: "Rows stay in the outbox table of returns" });
  await open("/");
  await shows(notice, "handfast outbox schema");
  await shows(rows, /returnsBlockedunknown/);
  await shows(rows, /ordersDrainingnone/);
  await axe();

  createTables(databases.returns);
  await notice.waitFor({ state: "detached" });
  psql(
    databases.returns,
    `INSERT INTO handfast_outbox (request, written_at) VALUES ('{}', now() - interval '721 hours')`,
  );
  await shows(rows, /returnsBlocked30 d/);
  await shows(notice, "too old");
  psql(databases.returns, "DELETE FROM handfast_outbox");
  await sees("All is well");
});

it("a mistyped row is found, read and mended", { skip }, async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  const input = { note: `{{no.template}} ${MARKUP}` };
  const gid = await insertBadRow(stage, JSON.stringify({ strat: "booking", gid: "b-1", input }));
  await open("/");
  await page
    .getByRole("row", { name: /^orders/ })
    .getByRole("link", { name: "List them" })
    .click();
  await page.getByRole("link", { name: gid }).click();
  await sees("outbox row of orders");
  await sees(/"strat": ?"booking"/);
  assert.equal(await page.getByText(/^Send the .* by hand$/).count(), 0);
  await axe();
  await editRequest(page, (text) => text.replace("strat", "start"));
  await stage.reaches(gid, "committed");
  await stage.reaches("b-1", "committed");
  assert.deepEqual((await stage.api("GET /v1/transactions/b-1")).input, input);
});

it("a row that is no JSON gets a new request", { skip }, async ({ page, stage, open, sees }) => {
  const gid = await insertBadRow(stage, "start booking b-2, please");
  await open(`/transactions/${gid}`);
  await sees("start booking b-2, please");
  await editRequest(page, () => JSON.stringify({ start: "booking", gid: "b-2" }));
  await stage.reaches(gid, "committed");
  await stage.reaches("b-2", "committed");
});

it("a dropped row does not say that it happened", { skip }, async ({ stage, open, sees }) => {
  const gid = await insertBadRow(stage, "not wanted");
  const dropped = { branch: "request", outcome: "committed", reason: "a test" };
  await stage.api(`POST /v1/transactions/${gid}:resolve`, dropped);
  await open(`/transactions/${gid}`);
  await sees("The row had no effect.");
});
