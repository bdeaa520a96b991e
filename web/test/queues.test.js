// Runs that wait for a delay, a slot or their locks before they begin.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";

import { lock, MARKUP, suite } from "./support/harness.js";

const SCOPED_TOKEN = "test-token-with-a-scope";

/** Stores a saga whose runs hold their locks until they are paid. */
function store(stage, name, locks = [`${name}/seat`], queue) {
  const branches = [
    { name: "hold", kind: "step", resource: "stock", do: "POST /hold", undo: "POST /free" },
    { name: "paid", kind: "wait", signal: "payment" },
  ];
  return stage.api(`PUT /v1/sagas/${name}`, { name, version: 1, locks, queue, branches });
}

/** Starts a run with a commit, and waits until it is in `state`. */
async function start(stage, saga, gid, state) {
  const call = { call: `START /${saga}`, body: { gid } };
  const branches = [{ name: "start", kind: "deliver", resource: "sagas", do: call }];
  await stage.api("POST /v1/transactions", { gid: `save-${gid}`, branches });
  await stage.reaches(gid, state);
}

/** The run `SAGA-1` holds the lock, and `SAGA-2` and `SAGA-3` are queued. */
async function fillQueue(stage, saga) {
  await store(stage, saga);
  await start(stage, saga, `${saga}-1`, "running");
  await start(stage, saga, `${saga}-2`, "queued");
  await start(stage, saga, `${saga}-3`, "queued");
}

const it = suite((stage) => fillQueue(stage, "hall"), {
  settings: {
    "auth.tokens.team.role": "operate",
    "auth.tokens.team.sha256": createHash("sha256").update(SCOPED_TOKEN).digest("hex"),
    "auth.tokens.team.sagas": "hall",
  },
});

const button = (within, name) => within.getByRole("button", { name, exact: true }).first();
const link = (within, name) => within.getByRole("link", { name, exact: true });
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();
const summary = (page) => page.getByRole("region", { name: "Summary" });
const rows = (page, name) => page.getByRole("table", { name }).locator("tbody tr");

async function abort(page, result) {
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Reason").fill("the show is cancelled");
  await dialog.getByRole("button", { name: /^Abort/ }).click();
  if (result) await dialog.getByText(result).waitFor();
}

it("the overview shows each queue, and a saga's page its own", { role: "read" }, async (tab) => {
  const { page, stage, open, axe } = tab;
  await fillQueue(stage, "bus");
  await open("/");
  const hall = rows(page, "Queued runs").filter({ hasText: "hall" });
  await shows(hall, /2 runs\d+ (s|min)hall-2 waits for the lock hall\/seat, which hall-1 holds/);
  await shows(rows(page, "Queued runs"), "bus-2");
  await axe();
  assert.equal(await link(hall, "hall-2").getAttribute("href"), "#/transactions/hall-2");
  await link(hall, "hall").click();
  await page.getByRole("heading", { name: "hall", exact: true }).waitFor();
  await hall.waitFor();
  assert.equal(await rows(page, "Queued runs").count(), 1);
  await link(hall, "2 runs").click();
  await shows(rows(page, "Transactions"), "hall-3");
  assert.equal(await rows(page, "Transactions").count(), 2);
});

it("a token with a scope finds the queued runs of its saga", { role: null }, async (tab) => {
  const { page, open } = tab;
  await open("/sagas/hall");
  await page.getByLabel("Token", { exact: true }).fill(SCOPED_TOKEN);
  await button(page, "Log in").click();
  await link(page, "List them").click();
  await shows(rows(page, "Transactions"), "hall-2");
});

it("the list marks queued runs, and aborts only them", async ({ page, stage, open }) => {
  await fillQueue(stage, "ferry");
  await open("/transactions?saga=ferry");
  const lines = rows(page, "Transactions");
  await shows(lines, /ferry-2Queued.*Waits for the lock ferry\/seat, queued (now|.* ago)/);
  await shows(lines, /ferry-1Running/);
  await page.getByLabel("State", { exact: true }).selectOption("Queued");
  await lines.filter({ hasText: "ferry-1" }).waitFor({ state: "detached" });
  await page.getByRole("button", { name: /^Abort all/ }).click();
  await abort(page);
  await stage.reaches("ferry-2", "aborted");
  await stage.reaches("ferry-3", "aborted");
  await stage.reaches("ferry-1", "running");
});

it("a queued run has not begun, and can be signalled and aborted", async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  const dialog = page.getByRole("dialog");
  await fillQueue(stage, "train");
  await open("/transactions/train-2");
  await shows(summary(page), "It has not begun.");
  await shows(
    summary(page),
    /queued (now|.* ago), and waits for the lock train\/seat, which train-1/,
  );
  assert.doesNotMatch(await page.getByRole("main").innerText(), /being done|Running|timeout/i);
  await axe();
  await button(page, "Abort").click();
  await abort(page, "Abort is decided");
  await dialog.getByRole("button", { name: "Close" }).last().click();
  await shows(summary(page), "It did not happen.");

  await open("/transactions/train-3");
  await button(page, "Send payment").click();
  await sees("The run keeps its place in the queue");
  await button(dialog, "Send").click();
  await sees("The signal is kept until the turn of paid comes");
  await dialog.getByRole("button", { name: "Close" }).last().click();
  await button(page, "Send payment").waitFor({ state: "detached" });
  await stage.api("POST /v1/transactions/train-1:signal", { name: "payment" });
  await shows(summary(page), "It happened.");
  await sees(/left the queue/i);
});

it("the owner of a lease stays text, and the lock's page is linked", async (tab) => {
  const { page, stage, open, sees } = tab;
  await lock(stage, "plane/seat", [MARKUP]);
  await store(stage, "plane", ["plane/meal", "plane/seat"]);
  await start(stage, "plane", "plane-1", "queued");
  const awaited = `the locks plane/meal, plane/seat, of which ${MARKUP} holds one`;
  await open("/");
  await sees(awaited);
  await open("/transactions/plane-1");
  await shows(summary(page), awaited);
  await link(summary(page), "plane/seat").click();
  await page.getByRole("heading", { name: "plane/seat" }).waitFor();
});

it("a run waits for a slot of its key, which stays text", async ({ page, stage, open, sees }) => {
  await store(stage, "import", [], { key: "{{input.tenant}}", concurrency: 1 });
  for (const gid of ["import-1", "import-2"]) {
    await stage.api("POST /v1/sagas/import:run", { gid, input: { tenant: MARKUP }, wait: "none" });
  }
  await stage.reaches("import-2", "queued");
  const awaited = `a slot of the key ${MARKUP}, behind import-1`;
  await open("/");
  await shows(rows(page, "Queued runs"), `import-2 waits for ${awaited}`);
  await open("/transactions/import-2");
  await shows(summary(page), awaited);
  await shows(summary(page), "It begins when its turn has come.");
  await open("/sagas/import?tab=definition");
  await sees("At most 1 run at once for each {{input.tenant}}");
});

it("a run with locks waits for a slot of its saga too", async ({ page, stage, open }) => {
  await store(stage, "tram", ["tram/seat"], { concurrency: 1 });
  await start(stage, "tram", "tram-1", "running");
  await start(stage, "tram", "tram-2", "queued");
  await open("/transactions/tram-2");
  await shows(summary(page), "a slot of its saga or its locks (tram/seat), behind tram-1");
});

it("the form starts a run with a delay", async ({ page, stage, open, sees, axe }) => {
  await store(stage, "renewal", []);
  await open("/sagas/renewal?tab=start");
  await page.getByLabel("Gid").fill("renewal-1");
  await page.getByLabel("Delay").fill("30d");
  await sees(/saga run renewal .*--delay 30d/);
  await axe();
  await button(page, "Start the run").click();
  await shows(page.getByRole("status"), /renewal-1Queued/);
  await link(page, "renewal-1").click();
  await shows(summary(page), /waits for the end of its delay, in (29|30) d/);
  await sees("Delayed until");
});
