// Suspensions of sagas, steps and resources, and the limits of steps.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";

import { MARKUP, suite, until } from "./support/harness.js";
import { runShown } from "./support/terminal.js";

const SCOPED_TOKEN = "test-token-with-a-scope";
const REASON = `-it's "$HOME" ${MARKUP}`;

const it = suite(async () => {}, {
  settings: {
    "resources.workers.url": "worker:",
    "resources.workers.lease_ms": 600_000,
    "auth.tokens.team.role": "operate",
    "auth.tokens.team.sha256": createHash("sha256").update(SCOPED_TOKEN).digest("hex"),
    "auth.tokens.team.sagas": "guarded",
  },
});

const button = (within, name) => within.getByRole("button", { name, exact: true }).first();
const listed = (page) => page.getByRole("list", { name: "Suspensions" }).getByRole("listitem");
const row = (page, table, name) =>
  page.getByRole("table", { name: table }).getByRole("row", { name: new RegExp(`^${name} `) });
const stepRow = (page, name) => row(page, "Limits and suspensions", name);
const suspend = (stage, request) => stage.api("POST /v1/suspensions", request);
const suspensionsOf = async (stage, saga) =>
  (await stage.api("GET /v1/suspensions")).filter((one) => one.saga === saga);

/** Stores a saga with the steps `reserve` and `charge`, and a branch that prepares. */
function store(stage, name, charge = {}, version = 1) {
  const branches = [
    { name: "reserve", kind: "step", resource: "stock", do: "POST /reserve", undo: "POST /free" },
    {
      name: "charge",
      kind: "step",
      resource: "payments",
      do: "POST /charges",
      compensation: "none",
      ...charge,
    },
    { name: "books", resource: "bank-a", keys: [{ op: "add", key: name, by: 1 }] },
  ];
  return stage.api(`PUT /v1/sagas/${name}`, { name, version, deadline_ms: 600_000, branches });
}

/** Confirms the open dialog, waits for its result, and closes it. */
async function confirm(page, label, result) {
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Reason").fill(REASON);
  await button(dialog, label).click();
  await dialog.getByText(result).waitFor();
  await dialog.getByRole("button", { name: "Close" }).last().click();
}

it("a step is suspended on its saga's page, and resumed on the overview", async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  await store(stage, "pay");
  await open("/sagas/pay");
  await button(page, "Suspend step charge of saga pay").click();
  await sees("Deadlines run on");
  await sees("Undos, reservations and branches that prepare go on");
  assert(await button(page.getByRole("dialog"), "Suspend").isDisabled());
  await confirm(page, "Suspend", "The step charge of saga pay is suspended.");
  await stepRow(page, "charge").getByText("Step suspended").waitFor();
  assert.doesNotMatch(await stepRow(page, "reserve").innerText(), /suspended/);
  await axe();

  await stage.api("POST /v1/sagas/pay:run", { gid: "pay-1", wait: "none" });
  await open("/transactions/pay-1");
  await sees("waits for the end of a suspension");

  await open("/");
  await sees("1 suspension holds calls back");
  const entry = listed(page).filter({ hasText: "The step charge of saga pay" });
  await entry.getByText(REASON).waitFor();
  await entry.getByText(/Began .*(now|ago)/).waitFor();
  await axe();
  await button(entry, "Resume step charge of saga pay").click();
  await confirm(page, "Resume", "has ended");
  await entry.waitFor({ state: "detached" });
  await stage.reaches("pay-1", "committed");
});

it("resuming a saga ends only the suspensions that its dry run showed", async (tab) => {
  const { page, stage, open, sees } = tab;
  await store(stage, "whole");
  await open("/sagas/whole");
  await button(page, "Suspend saga whole").click();
  await confirm(page, "Suspend", "The saga whole is suspended.");
  await stepRow(page, "reserve").getByText("Saga suspended").waitFor();

  await button(page, "Resume saga whole").click();
  await sees("The suspension of the saga whole ends");
  await suspend(stage, { saga: "whole", step: "charge" });
  await button(page.getByRole("dialog"), "Resume").click();
  await sees("Nothing was sent");
  await sees("The suspension of the step charge of saga whole ends");
  assert.equal((await suspensionsOf(stage, "whole")).length, 2);
  await confirm(page, "Resume", "has ended");
  assert.deepEqual(await suspensionsOf(stage, "whole"), []);
});

it("a resource is suspended and resumed in its row", async ({ page, stage, open, sees }) => {
  await store(stage, "sell");
  await open("/");
  await button(page, "Suspend resource stock").click();
  await sees("Undos wait too. Branches that prepare, reservations, commits and rollbacks go on");
  await confirm(page, "Suspend", "The resource stock is suspended.");
  await open("/sagas/sell");
  await stepRow(page, "reserve").getByText("Resource suspended").waitFor();
  await open("/");
  const stock = row(page, "Resources", "stock");
  await stock.getByText("Suspended").waitFor();
  await button(stock, "Resume resource stock").click();
  await confirm(page, "Resume", "has ended");
  await button(stock, "Suspend resource stock").waitFor();
});

it("each step shows the limit that applies, also in an old version", async (tab) => {
  const { page, stage, open } = tab;
  await store(stage, "limited", { limit: { concurrency: 2, rate: "100/m" } });
  await open("/sagas/limited");
  await stepRow(page, "charge").getByText("2 at once · 100/m", { exact: true }).waitFor();
  await stepRow(page, "reserve").getByText("None", { exact: true }).waitFor();
  assert.equal(await stepRow(page, "books").count(), 0);
  await store(stage, "limited", { limit: { rate: "5" } }, 2);
  await open("/sagas/limited?version=1");
  await stepRow(page, "charge").getByText("5/s", { exact: true }).waitFor();
});

it("a suspended function does not blame the workers", async ({ page, stage, open }) => {
  await store(stage, "coded", { resource: "workers", do: "RUN /coded/1/charge" });
  await suspend(stage, { saga: "coded", step: "charge" });
  await stage.api("POST /v1/sagas/coded:run", { gid: "coded-1", wait: "none" });
  await open("/transactions/coded-1");
  const branch = page.getByRole("listitem", { name: "charge" });
  await branch.getByText("waits for the end of a suspension").waitFor();
  await branch.getByText("Suspended", { exact: true }).waitFor();
});

it("a limited function does not blame the workers", async ({ page, stage, open }) => {
  const limit = { concurrency: 1 };
  await store(stage, "single", { resource: "workers", do: "RUN /single/1/charge", limit });
  const poll = { worker: "w-1", sagas: ["single@1"], capacity: 2, take: 1, wait_ms: 1000 };
  const take = async () => (await stage.api("POST /v1/workers/workers:poll", poll)).calls.length;
  await stage.api("POST /v1/sagas/single:run", { gid: "single-1", wait: "none" });
  await until("the worker has the first call", take);
  await stage.api("POST /v1/sagas/single:run", { gid: "single-2", wait: "none" });
  await open("/transactions/single-2");
  const branch = page.getByRole("listitem", { name: "charge" });
  await branch.getByText("waits for its turn under the limit of its step").waitFor();
  await branch.getByText("Waits its turn", { exact: true }).waitFor();
});

it("a refusal is shown, and a lost answer is unknown", async (tab) => {
  const { page, stage, open, allow } = tab;
  allow(/ERR_FAILED/, /status of 404/);
  await store(stage, "lost");
  await open("/sagas/lost");
  await page.route(/v1\/suspensions$/, (route) =>
    route.request().method() === "POST"
      ? route.fetch().then(() => route.abort())
      : route.continue(),
  );
  await button(page, "Suspend saga lost").click();
  await confirm(page, "Suspend", "The result is unknown");
  await button(page, "Resume saga lost").waitFor();
  await page.unrouteAll();

  await button(page, "Suspend step charge of saga lost").click();
  await stage.api("DELETE /v1/sagas/lost");
  await confirm(page, "Suspend", "No such saga");
});

it("the shown commands do the same", async ({ page, stage, open }) => {
  await store(stage, "typed");
  await open("/sagas/typed");
  const expected = { Suspend: [["charge", REASON]], Resume: [] };
  for (const [label, after] of Object.entries(expected)) {
    await button(page, `${label} step charge of saga typed`).click();
    await page.getByRole("dialog").getByLabel("Reason").fill(REASON);
    await runShown(page);
    const found = (await suspensionsOf(stage, "typed")).map(({ step, reason }) => [step, reason]);
    assert.deepEqual(found, after);
    await button(page.getByRole("dialog"), "Cancel").click();
  }
});

async function seesWithoutButtons({ page, stage, open }) {
  await store(stage, "guarded");
  await suspend(stage, { saga: "guarded" });
  for (const route of ["/", "/sagas/guarded"]) {
    await open(route);
    await listed(page).filter({ hasText: "The saga guarded" }).waitFor();
    assert.equal(await page.getByRole("button", { name: /^(Suspend|Resume)/ }).count(), 0);
  }
}

it("the role write sees suspensions, but no buttons", { role: "write" }, seesWithoutButtons);

it("an operator with a scope sees suspensions, but no buttons", { role: null }, async (tab) => {
  await tab.open("/");
  await tab.page.getByLabel("Token", { exact: true }).fill(SCOPED_TOKEN);
  await button(tab.page, "Log in").click();
  await button(tab.page, "Log out").waitFor();
  await seesWithoutButtons(tab);
});
