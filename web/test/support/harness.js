// Browser tests for `node:test`. They use the files in the binary, or those in
// `HANDFAST_CONSOLE_DIR`. A test also fails if its page logs an error, breaks the content security
// policy, asks another address, or takes `MARKUP` for HTML.

import { after, test } from "node:test";

import { launch, openTab } from "./browser.js";
import { startProxy } from "./proxy.js";
import { Stage } from "./stage.js";

export { fill, key, lock, parkingGroup } from "./fill.js";
export { TRACE_ID, openShop, order, stuckOrder, transfer } from "./orders.js";
export { until } from "./program.js";
export { MARKUP, TOKENS } from "./stage.js";

const directory = process.env.HANDFAST_CONSOLE_DIR;
let browser;
const cleanups = [];

after(async () => {
  await (await browser)?.close();
  for (const cleanup of cleanups.reverse()) await cleanup();
});

/** Runs `cleanup` after the file's last test, in reverse order. */
export const atEnd = (cleanup) => void cleanups.push(cleanup);

/**
 * Returns `it(name, [options], body)`, whose tests share one stage, on which `prepare` has run.
 * `stageOptions` are those of `Stage.start`, but `store` is a function that makes the database.
 * `settings` can be a function too, if they name a database.
 * The options are `role`, `look`, `timezoneId`, `prefix` (through a proxy) and those of `test`.
 * The body gets `{ stage, page, url, open, sees, settled, look, axe, allow }`.
 */
export function suite(prepare, stageOptions) {
  let staged;
  const start = async () => {
    const store = stageOptions?.store?.();
    const given = stageOptions?.settings;
    const settings = typeof given === "function" ? given() : given;
    const stage = new Stage();
    atEnd(() => stage.stop());
    await stage.start({ ...stageOptions, store, settings });
    await prepare?.(stage);
    return stage;
  };
  return (name, ...rest) => {
    const body = rest.pop();
    const { role, look, timezoneId, prefix, ...options } = rest[0] ?? {};
    test(name, { timeout: 150_000, ...options }, async (t) => {
      const [stage, started] = await Promise.all([(staged ??= start()), (browser ??= launch())]);
      let { url } = stage;
      if (directory || prefix !== undefined) {
        const proxy = await startProxy(() => stage.url, { prefix, directory });
        atEnd(proxy.close);
        url = proxy.url;
      }
      const tab = await openTab(started, url, {
        role: stageOptions?.tokens === false ? null : role,
        look,
        timezoneId,
      });
      try {
        await body({ ...tab, stage, t });
        await tab.check();
      } catch (error) {
        const shown = await tab.page
          .locator("main, dialog")
          .last()
          .ariaSnapshot({ timeout: 5000 })
          .catch(String);
        t.diagnostic([tab.page.url(), ...tab.faults(), shown.slice(0, 6000)].join("\n"));
        throw error;
      } finally {
        await tab.close();
      }
    });
  };
}
