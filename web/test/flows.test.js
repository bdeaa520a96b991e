import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";

import { chain, fillFlow, runReaches } from "./support/flows.js";
import { MARKUP, suite } from "./support/harness.js";

const LATE = `A/3?${MARKUP}`;
const PAID = ["OrderCreated", "PaymentCompleted"];
const ROUNDS = Array(12).fill(["PriceChanged", "OrderChanged"]).flat();

const it = suite((stage) =>
  fillFlow(stage, [
    ["A-1", "completed", [...PAID, "InventoryReserved", "ShipmentCreated"]],
    ["A-2", "running", [...PAID, "OutOfStock", "PaymentRefunded"]],
    [LATE, "overdue", ["OrderCreated", "PaymentFailed", ["FraudChecked", 0]]],
    ["A-4", "looping", ["OrderCreated", ...ROUNDS]],
  ]),
);

const box = (page, text) => page.locator(".graph-box", { hasText: text });
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

/** What holds for every page: axe in both themes, and the width of a phone. */
async function checkLooks({ page, look, axe, violations }) {
  await axe();
  await look("dark");
  assert.deepEqual(await violations(["color-contrast"]), []);
  await look("phone");
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), 0);
  await look("light");
}

it(
  "the overview leads to an overdue run, its events and its saga",
  { role: "read" },
  async (tab) => {
    const { page, open, sees } = tab;
    await open("/");
    await sees("1 looping run of flow order");
    await sees("1 overdue run of flow order");
    await page.getByRole("link", { name: LATE }).press("Enter");
    await sees("OrderCancelled is missing");
    await shows(page.locator(".graph-box.graph-dashed"), /OrderCancelled.*due.*Missing/);
    const [one, other] = await Promise.all(
      [/^PaymentFailed/, /^FraudChecked/].map((text) => box(page, text).boundingBox()),
    );
    assert.equal(one.x, other.x, "concurrent events are side by side");
    await checkLooks(tab);
    await box(page, /^PaymentFailed/)
      .getByRole("link")
      .press("Enter");
    await shows(page.getByRole("dialog"), "1990");
    await page.keyboard.press("Escape");
    await page.locator(".notice", { hasText: "Committed" }).getByRole("link").click();
    await page.getByRole("listitem", { name: "mail", exact: true }).waitFor();
  },
);

it("a flow shows its counts, its definition, and its runs by state", async (tab) => {
  const { page, open, axe, stage } = tab;
  await open("/flows");
  await axe();
  await page.getByRole("link", { name: "1 looping in order" }).click();
  const runs = page.getByRole("table", { name: "Runs" }).getByRole("link");
  await shows(runs, "A-4");
  assert.deepEqual(await runs.allInnerTexts(), ["A-4"]);
  await shows(box(page, /^OutOfStock/), "all of 2 within 1 h");
  assert.equal(await page.locator(".graph-edge").count(), 8);
  await checkLooks(tab);
  await page.getByRole("button", { name: "Running 1" }).press("Enter");
  await runs.filter({ hasText: "A-2" }).click();
  await shows(box(page, /^OrderCancelled/), /due in .*Expected/);
  await chain(stage, "A-2", [...PAID, "OutOfStock", "PaymentRefunded", ["OrderCancelled", 2]], 4);
  await shows(page.locator(".page-header"), "Compensated");
  assert.equal(await page.locator(".graph-dashed").count(), 0);
});

it("a loop is drawn once round", async ({ page, open, sees }) => {
  await open("/flows/order/A-4");
  await sees("Its events cause each other in a loop");
  await shows(box(page, /^OrderChanged/), "12 times, in a loop");
  await shows(box(page, "The loop goes back to"), "PriceChanged");
  assert.equal(await page.locator(".graph-box").count(), 5);
});

async function writeScreenshot({ page, open, stage }) {
  await chain(stage, "A-1017", ["OrderCreated", "PaymentFailed", ["FraudChecked", 0]]);
  await runReaches(stage, "A-1017", "overdue");
  await open("/flows/order/A-1017");
  const path = fileURLToPath(new URL("../../docs/images/console-flow.png", import.meta.url));
  await page.screenshot({ path });
}

if (process.env.HANDFAST_BLESS === "1") it("the screenshot of the manual", writeScreenshot);
