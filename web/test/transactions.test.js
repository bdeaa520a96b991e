import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { MARKUP, suite } from "./support/harness.js";
import { fillShapes } from "./support/shapes.js";

const it = suite(fillShapes);

const summary = (page) => page.getByRole("region", { name: "Summary" });
const line = (page, name) => page.getByRole("listitem", { name, exact: true });
const gids = (page) => page.getByRole("table", { name: "Transactions" }).getByRole("link");
const shows = (locator, text) => locator.filter({ hasText: text }).waitFor();

it("the list keeps its filters and its page in the address", async ({ page, open, settled }) => {
  await open("/transactions?state=stuck&limit=2");
  const first = await gids(page).allTextContents();
  await page.getByRole("button", { name: "Next" }).click();
  await shows(page.locator(".pager"), "1 transaction on this page");
  await page.reload();
  await shows(page.locator(".pager"), "1 transaction on this page");
  const all = [...first, ...(await gids(page).allTextContents())];
  assert.deepEqual(all.sort(), ["by-hand", "chain", "wide"]);

  await page.getByLabel("Resource", { exact: true }).fill("payments");
  await page.waitForURL(/#\/transactions\?state=stuck&limit=2&resource=payments$/);
  await shows(gids(page), "by-hand");
  await settled();
  assert.equal(await gids(page).count(), 1);
});

it("a vote, a decision and a result differ in word, shape and colour", async ({ page, open }) => {
  const looks = [];
  for (const [gid, headline, branch, word] of [
    ["voted", "Not decided.", "debit", "Voted yes"],
    ["confirming", "It will happen.", "seat", "To be confirmed"],
    ["applied", "It happened.", "debit", "Committed"],
  ]) {
    await open(`/transactions/${gid}`);
    await shows(summary(page), headline);
    const badge = line(page, branch).locator(".badge").first();
    await shows(badge, word);
    looks.push(await badge.locator("path").getAttribute("d"));
    looks.push(
      await badge.evaluate((it) => it.ownerDocument.defaultView.getComputedStyle(it).color),
    );
  }
  assert.equal(new Set(looks).size, 6);
});

it("an abort does not hide a step that has no undo", async ({ page, open }) => {
  await open("/transactions/no-undo");
  await shows(summary(page), /some of it stays.*Nothing undoes mail/);
});

it("the page says when the next attempt comes", async ({ page, open }) => {
  await open("/transactions/confirming");
  await shows(summary(page), /try later.*tries again to confirm seat in \d/);
});

it("64 branches fit a phone", { look: "phone" }, async ({ page, open, axe }) => {
  const boxes = page.getByRole("group", { name: "Order of the branches" }).getByRole("button");
  await open("/transactions/wide");
  await shows(summary(page), MARKUP);
  assert.deepEqual(await boxes.locator("strong").allTextContents(), [
    "62 branches",
    "item-40",
    "ship",
  ]);
  await axe();

  await open("/transactions/chain");
  await shows(summary(page), "and 37 more, Handfast waits for the compensation of item-40");
  assert.deepEqual(await boxes.locator("strong").allTextContents(), [
    "40 branches",
    "item-40",
    "22 branches",
    "ship",
  ]);
  await boxes.filter({ hasText: "22 branches" }).click();
  await shows(line(page, "item-62"), "Undone");
  const overflow = await page.locator("html").evaluate((it) => it.scrollWidth - it.clientWidth);
  assert.equal(overflow, 0);
});

it("the command to undo by hand sends what Handfast sends", async ({ page, open, stage, axe }) => {
  const { payments } = stage.services;
  await open("/transactions/by-hand");
  await page.getByText("Send the undo by hand").click();
  await axe();
  const command = await page.locator("details[open] pre").textContent();
  const undos = (calls) => calls.filter((call) => call.line === "POST /confirm/a%20b");
  const [own] = undos(payments.calls);
  assert.deepEqual(JSON.parse(own.body), { note: MARKUP });

  // Another service takes the call, so that a retry of the node cannot be mistaken for it.
  const { mail } = stage.services;
  const env = { PATH: process.env.PATH, SERVICE_URL: mail.url };
  await promisify(execFile)("bash", ["-c", command], { env });
  assert.deepEqual(undos(mail.calls), [{ ...own, status: 200 }]);
});

it("the role read sees templates, and no actions", { role: "read" }, async ({ page, open }) => {
  await open("/transactions/by-hand");
  await shows(line(page, "pay"), "POST /confirm/{{input.id}}");
  assert.equal(await page.getByText("by hand").count(), 0);
  assert.equal(await page.getByRole("button", { name: "Resolve" }).count(), 0);
});

it("an outcome that shards may have decided is shown as unknown", async ({ page, open }) => {
  const branch = (name) => ({ name, resource: name, id: name, kind: "prepare", state: "in-doubt" });
  const branches = [branch("bank-a"), branch("bank-b")];
  const json = { gid: "p", outcome: "unknown", state: "deciding", decide: "paxos", branches };
  await page.route("**/v1/transactions/p", (route) => route.fulfill({ json }));
  await open("/transactions/p");
  await shows(summary(page), /not known yet.*Its shards may have decided it/);
  await shows(line(page, "bank-a"), "Not known");
  assert.equal(await page.locator("main :is(.tone-ok, .tone-decided, .tone-danger)").count(), 0);
});

it("an unknown gid is not called aborted", async ({ open, sees, allow }) => {
  allow(/status of 404/);
  await open("/transactions/nobody");
  await sees("or it ended before the retention period");
});
