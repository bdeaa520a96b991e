// What holds for every page.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";

import { fill, suite } from "./support/harness.js";
import { PAGES } from "./support/routes.js";

const it = suite(fill);
const ACTIONS = /^(retry|edit|resolve|abort|commit|rerun|release|skip|start|remove|delete)\b/i;

it("every page passes axe in both themes, and fits a phone", async (tab) => {
  const findings = [];
  for (const [route, text] of Object.entries(PAGES)) {
    await tab.open(route);
    await tab.sees(text);
    await tab.look("phone");
    const excess = await tab.page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    if (excess > 0) findings.push(`${route} is ${excess} pixels too wide for a phone`);
    for (const theme of ["dark", "light"]) {
      await tab.look(theme);
      // The themes differ only in colours.
      const found = await tab.violations(theme === "dark" ? ["color-contrast"] : undefined);
      findings.push(...found.map((line) => `${route}, ${theme}: ${line}`));
    }
  }
  assert.deepEqual(findings, []);
});

it("read sees every page, but no actions or values", { role: "read" }, async (tab) => {
  const { page } = tab;
  const answers = [];
  page.on("response", (answer) => answers.push(answer.text().catch(() => "")));
  for (const [route, text] of Object.entries(PAGES)) {
    await tab.open(route);
    await tab.sees(text);
    const actions = page.getByRole("button", { name: ACTIONS });
    assert.deepEqual(await actions.allInnerTexts(), [], route);
  }
  const received = (await Promise.all(answers)).join();
  assert.match(received, /stocktaking/);
  assert.doesNotMatch(received, /sofa-green|Bo Lindqvist/);
});

it("the first page loads at most 150 KB", async ({ page, open, sees, t }) => {
  await open("/");
  await sees(PAGES["/"]);
  const loaded = await page.evaluate(() =>
    ["navigation", "resource"]
      .flatMap((type) => performance.getEntriesByType(type))
      .map((entry) => [entry.name, entry.transferSize]),
  );
  // What is polled counts once.
  const sizes = new Map(loaded.reverse().map(([name, size]) => [new URL(name).pathname, size]));
  const bytes = [...sizes.values()].reduce((sum, size) => sum + size);
  t.diagnostic(`${bytes} bytes: ${[...sizes].map((pair) => pair.join(" ")).join(", ")}`);
  assert(sizes.get("/console.js") > 10_000);
  assert(bytes <= 150_000, `${bytes} bytes`);
});

async function writeScreenshots({ page, open, sees }) {
  const shots = { overview: "/", transaction: "/transactions/order-2001", saga: "/sagas/order" };
  for (const [name, route] of Object.entries(shots)) {
    await open(route);
    await sees(PAGES[route]);
    const path = fileURLToPath(new URL(`../../docs/images/console-${name}.png`, import.meta.url));
    await page.screenshot({ path });
  }
}

if (process.env.HANDFAST_BLESS === "1") it("the screenshots of the manual", writeScreenshots);
