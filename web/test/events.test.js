import assert from "node:assert/strict";
import { fill, MARKUP, parkingGroup, suite } from "./support/harness.js";

const it = suite(fill);

const append = (stage, events) => stage.api("POST /v1/events:append", { events });

it("a stream is live, pages backwards, and shows an event in full", async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  const stream = `long/${MARKUP}`;
  const event = (type) => ({ stream, type, data: { note: MARKUP } });
  await append(stage, [event("First"), ...Array.from({ length: 55 }, () => event("Middle"))]);
  await open("/streams?prefix=long");
  await page.getByRole("link", { name: stream }).click();
  await sees("56 events");
  await append(stage, [event("Newest")]);
  await sees("Newest");
  assert.equal(await page.getByRole("link", { name: "First" }).count(), 0);
  await page.getByRole("button", { name: "Next" }).click();
  await page.getByRole("link", { name: "First" }).click();
  await page.getByRole("dialog").getByText("version 1").waitFor();
  await axe();
});

it("the newest events are narrowed by type and tag", async ({ page, open, sees }) => {
  await open("/streams?view=events&types=OrderPaid,%20&tags=customer:3");
  await sees("order-1008");
  const streams = await page
    .getByRole("table")
    .getByRole("link", { name: /^order-/ })
    .allInnerTexts();
  assert.deepEqual(streams, ["order-1008", "order-1003"]);
});

it("a parked key is retried, and its event is skipped with a reason", async (tab) => {
  const { page, stage, open, sees, axe } = tab;
  const dialog = page.getByRole("dialog");
  await parkingGroup(stage, "mending", "order-1001", MARKUP);
  await open("/groups/mending");
  await page.getByRole("button", { name: "Retry", exact: true }).click();
  await dialog.getByText(MARKUP).waitFor();
  await dialog.getByRole("button", { name: "Retry", exact: true }).click();
  await sees("The events of 1 key are tried again.");
  assert.equal((await stage.api("GET /v1/groups/mending")).parked, 0);
  await page.keyboard.press("Escape");

  await parkingGroup(stage, "skipping", "order-1002", MARKUP);
  await open("/groups/skipping");
  await page.getByRole("button", { name: "Skip", exact: true }).click();
  await dialog.getByLabel(/Reason/).fill("billed by hand");
  await axe();
  await dialog.getByRole("button", { name: "Skip the event" }).click();
  await sees("Event 4 is skipped.");
  const { skipped } = await stage.api("GET /v1/groups/skipping");
  assert.match(skipped[0].why, /billed by hand/);
});

it("a reader sees why a key is parked, and no actions", { role: "read" }, async (tab) => {
  await tab.open("/groups/billing");
  await tab.sees("no tax rate for the country XK");
  assert.equal(await tab.page.getByRole("button", { name: /Retry|Skip/ }).count(), 0);
});

it("a failing projection shows its error", async ({ stage, open, sees }) => {
  await stage.api("PUT /v1/projections/broken", { version: 3, position: 1, error: MARKUP });
  await open("/projections");
  await sees("broken, version 3, is failing");
  await sees(MARKUP);
});
