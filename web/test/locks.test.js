import assert from "node:assert/strict";

import { key, lock, MARKUP, suite, transfer } from "./support/harness.js";
import { runShown } from "./support/terminal.js";

const it = suite();
const button = (page, name) => page.getByRole("button", { name, exact: true });

it("a lock is taken from its holder, and goes to the queue", async ({
  stage,
  page,
  open,
  sees,
  axe,
}) => {
  await lock(stage, "-jobs/report", [MARKUP, "second", "third"]);
  const holder = async () => (await stage.api("GET /v1/locks/-jobs%2Freport")).holders[0].owner;
  await open("/locks");
  await page.getByRole("table", { name: "Who waits for whom" }).getByText("third").waitFor();
  await page.getByRole("link", { name: "-jobs/report" }).first().click();
  await button(page, "Release").click();
  await sees("It goes to second");
  await page.getByLabel("Reason").fill("it hangs");
  await axe();
  await button(page, "Take the lock away").click();
  await button(page, "Close").click();
  await page.getByRole("table", { name: "Earlier holders" }).getByText("it hangs").waitFor();
  assert.equal(await holder(), "second");

  await button(page, "Release").click();
  await sees("It goes to third");
  await page.getByLabel("Reason").fill(MARKUP);
  await runShown(page);
  await button(page, "Take the lock away").click();
  await sees("holders have changed");
  assert.equal(await holder(), "third");
});

it("the lock of an open transaction cannot be released", async ({ stage, page, open, sees }) => {
  await transfer(stage, "holds", 5, { hold: true, deadline_ms: 600_000, locks: ["account"] });
  await open("/locks?name=account");
  await button(page, "Release").click();
  await sees("Finish it instead");
  await page.getByLabel("Reason").fill("in a hurry");
  assert(await button(page, "Take the lock away").isDisabled());
});

it("an unknown key is released, by the dialog or its command", async ({
  stage,
  page,
  open,
  sees,
  axe,
}) => {
  const names = [MARKUP.replaceAll(" ", "/"), "-it's$HOME"];
  const ways = [() => button(page, "Let it run again").click(), () => runShown(page)];
  for (const [at, name] of names.entries()) {
    await key(stage, "payments", name, "unknown");
    await open("/keys");
    await page.getByRole("link", { name }).click();
    await sees("The outcome of the request is unknown");
    await button(page, "Release").click();
    await sees("not done again: charge");
    await page.getByLabel("Reason").fill("nothing was charged");
    await axe();
    await ways[at]();
    await sees("The request is not done");
    await page.keyboard.press("Escape");
  }
});
