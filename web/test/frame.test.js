// What surrounds every page: search, keyboard, themes, polling and faults.

import assert from "node:assert/strict";

import { TRACE_ID, fill, key, suite } from "./support/harness.js";

const it = suite(fill);
const heading = (page, name) => page.getByRole("heading", { level: 1, name }).waitFor();
const hasFocus = (locator) => locator.evaluate((element) => element === document.activeElement);

it("a trace id leads to its transaction, by keyboard alone", async ({ page, open }) => {
  await open("/locks");
  await page.keyboard.press("/");
  await page.keyboard.insertText(TRACE_ID);
  await page.keyboard.press("Enter");
  await heading(page, "order-2001");
  await page.goBack();
  await heading(page, "Locks");
});

it("the search box suggests names, which stay text", async ({ page, stage, open, axe }) => {
  const name = "odd/<b>bold</b>&amp;";
  await key(stage, "payments", name, "done");
  await open("/sagas");
  await page.getByRole("combobox", { name: "Search" }).fill("odd/");
  await page.getByRole("option").filter({ hasText: name }).waitFor();
  await page.keyboard.press("ArrowDown");
  await page.getByRole("option", { selected: true }).filter({ hasText: name }).waitFor();
  await axe();
  await page.keyboard.press("Enter");
  await page.waitForURL(/#\/keys\?scope=payments&key=odd%2F/);
});

it("the first Tab offers to skip the navigation", async ({ page, open }) => {
  await open("/locks");
  await page.keyboard.press("Tab");
  assert(await hasFocus(page.getByRole("link", { name: "Skip to content" })));
  await page.keyboard.press("Enter");
  assert(await hasFocus(page.getByRole("main")));
  assert.match(page.url(), /#\/locks$/);
});

it("a chosen theme outlasts a reload", async ({ page, open }) => {
  const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  await open("/locks");
  const light = await ground();
  await page.getByRole("button", { name: "Dark" }).click();
  await page.reload();
  await page.getByRole("button", { name: "Dark", pressed: true }).waitFor();
  assert.notEqual(await ground(), light);
});

it("a phone reaches the pages through the menu", { look: "phone" }, async ({ page, open, axe }) => {
  await open("/locks");
  await page.getByRole("button", { name: "Menu" }).click();
  await axe();
  await page.getByRole("link", { name: "Sagas" }).click();
  await heading(page, "Sagas");
  await page.getByRole("navigation", { name: "Main" }).waitFor({ state: "hidden" });
});

it("a hidden tab asks nothing, and catches up when it is shown", async ({ page, open }) => {
  const hide = (hidden) =>
    page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      const { fetch } = window;
      window.asked = 0;
      window.fetch = (...request) => (window.asked++, fetch(...request));
      document.dispatchEvent(new Event("visibilitychange"));
    }, hidden);
  await page.clock.install();
  await open("/transactions");
  await hide(true);
  await page.clock.runFor(60_000);
  assert.equal(await page.evaluate(() => window.asked), 0);
  await hide(false);
  await page.waitForFunction(() => window.asked > 0);
});

it("a viewer's wrong clock does not change ages", async ({ page, open }) => {
  await page.clock.setSystemTime(Date.now() + 5 * 86_400_000);
  await open("/transactions");
  assert.match(await page.locator(".time").first().innerText(), /^(now|[\d.]+ (s|min) ago)$/);
});

it("a page that cannot be drawn leaves the others working", async ({ page, open, allow }) => {
  allow(/TypeError/);
  await page.route(/\/v1\/transactions/, (route) =>
    route.fulfill({ json: { transactions: [null] } }),
  );
  await open("/transactions");
  await heading(page, "This page cannot be shown");
  await page.getByRole("link", { name: "Locks" }).click();
  await heading(page, "Locks");
});
