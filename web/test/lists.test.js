import assert from "node:assert/strict";

import { MARKUP, suite } from "./support/harness.js";

const step = (name, resource, more) => ({ name, resource, kind: "step", ...more });
const mail = (name, more) => ({ name, resource: "mail", kind: "deliver", ...more });

const ORDER = {
  name: "order",
  version: 3,
  branches: [
    step("stock", "stock", {
      for_each: "input.lines",
      do: "POST /hold/{{item.sku}}",
      undo: "DELETE /hold/{{item.sku}}",
      // The node refuses a declaration while a retry is under way, so none comes during the test.
      undo_retry: { attempts: 1, first_ms: 300_000, cap_ms: 300_000 },
    }),
    step("card", "payments", { do: "POST /charge", undo: "POST /refund", on_refusal: "continue" }),
    {
      name: "review",
      kind: "wait",
      signals: ["approved", "rejected"],
      accept: "data != null",
      within: "1d",
    },
    mail("survey", { do: "POST /ask", delay: "7d" }),
    mail("sorry", { do: "POST /sorry", when: "aborted" }),
  ],
};

const it = suite(async (stage) => {
  stage.services.payments.answer("POST /charge", 422, { why: MARKUP });
  stage.services.stock.answer("POST /hold/gone", 422, { why: "sold out" });
  stage.services.stock.answer("DELETE /hold/b", 500, "broken");
  await stage.api("PUT /v1/sagas/order", ORDER);
  for (const [gid, skus] of Object.entries({ good: ["a"], bad: ["a", "b", "gone", "d"] })) {
    const input = { lines: skus.map((sku) => ({ sku, note: MARKUP })) };
    await stage.api("POST /v1/sagas/order:run", { gid, input });
  }
  await stage.reaches("bad", "stuck");
  // The other items are compensated with the next attempt.
  await stage.api("POST /v1/transactions/bad:retry", {});
});

const summary = (page) => page.getByRole("region", { name: "Summary" });
const line = (page, name) => page.getByRole("listitem", { name, exact: true });
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

/** Confirms the open dialog, and closes it when it has said `result`. */
async function confirm(page, button, result) {
  const dialog = page.getByRole("dialog");
  if (button !== "Send") await dialog.getByLabel("Reason").fill("asked for by the shop");
  await dialog.getByRole("button", { name: button, exact: true }).click();
  await shows(dialog, result);
  await dialog.getByRole("button", { name: "Close" }).last().click();
}

it("the items in trouble are open, and the stuck one is resolved", async ({ page, open, axe }) => {
  await open("/transactions/bad");
  await shows(summary(page), "4 items, 2 done, 1 undone, 2 not done, 2 in trouble");
  await shows(summary(page), "Still to be delivered: sorry");
  await shows(line(page, "sorry"), "waits for the compensations");
  const rows = page.getByRole("table", { name: "Items of stock in trouble" }).getByRole("row");
  await shows(rows, /^2.*Refused.*sold out.*gone/);
  await shows(rows, /^1.*Stuck.*broken.*onerror.*r-1/);
  await shows(line(page, "stock"), /Handfast-Branch: \S+\.1'/);
  await axe();
  await page.getByRole("button", { name: "Resolve" }).first().click();
  await shows(page.getByRole("dialog"), "This declares the stuck items only");
  await page.getByLabel("The step is not done there").check();
  await confirm(page, "Resolve", "Your declaration is recorded");
  await shows(line(page, "sorry"), "Delivered");
});

it("a wait is extended and ended by one of its signals", async ({ page, open, stage }) => {
  const dialog = page.getByRole("dialog");
  const end = async () => (await stage.api("GET /v1/transactions/good")).waiting[0].until_ms;
  await open("/sagas/order");
  await shows(page.locator(".saga-box"), "for each of input.lines");
  await page.locator('a[href*="saga=order%403"][href*="waiting"]').first().click();
  await page
    .getByRole("row", { name: /approved or rejected/ })
    .getByRole("link")
    .click();
  await shows(summary(page), /decision to abort: sorry.*card was refused, and the run went on/);

  const before = await end();
  await page.getByRole("button", { name: "Reschedule review" }).click();
  await dialog.getByLabel("Extend it").check();
  await dialog.getByLabel("Longer by").fill("2d");
  await confirm(page, "Reschedule", "The new time is recorded");
  assert.equal((await end()) - before, 2 * 86_400_000);

  for (const [data, result] of [
    ["", "The signal was ignored"],
    ["{}", "The signal is recorded"],
  ]) {
    await page.getByRole("button", { name: "Send approved or rejected" }).click();
    await dialog.getByLabel("rejected", { exact: true }).check();
    await dialog.getByLabel("Data").fill(data);
    await confirm(page, "Send", result);
  }
  await shows(line(page, "sorry"), "Not needed");
  await page.getByRole("button", { name: "Reschedule survey" }).click();
  await dialog.getByLabel("Send it now").check();
  await shows(dialog, "handfast tx reschedule good survey --now");
  await confirm(page, "Reschedule", "The new time is recorded");
  await shows(line(page, "survey"), "Delivered");
  const { branches } = await stage.api("GET /v1/transactions/good");
  assert.equal(branches[2].output.signal, "rejected");
});

it("an edit keeps the list of a message, and its decision", async ({ page, open, stage }) => {
  stage.services.mail.answer("POST /old", 500, "moved");
  const message = { type: "Sorry", path: "/old", data: "{{item}}" };
  const more = { for_each: "[7, 8]", at_once: 2, when: "aborted", retry: { attempts: 1 } };
  const branches = [
    step("card", "payments", { do: "POST /charge" }),
    mail("tell", { message, ...more }),
  ];
  await stage.api("POST /v1/transactions", { gid: "edited", branches });
  await stage.reaches("edited", "stuck");
  await open("/transactions/edited");
  await shows(summary(page), "Only the deliveries that follow it are left");
  await page.getByRole("button", { name: "Edit" }).first().click();
  await page.getByRole("dialog").getByLabel("Path").fill("/new");
  await confirm(page, "Edit", "The edit is recorded");
  await shows(line(page, "tell"), "2 items, 2 delivered");
  const sent = stage.services.mail.calls.filter((call) => call.line === "POST /new");
  const ids = sent.map(({ body }) => JSON.parse(body).id);
  assert.deepEqual(ids.sort(), ["edited/tell/0", "edited/tell/1"]);
});

it("a paused run gets more time, and its step an output", async ({ page, open, stage }) => {
  const dialog = page.getByRole("dialog");
  const shown = () => stage.api("GET /v1/transactions/by-hand");
  const poll = (more) =>
    stage.api("POST /v1/workers/workers:poll", { worker: "w", sagas: ["ship@1"], ...more });
  const branches = [
    step("book", "workers", {
      do: "RUN /ship/1/book",
      retry: { attempts: 1 },
      compensation: "none",
    }),
    { name: "check", kind: "wait", require: "book.tracking == '1Z'" },
  ];
  const defaults = { on_exhausted: "pause" };
  const definition = { name: "ship", version: 1, deadline: "1d", defaults, branches };
  await stage.api("PUT /v1/sagas/ship", definition);
  await stage.api("POST /v1/sagas/ship:run", { gid: "by-hand", wait: "none" });
  let calls = [];
  while (calls.length === 0) ({ calls } = await poll({ capacity: 1, take: 1, wait_ms: 1000 }));
  await poll({ results: [{ lease: calls[0].lease, outcome: "failed" }] });
  const before = (await shown()).deadline_at_ms;

  await open("/transactions/by-hand");
  await page.getByRole("button", { name: "Extend deadline" }).click();
  await dialog.getByLabel("Longer by").fill("3d");
  await shows(dialog, "handfast tx extend by-hand --by 3d");
  await confirm(page, "Extend", "The new deadline is recorded");
  assert.equal((await shown()).deadline_at_ms - before, 3 * 86_400_000);

  await page.getByRole("button", { name: "Resolve" }).first().click();
  await dialog.getByLabel("The step is done there").check();
  await dialog.getByLabel("Output").fill('{"tracking": "1Z"}');
  await confirm(page, "Resolve", "Your declaration is recorded");
  await shows(summary(page), "Committed");
});
