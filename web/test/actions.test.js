import assert from "node:assert/strict";

import { MARKUP, suite, TOKENS, transfer, until } from "./support/harness.js";
import { runShown } from "./support/terminal.js";

const REASON = `-it's "$HOME" ${MARKUP}`;
const BIG = "9007199254740993";

const it = suite((stage) => {
  stage.services.mail.answer("POST /old", 400, MARKUP);
});

/** Makes a delivery that is stuck. `BIG` in its text becomes a number that JavaScript rounds. */
async function stuckDelivery(stage, gid, work = { do: "POST /old" }) {
  const retry = { attempts: 1, cap_ms: 300_000, first_ms: 300_000 };
  const branches = [{ name: "send", resource: "mail", kind: "deliver", retry, ...work }];
  await fetch(`${stage.url}/v1/transactions`, {
    method: "POST",
    headers: { authorization: `Bearer ${TOKENS.operate}`, "content-type": "application/json" },
    body: JSON.stringify({ gid, branches }).replace('"BIG"', BIG),
  });
  await stage.reaches(gid, "stuck");
}

const shown = (stage, gid) => stage.api(`GET /v1/transactions/${gid}`);
const button = (within, name) => within.getByRole("button", { name, exact: true }).first();

async function begin({ page, open }, route, name) {
  await open(route);
  await button(page, name).click();
  return page.getByRole("dialog");
}

it("resolve shows its warning, and needs a choice and a reason", async (tab) => {
  const { stage, sees, axe } = tab;
  await stuckDelivery(stage, "warned");
  const dialog = await begin(tab, "/transactions/warned", "Resolve");
  await sees("Say what you saw");
  await dialog.getByLabel("It is not to be delivered").check();
  await dialog.locator(".notice").getByText(/mixed/i).waitFor();
  assert(await button(dialog, "Resolve").isDisabled());
  assert((await shown(stage, "warned")).stuck);
  await dialog.getByLabel("Reason").fill(REASON);
  await axe();
  await button(dialog, "Resolve").click();
  await sees("Your declaration is recorded");
  const { state, timeline } = await shown(stage, "warned");
  assert.equal(state, "mixed");
  assert(timeline.some(({ detail }) => detail?.includes(REASON)));
});

it("an edit keeps headers and digits, or says that it does not", async (tab) => {
  const { stage, page, sees, axe, allow } = tab;
  // The dry run refuses a number with too many digits.
  allow(/status of 422/);
  const call = { call: "POST /old", headers: { "x-tenant": "7" }, body: { id: "BIG", to: MARKUP } };
  await stuckDelivery(stage, "edited", { do: call });
  const dialog = await begin(tab, "/transactions/edited", "Edit");
  await dialog.getByLabel("Method and path").fill("POST /new");
  await dialog.getByLabel("Reason").fill("moved");
  await sees("Enter the value of the header x-tenant");
  assert(await button(dialog, "Edit").isDisabled());
  await dialog.getByLabel("Drop x-tenant").check();
  await sees("without its header x-tenant");
  await dialog.getByLabel("Drop x-tenant").uncheck();
  await dialog.getByLabel("Header x-tenant").fill("7");
  const body = await dialog.getByLabel("Body").inputValue();
  await dialog.getByLabel("Body").fill("[0.12345678901234567890]");
  await sees("0.12345678901234567890 has more digits than a number keeps");
  await dialog.getByLabel("Body").fill("[10.50]");
  await sees("The number 10.50 may lose digits");
  await axe();
  await dialog.getByLabel("Body").fill(body);
  const sent = page.waitForRequest(/:edit$/);
  await button(dialog, "Edit").click();
  assert.deepEqual((await sent).postDataJSON().branch.do.headers, call.headers);
  await stage.reaches("edited", "committed");
  const arrived = stage.services.mail.calls.findLast(({ gid }) => gid === "edited");
  assert.equal(arrived.body, JSON.stringify(call.body).replace('"BIG"', BIG));
});

it("a lost answer is unknown", async (tab) => {
  const { stage, page, sees, allow } = tab;
  allow(/ERR_FAILED/);
  await transfer(stage, "lost", 5, { hold: true, deadline_ms: 600_000 });
  const dialog = await begin(tab, "/transactions/lost", "Commit");
  await page.route(/:commit$/, (route) => route.fetch().then(() => route.abort()));
  await dialog.getByLabel("Reason").fill("its caller is gone");
  await button(dialog, "Commit").click();
  await sees("The result is unknown");
  await stage.reaches("lost", "committed");
});

it("nothing is sent if the dry run no longer holds", async (tab) => {
  const { stage, sees, allow } = tab;
  allow(/status of 409/);
  await stuckDelivery(stage, "raced");
  const dialog = await begin(tab, "/transactions/raced", "Resolve");
  await dialog.getByLabel("The delivery has arrived").check();
  await sees("State after it");
  const resolve = { branch: "send", outcome: "aborted", reason: "a colleague" };
  await stage.api("POST /v1/transactions/raced:resolve", resolve);
  await dialog.getByLabel("Reason").fill("seen");
  await button(dialog, "Resolve").click();
  await sees("Nothing was sent");
});

it("a group's action reaches only what was previewed, and lists refusals", async (tab) => {
  const { stage, sees, axe, allow } = tab;
  allow(/status of 409/);
  const hold = (gid) =>
    stage.api("POST /v1/transactions", { gid, open: true, deadline_ms: 600_000 });
  for (const gid of ["cart-1", "cart-2", "cart-3"]) await hold(gid);
  const dialog = await begin(tab, "/transactions?state=held&prefix=cart-", "Abort all");
  await button(dialog, "Abort 3 transactions").waitFor();
  await hold("cart-10");
  await stage.api("POST /v1/transactions/cart-2:commit");
  await dialog.getByLabel("Reason").fill("closed");
  await button(dialog, "Abort 3 transactions").click();
  await sees("2 of 3 transactions accepted");
  await dialog.locator("details", { hasText: "Refused: 1" }).getByText("cart-2").first().waitFor();
  await axe();
  assert.equal((await shown(stage, "cart-1")).outcome, "aborted");
  assert.equal((await shown(stage, "cart-10")).state, "held");
});

it("a group's action can be stopped", async (tab) => {
  const { stage, page, sees } = tab;
  for (let number = 0; number < 9; number++) {
    await stage.api("POST /v1/transactions", {
      gid: `slow-${number}`,
      open: true,
      deadline_ms: 600_000,
    });
  }
  const dialog = await begin(tab, "/transactions?state=held&prefix=slow-", "Abort all");
  const waiting = [];
  await page.route(/:abort$/, (route) => void waiting.push(route));
  await dialog.getByLabel("Reason").fill("closed");
  await button(dialog, "Abort 9 transactions").click();
  await until("four are sent", () => waiting.length === 4);
  await button(dialog, "Stop").click();
  await Promise.all(waiting.map((route) => route.continue()));
  await sees("Not sent: 5");
  const left = await stage.api("GET /v1/transactions?state=held&prefix=slow-");
  assert.equal(left.transactions.length, 5);
});

it("a group's edit leaves out those with other calls", async (tab) => {
  const { stage, sees } = tab;
  const message = (data) => ({ message: { type: "paid", path: "/old", data } });
  for (const gid of ["note-1", "note-2"]) await stuckDelivery(stage, gid, message("same"));
  const dialog = await begin(tab, "/transactions?state=stuck&prefix=note-", "Edit all");
  await dialog.getByLabel("Path").waitFor();
  await stuckDelivery(stage, "note-3", message("its own"));
  await dialog.getByLabel("Path").fill("/new");
  await dialog.getByLabel("Reason").fill("moved");
  await dialog.getByText("No single command does the same").waitFor();
  assert.equal(await dialog.locator(".action-command").count(), 0);
  await button(dialog, "Edit 2 transactions").click();
  await sees("Left out by the dry run: 1");
  for (const gid of ["note-1", "note-2"]) {
    await stage.reaches(gid, "committed");
    const { body } = stage.services.mail.calls.findLast((call) => call.gid === gid);
    assert.equal(JSON.parse(body).id, `${gid}/send`);
  }
  assert((await shown(stage, "note-3")).stuck);
});

it("the commands beside the actions run in a shell", async (tab) => {
  const { stage, page, sees } = tab;
  const run = async (route, name, choose, more) => {
    const dialog = await begin(tab, route, name);
    await choose?.(dialog);
    await dialog.getByLabel("Reason").fill(REASON);
    await dialog
      .locator(".dialog-footer button:enabled", { hasText: name.split(" ")[0] })
      .waitFor();
    await runShown(page, more);
    await button(dialog, "Cancel").click();
  };
  const arrived = (dialog) => dialog.getByLabel("The delivery has arrived").check();
  const moved = (dialog) => dialog.getByLabel("Method and path").fill("POST /new");
  const work = { do: { call: "POST /old", body: { id: "BIG", to: MARKUP } } };
  for (const gid of ["-dash", "cli-edit", "many-1"]) await stuckDelivery(stage, gid, work);
  await run("/transactions/-dash", "Retry", (dialog) =>
    dialog.getByLabel("new idempotency").check(),
  );
  await stage.reaches("-dash", "stuck");
  await run("/transactions/-dash", "Resolve", arrived);
  assert((await shown(stage, "-dash")).timeline.some(({ detail }) => detail?.includes(REASON)));
  await run("/transactions/cli-edit", "Edit", moved);
  await run("/transactions?state=stuck&prefix=many-", "Resolve all", arrived, "--yes");
  for (const gid of ["-dash", "cli-edit", "many-1"]) await stage.reaches(gid, "committed");
  assert(stage.services.mail.calls.findLast(({ gid }) => gid === "cli-edit").body.includes(BIG));
  for (const [name, state] of [
    ["Commit", "committed"],
    ["Abort", "aborted"],
  ]) {
    await transfer(stage, name, 5, { hold: true, deadline_ms: 600_000 });
    await run(`/transactions/${name}`, name);
    await stage.reaches(name, state);
  }
  stage.services.stock.answer("POST /old", 400, MARKUP);
  await stuckDelivery(stage, "by-error", { resource: "stock", do: "POST /old" });
  stage.services.stock.mend("POST /old");
  const { concerns } = await stage.api("GET /v1/overview");
  const { filter } = concerns.find((concern) => concern.filter?.resource === "stock");
  await run(
    `/transactions?${new URLSearchParams(filter)}`,
    "Retry all",
    () => sees("error: "),
    "--yes",
  );
  await stage.reaches("by-error", "committed");
});

it("erase takes one transaction, or the finished ones of a label", async (tab) => {
  const { stage, page, sees, axe } = tab;
  const labels = { customer: "ann" };
  for (const gid of ["ann-1", "ann-2"]) {
    await transfer(stage, gid, 5, { labels, deadline_ms: 600_000 });
    await stage.reaches(gid, "committed");
  }
  await transfer(stage, "ann-open", 5, { labels, hold: true, deadline_ms: 600_000 });
  await stage.reaches("ann-open", "held");
  const dialog = await begin(tab, "/transactions/ann-1", "Erase");
  await sees("This erases the data of 1 transaction");
  await dialog.getByLabel("Reason").fill("ticket 7");
  await button(dialog, "Erase").click();
  await sees("The data are erased");
  await button(dialog, "Close").click();
  await sees("labels and history are erased");
  assert.doesNotMatch(await page.getByRole("main").innerText(), /customer|Votes|Decided/);
  await axe();

  await begin(tab, "/transactions?label=customer%3Dann", "Erase all");
  await dialog.getByLabel("Reason").fill("ticket 7");
  await button(dialog, "Erase 1 transaction").click();
  await sees("1 of 1 transaction accepted");
  assert((await shown(stage, "ann-2")).erased);
  await stage.api("POST /v1/transactions/ann-open:abort", { reason: "it holds locks" });
});

it("the role read sees no actions", { role: "read" }, async ({ stage, page, open, sees }) => {
  await stuckDelivery(stage, "looked-at");
  for (const route of ["/transactions/looked-at", "/transactions?state=stuck"]) {
    await open(route);
    await sees("looked-at");
    assert.equal(
      await page.getByRole("button", { name: /^(Retry|Edit|Resolve)( all)?$/ }).count(),
      0,
    );
  }
});
