// Takes screenshots of routes, to look at while you work on a page.
//
//   node test/look.js --out DIR [--dir BUILD] [--looks light,dark,phone] [--role read|none]
//                     [--node URL | --empty] [--axe] [--click NAME]... ROUTE...
//   node test/look.js --stay      keeps a stage with data and traffic, for --node or a browser

import { join } from "node:path";
import { parseArgs } from "node:util";

import { launch, openTab } from "./support/browser.js";
import { fill } from "./support/fill.js";
import { order, transfer } from "./support/orders.js";
import { startProxy } from "./support/proxy.js";
import { Stage, TOKENS } from "./support/stage.js";

const { values: flags, positionals: routes } = parseArgs({
  allowPositionals: true,
  options: {
    out: { type: "string", default: "." },
    dir: { type: "string" },
    node: { type: "string" },
    looks: { type: "string", default: "light,dark,phone" },
    role: { type: "string", default: "operate" },
    click: { type: "string", multiple: true, default: [] },
    empty: { type: "boolean" },
    axe: { type: "boolean" },
    stay: { type: "boolean" },
  },
});

async function shoot(tab, route) {
  if (route !== routes[0]) await tab.look("light");
  await tab.open(route).catch((error) => console.log(error.message));
  for (const name of flags.click) {
    await tab.page.getByRole("button", { name }).last().click();
    await tab.settled();
  }
  for (const look of flags.looks.split(",")) {
    await tab.look(look);
    const name = route.replace(/\W+/g, "-").replace(/^-|-$/g, "") || "overview";
    const path = join(flags.out, `${name}.${look}.png`);
    await tab.page.screenshot({ path, fullPage: flags.click.length === 0 });
    const findings = [...tab.faults(), ...(flags.axe ? await tab.violations() : [])];
    console.log([path, ...findings].join("\n  ! "));
  }
}

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
const stage = flags.node ? undefined : await new Stage().start();
if (stage && !flags.empty) await fill(stage);
const url = flags.node ?? stage.url;

if (flags.stay) {
  let number = 5000;
  stage.keep(() => transfer(stage, `transfer-${number++}`, Math.ceil(Math.random() * 5400)), 900);
  stage.keep(() => order(stage, number++), 4000);
  console.log(JSON.stringify({ url, tokens: TOKENS }));
} else {
  const proxy = await startProxy(() => url, { directory: flags.dir });
  const browser = await launch();
  const tab = await openTab(browser, proxy.url, {
    role: flags.role === "none" ? null : flags.role,
  });
  for (const route of routes) await shoot(tab, route);
  await browser.close();
  await proxy.close();
  await stage?.stop();
}
