// Support finds a customer's orders, sees what happened to them, and runs them again.

import assert from "node:assert/strict";

import { MARKUP, suite, until } from "./support/harness.js";
import { runShown } from "./support/terminal.js";

const ANN = "ann+shop@example.test";
const BOB = "bob@example.test";
const NOTE = `${MARKUP} 100%, a=b`;
const DAY_MS = 86_400_000;

/** It is about noon there, so that no day ends during a test. */
const hoursWest = new Date().getUTCHours() - 12;
const timezoneId = `Etc/GMT${hoursWest < 0 ? "" : "+"}${hoursWest}`;

const step = (name) => ({
  name,
  resource: "workers",
  kind: "step",
  do: { call: `RUN /order/1/${name}`, body: { reference: "{{gid}}" } },
  undo: `RUN /order/1/${name}`,
  retry: { attempts: 2, first_ms: 1, within_ms: DAY_MS },
  undo_retry: { attempts: 1000, first_ms: 1, within_ms: DAY_MS },
});

const ORDER = {
  name: "order",
  version: 1,
  defaults: { on_exhausted: "abort" },
  labels: { customer: "{{input.customer}}", note: "{{input.note}}" },
  branches: [step("charge"), step("book")],
};

const STACK = 'File "shop.py", line 31, in book\n    return couriers[order.city]';
const DONE = { outcome: "done", body: "{}" };
const REFUSED = { outcome: "refused", body: '"no courier goes there"' };
const BUG = { outcome: "failed", exception: { type: "KeyError", message: "'Oslo'", stack: STACK } };

/** Acts as a worker until `isOver`. A call for which `resultOf` has nothing is done. */
async function work(stage, resultOf, isOver) {
  const worker = { worker: "shop-1", sagas: ["order@1"], capacity: 8 };
  const poll = (more) => stage.api("POST /v1/workers/workers:poll", { ...worker, ...more });
  await until("the worker has done its calls", async () => {
    const { calls = [] } = await poll({ take: 8, wait_ms: 50 });
    await poll({
      results: calls.map((call) => ({ lease: call.lease, ...(resultOf(call) || DONE) })),
    });
    return isOver();
  });
}

const read = (stage, gid) => stage.api(`GET /v1/transactions/${gid}`);
const gidsOf = async (stage, query) =>
  (await stage.api(`GET /v1/transactions?${query}`)).transactions.map(({ gid }) => gid).sort();
const start = (stage, gid, input) =>
  stage.api("POST /v1/sagas/order:run", { gid, input, wait: "none" });
const finishAll = (stage, resultOf = () => DONE) =>
  work(stage, resultOf, async () => (await gidsOf(stage, "state=open")).length === 0);

const it = suite(
  async (stage) => {
    await stage.api("PUT /v1/sagas/order", ORDER);
    for (const gid of ["ann-1", "ann-2", "ann-refused", "ann-recovered"]) {
      await start(stage, gid, { customer: ANN });
    }
    await start(stage, "bob-1", { customer: BOB, note: NOTE });
    await start(stage, "bob-2", { customer: BOB });
    await finishAll(stage, ({ gid, step, verb, attempt }) => {
      if (step !== "book" || verb !== "do") return DONE;
      if (gid === "ann-refused") return REFUSED;
      return gid === "ann-recovered" && attempt > 1 ? DONE : BUG;
    });
    // Its sync covers the last records of the orders, so the crash loses only memory.
    await stage.api("POST /v1/transactions", { gid: "sync", open: true, deadline_ms: DAY_MS });
    await stage.api("POST /v1/transactions/sync:commit");
    await stage.node.kill();
    await (await stage.node.start()).ready();
  },
  { settings: { "resources.workers.url": "worker:", "resources.workers.lease_ms": 600_000 } },
);

const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();
const button = (within, name) => within.getByRole("button", { name, exact: true });
const link = (within, name) => within.getByRole("link", { name, exact: true });
const summary = (page) => page.getByRole("region", { name: "Summary" });
const failures = (page) => page.getByRole("list", { name: "Failures" });

it("from a customer's address to the exception, and to a restart", { timezoneId }, async (tab) => {
  const { page, stage, sees, axe } = tab;
  const dialog = page.getByRole("dialog");
  await page.clock.setSystemTime(Date.now() + DAY_MS);
  await tab.open("/");
  await page.keyboard.type(`/${ANN}\n`);
  await link(page, `All transactions with customer=${ANN}`).click();
  await button(page, "Today").click();
  await sees("No transaction matches");
  await button(page, "Yesterday").click();
  await sees("4 transactions");
  assert.match(await page.getByLabel("Since").inputValue(), /T00:00$/);
  await axe();

  await link(page, "ann-recovered").click();
  await shows(summary(page), "It happened.");
  await shows(failures(page), /book.*failed 1 time.*shop-1.*KeyError: 'Oslo'/);
  await sees("2 attempts");
  await page.goBack();
  await link(page, "ann-1").click();
  await shows(failures(page), /book.*failed 2 times.*shop-1.*KeyError: 'Oslo'/);
  assert.equal(await failures(page).locator("pre").innerText(), STACK);
  await axe();

  await page.goBack();
  await page.getByLabel("State", { exact: true }).selectOption("aborted");
  await sees("3 transactions");
  await button(page, "Restart all").click();
  await shows(dialog, "Left out, because it was refused for a business reason: 1");
  await shows(dialog, /order@1 uses the new gid in .*charge\.do/);
  await dialog.getByLabel("Reason").fill("the bug is fixed");
  await button(dialog, "Restart 2 transactions").click();
  await shows(dialog, "2 of 2 transactions accepted");
  await page.keyboard.press("Escape");
  await finishAll(stage);
  const committed = await gidsOf(stage, "saga=order&state=committed");
  assert.deepEqual(committed, ["ann-1:try2", "ann-2:try2", "ann-recovered"]);

  await button(page, "Restart all").click();
  await shows(dialog, /No transaction would accept.*done already for 2 transactions/);
  await page.keyboard.press("Escape");
  await shows(page.getByRole("row"), /ann-1.*Restarted/);
  await link(page, "ann-1").click();
  await shows(summary(page), "Restarted as ann-1:try2 Committed");
  await link(summary(page), "ann-1:try2").click();
  await shows(summary(page), /It happened.*Restart of ann-1/);
  await link(page, `customer=${ANN}`).waitFor();
});

it("the shown command has each label and time", async ({ page, stage, open, sees }) => {
  await open("/transactions/bob-1");
  await link(page, `note=${NOTE}`).click();
  await page.getByLabel("Label", { exact: true }).fill(`customer=${BOB}`);
  await page.keyboard.press("Enter");
  await page.getByLabel("Since").fill("2020-01-02T03:04");
  await page.getByLabel("Until").fill("2200-01-01T00:00");
  await page.reload();
  await button(page, "Restart all").click();
  await sees(/--label .* --label .* --since 2020-01-02T03:04:00Z --until 2200-01-01T00:00:00Z/);
  await runShown(page, "--yes");
  await finishAll(stage);
  assert.deepEqual(await gidsOf(stage, "prefix=bob-"), ["bob-1", "bob-1:try2", "bob-2"]);
  await page.keyboard.press("Escape");
  await button(page, `Remove the filter note=${NOTE}`).click();
  await link(page, "bob-2").waitFor();
});

it("a refused run is restarted alone, after a caution", async ({ page, stage, open }) => {
  const dialog = page.getByRole("dialog");
  await stage.api("PUT /v1/sagas/order", { ...ORDER, version: 2 });
  await open("/transactions/ann-refused");
  await button(page, "Restart").click();
  await shows(dialog, /It was refused.*ann-refused:try2 of order@1/);
  await dialog.getByLabel("Version").selectOption("2");
  await shows(dialog, "tx restart ann-refused --version 2");
  await dialog.getByLabel("Reason").fill("there is a new courier");
  await button(dialog, "Restart").click();
  await link(dialog, "ann-refused:try2").waitFor();
  assert.equal((await read(stage, "ann-refused:try2")).saga, "order@2");
  await finishAll(stage);
});

it("a failing refund is called a refund", { role: "write" }, async ({ page, stage, open }) => {
  const exception = { type: "ValueError", message: MARKUP, stack: "" };
  let refunds = 0;
  const resultOf = ({ step, verb }) => {
    if (step === "book") return REFUSED;
    if (verb === "do") return DONE;
    refunds += 1;
    return { outcome: "failed", function: "refund", exception };
  };
  await start(stage, "cleo-1", { customer: "cleo@example.test" });
  await work(stage, resultOf, () => refunds === 3);
  const refund = "refund (compensation of charge)";
  await open("/transactions?state=open");
  await shows(page.getByRole("row", { name: "Failing" }), `${refund}, failed 3 times: ValueError`);
  await link(page, "cleo-1").click();
  await shows(summary(page), "The compensation refund of charge is being retried");
  await shows(failures(page), MARKUP);
  await open("/workers");
  await shows(page.getByRole("table", { name: "Recent failures" }), `cleo-1${refund}ValueError`);
  await open("/sagas/order?version=1");
  const row = page
    .getByRole("table", { name: "Failing steps" })
    .getByRole("row", { name: /^book/ });
  await row.waitFor();
  const cells = await row.getByRole("cell").allInnerTexts();
  assert.deepEqual(cells.slice(0, 3), ["book", "5", "9"]);
});
