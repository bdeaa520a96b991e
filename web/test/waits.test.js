import assert from "node:assert/strict";

import { MARKUP, suite } from "./support/harness.js";

const HOUR_MS = 3_600_000;

const PURCHASE = {
  name: "purchase",
  version: 1,
  branches: [
    { name: "review", kind: "wait", if: "input.price > 1000", signal: "approved" },
    { name: "paid", kind: "wait", signal: "payment", within_ms: 5 * HOUR_MS },
    { name: "ship", resource: "shipping", kind: "step", do: "POST /parcel" },
    { name: "survey", resource: "mail", kind: "deliver", do: "POST /ask", delay_ms: 100 * HOUR_MS },
  ],
};

const it = suite(async (stage) => {
  await stage.api("PUT /v1/sagas/purchase", PURCHASE);
  for (const gid of ["first", "second"]) {
    await stage.api("POST /v1/sagas/purchase:run", { gid, input: { price: 5 } });
  }
});

const summary = (page) => page.getByRole("region", { name: "Summary" });
const line = (page, name) => page.getByRole("listitem", { name, exact: true });
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

it("runs that wait are counted, and are no trouble", { role: "read" }, async (tab) => {
  const { page, open, sees } = tab;
  await open("/sagas/purchase");
  await page.locator(".saga-box", { hasText: "paid" }).getByText("2 waiting").waitFor();
  await open("/");
  await sees("All is well");
  await page.getByRole("link", { name: "for a signal, a time, a reply or a lock" }).click();
  const row = page.getByRole("row", { name: /first/ });
  await shows(row, /paid waits for the signal payment, times out in 4 h/);
  await row.getByRole("link").click();
  await shows(line(page, "review"), "Skipped");
  assert.equal(await page.getByRole("button", { name: "Send payment" }).count(), 0);
});

it("a signal is sent, and a delayed delivery is cancelled", { role: "write" }, async (tab) => {
  const { page, open, stage, axe } = tab;
  const dialog = page.getByRole("dialog");
  await open("/transactions/second");
  await shows(summary(page), /It waits.*paid waits for the signal payment/);
  await page.getByRole("button", { name: "Send payment" }).click();
  await dialog.getByLabel("Data").fill("{");
  await shows(dialog, "The data is not JSON");
  await dialog.getByLabel("Data").fill(JSON.stringify({ note: MARKUP }));
  await shows(dialog, "handfast tx signal second payment --data");
  await axe();
  await dialog.getByRole("button", { name: "Send", exact: true }).click();
  await shows(dialog, "The signal is recorded");
  await dialog.getByRole("button", { name: "Close" }).last().click();

  await shows(summary(page), /Only delayed deliveries are left.*survey is delivered in 4 d/);
  await page.getByRole("button", { name: "Cancel survey" }).click();
  await dialog.getByRole("button", { name: "Cancel the delivery" }).click();
  await shows(dialog, "survey is cancelled");
  await dialog.getByRole("button", { name: "Close" }).last().click();
  await shows(line(page, "survey"), "Cancelled");
  const { branches } = await stage.api("GET /v1/transactions/second");
  assert.deepEqual(branches[1].output, { note: MARKUP });
  assert.ok(!JSON.stringify(stage.services.mail.calls).includes("/ask"));
});

it("a delivery that is stuck for its time gets another one", { role: "operate" }, async (tab) => {
  const { page, open, stage, axe, allow } = tab;
  // The dry run refuses "tomorrow".
  allow(/status of 422/);
  const branches = [
    { name: "pause", kind: "wait", signal: "go" },
    { name: "tell", resource: "mail", kind: "deliver", do: "POST /tell", until: "{{pause.at}}" },
  ];
  await stage.api("POST /v1/transactions", { gid: "third", branches });
  await stage.api("POST /v1/transactions/third:signal", { name: "go", data: { at: "soon" } });
  const dialog = page.getByRole("dialog");
  await open("/transactions/third");
  await page.getByRole("button", { name: "Edit" }).first().click();
  await dialog.getByLabel("Time (until)").fill("tomorrow");
  await shows(dialog, "is not a time");
  await dialog.getByLabel("Time (until)").fill("2020-01-01T00:00:00Z");
  await dialog.getByLabel("Reason").fill("the signal had no time");
  await axe();
  await dialog.getByRole("button", { name: "Edit", exact: true }).click();
  await shows(dialog, "The edit is recorded");
  await dialog.getByRole("button", { name: "Close" }).last().click();
  await shows(line(page, "tell"), "Delivered");
});
