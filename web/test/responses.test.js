// Services that were not written for Handfast: rules for responses, polls and lost outputs.

import assert from "node:assert/strict";

import { suite } from "./support/harness.js";

const reserve = {
  name: "reserve",
  resource: "stock",
  kind: "step",
  do: "POST /hold",
  undo: "POST /release",
};

const ORDER = {
  name: "order",
  version: 1,
  deadline: "{{input.hours}}h",
  // With this `cap`, no stuck call is retried while a dialog is open.
  defaults: { retry: { call: "30s", cap: "1h" }, responses: { refused: [400] } },
  branches: [
    reserve,
    {
      name: "label",
      resource: "shipping",
      kind: "step",
      do: "POST /labels",
      poll: { every: "100ms", responses: { done: ["has(body.ready)"] } },
      undo: "DELETE /labels/{{label.id}}",
    },
    {
      name: "card",
      resource: "payments",
      kind: "step",
      do: "POST /charges",
      undo: "POST /refunds",
    },
  ],
};

const it = suite((stage) => stage.api("PUT /v1/sagas/order", ORDER), {
  settings: { "resources.payments.call_timeout_ms": 25_000 },
});

const summary = (page) => page.getByRole("region", { name: "Summary" });
const line = (page, name) => page.getByRole("listitem", { name, exact: true });
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

/** Sends the edit that `fill` makes of a stuck branch, and returns the branch that was sent. */
async function edit(page, name, fill) {
  await page
    .getByRole("group", { name: /^Actions for/ })
    .first()
    .getByRole("button", { name: "Edit" })
    .click();
  const dialog = page.getByRole("dialog", { name: `Edit ${name}` });
  await fill(dialog);
  await dialog.getByLabel("Reason").fill("as its manual says");
  const sent = page.waitForRequest(/:edit$/);
  await dialog.getByRole("button", { name: "Edit", exact: true }).click();
  await shows(dialog, "The edit is recorded");
  await dialog.getByRole("button", { name: "Close" }).last().click();
  return (await sent).postDataJSON().branch;
}

it("a poll and a declined card are repaired", async ({ page, stage, open, sees, axe }) => {
  const { shipping, payments } = stage.services;
  shipping.answer("POST /labels", 202, { id: 7 }, { location: "/jobs/7" });
  shipping.answer("GET /jobs/7", 404, {});
  shipping.answer("GET /labels/7", 200, { ready: true });
  payments.answer("POST /charges", 402, { error: "declined" });
  await stage.api("POST /v1/sagas/order:run", {
    gid: "order-1",
    input: { hours: 1 },
    wait: "none",
  });
  await stage.reaches("order-1", "stuck");

  await open("/transactions/order-1");
  await shows(line(page, "label"), /poll\s*Due.*Location.*done: has\(body.ready\)/s);
  assert.equal(await page.getByText("by hand").count(), 0, "the job would be posted again");
  await sees("poll called");
  await shows(summary(page), /Note.*card.*call_timeout_ms/s);
  await edit(page, "label", async (dialog) => {
    await dialog.getByLabel("Replace the calls").check();
    await dialog.getByLabel("Method and path").last().fill("DELETE /v2/labels/{{label.id}}");
  });
  await stage.reaches("order-1", "stuck");
  await edit(page, "label", async (dialog) => {
    await dialog.getByLabel("Poll another address").check();
    await dialog.getByLabel("Request of each poll").fill("GET /labels/{{label.id}}");
  });

  await shows(summary(page), "Cure: If 402 means a refusal");
  const sent = await edit(page, "card", async (dialog) => {
    await dialog.getByLabel("Add a rule for 402").check();
    await dialog.getByLabel("Refused").check();
    await axe();
  });
  assert.deepEqual(sent, { name: "card", resource: "payments", responses: { refused: [402] } });
  await stage.reaches("order-1", "aborted");
  await sees(/402, which matches/);
  const calls = [...shipping.calls, ...payments.calls].map((call) => call.line);
  assert.deepEqual(
    calls.filter((call) => !call.startsWith("GET")),
    ["POST /labels", "DELETE /v2/labels/7", "POST /charges", "POST /charges"],
  );

  await open("/sagas/order?tab=definition");
  await shows(page.getByRole("main"), /\{\{input.hours\}\}h.*each call within 30 s.*refused: 400/s);
  await sees("polls the Location, every 100ms");
});

it("the steps before an undo without output are undone", async ({ page, stage, open }) => {
  stage.services.shipping.answer("POST /shipments", 500, {});
  const calls = { do: "POST /shipments", undo: "DELETE /shipments/{{ship.id}}" };
  const ship = {
    name: "ship",
    resource: "shipping",
    kind: "step",
    retry: { attempts: 1 },
    ...calls,
  };
  await stage.api("POST /v1/transactions", { gid: "order-2", branches: [reserve, ship] });
  await stage.reaches("order-2", "stuck");
  await open("/transactions/order-2");
  await edit(page, "ship", (dialog) => dialog.getByLabel("Undo the earlier steps").check());
  await shows(line(page, "reserve"), "Undone");
  await shows(line(page, "ship"), /Stuck.*The earlier steps do not wait for its undo/s);
});
