// An operator finds a stuck saga, sees why, and fixes it.

import assert from "node:assert/strict";

import { TOKENS, TRACE_ID, fill, suite } from "./support/harness.js";

const it = suite(fill);

/** Appears when the action has ended. */
const closeButton = (dialog) => dialog.getByRole("button").filter({ hasText: /^Close$/ });

/** Presses Tab until the element has the focus, which must be visible. */
async function tabTo(page, element) {
  await element.waitFor();
  for (let presses = 0; presses < 80; presses++) {
    await page.keyboard.press("Tab");
    const outline = await element.evaluate(
      (one) => one === document.activeElement && getComputedStyle(one).outlineStyle,
    );
    if (outline) return assert.notEqual(outline, "none", `${element} hides its focus`);
  }
  assert.fail(`Tab does not reach ${element}`);
}

it("from the overview to the cause, and to the cure", async ({ page, stage, open, sees }) => {
  await open("/");
  await sees("warehouse 7 is locked for stocktaking");
  await page.locator('a[href*="resource=stock"][href*="error="]').first().click();
  await page.getByRole("heading", { name: "Transactions", level: 1 }).waitFor();
  await page.getByRole("link", { name: "order-2002" }).waitFor();
  const listed = await page.getByRole("link", { name: /^(order|invoice)-/ }).allInnerTexts();
  assert.deepEqual(
    listed.sort(),
    [1, 2, 3, 4, 5].map((last) => `order-200${last}`),
  );

  await page.getByRole("link", { name: "order-2002" }).click();
  await sees("POST /release/sofa-green");
  await sees("warehouse 7 is locked for stocktaking");
  await sees("Chen Wei");

  await page
    .getByRole("button", { name: /^Resolve/ })
    .first()
    .click();
  const dialog = page.getByRole("dialog");
  await dialog
    .getByRole("radio", { name: /undone/i })
    .first()
    .check();
  await dialog.getByLabel("Reason").fill("put the sofa back by hand");
  await sees(/handfast .*tx resolve order-2002 reserve/);
  await stage.reaches("order-2002", "stuck");
  await dialog.getByRole("button", { name: /^Resolve/ }).click();
  await stage.reaches("order-2002", "aborted");
  await closeButton(dialog).click();
  await dialog.waitFor({ state: "hidden" });
  await sees(/put the sofa back by hand/);
  await page
    .getByRole("main")
    .getByText(/^aborted$/i)
    .first()
    .waitFor();
  await stage.reaches("order-2003", "stuck");
});

it("the same by keyboard alone, from a trace id", { role: null }, async (tab) => {
  const { page, stage, sees } = tab;
  const { keyboard } = page;
  await tab.open("/");
  await keyboard.type(`${TOKENS.operate}\n`);
  await page.getByRole("combobox", { name: "Search" }).waitFor();
  await keyboard.type(`/${TRACE_ID}\n`);
  await page.getByRole("heading", { name: "order-2001", level: 1 }).waitFor();

  const retry = page
    .getByRole("main")
    .getByRole("button", { name: /^Retry/ })
    .first();
  const dialog = page.getByRole("dialog");
  await tabTo(page, retry);
  await keyboard.press("Enter");
  await dialog.waitFor();
  await keyboard.press("Escape");
  await dialog.waitFor({ state: "hidden" });
  assert(await retry.evaluate((one) => one === document.activeElement), "the focus is lost");

  await keyboard.press("Enter");
  await tabTo(page, dialog.getByLabel("Reason"));
  await keyboard.type("the stocktaking is over");
  await tabTo(page, dialog.getByRole("button", { name: /^Retry/, disabled: false }));
  const retried = page.waitForResponse(/order-2001:retry$/);
  await keyboard.press("Enter");
  assert((await retried).ok());
  await closeButton(dialog).waitFor();
  await keyboard.press("Escape");
  // Only now: the node goes on trying by itself, and would leave nothing to retry.
  stage.services.stock.mend("POST /release/sofa");
  await stage.reaches("order-2001", "aborted");
  await sees(/^aborted$/i);
});
