// Chromium, and a tab that notes everything a page must not do.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";

import { until } from "./program.js";
import { TOKENS } from "./stage.js";

const require = createRequire(import.meta.url);
// `import` would first scan Playwright's megabytes of source for the names that it exports.
const { chromium } = require("playwright-core");

export const LOOKS = {
  light: { colorScheme: "light", viewport: { width: 1280, height: 800 } },
  dark: { colorScheme: "dark", viewport: { width: 1280, height: 800 } },
  phone: { colorScheme: "light", viewport: { width: 390, height: 800 } },
};

// The headless shell has the same engine, and does not build a window for every test.
const BROWSERS = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];

/** Starts the browser in `HANDFAST_CHROMIUM`, or the first of `BROWSERS` on the `PATH`. */
export function launch() {
  const places = (process.env.PATH ?? "").split(delimiter);
  const paths = BROWSERS.flatMap((name) => places.map((place) => join(place, name)));
  const found = paths.find(existsSync);
  const executablePath = process.env.HANDFAST_CHROMIUM || found;
  assert(executablePath, "install chromium, or set HANDFAST_CHROMIUM");
  const quiet = ["background-networking", "component-update", "sync", "quic", "gpu"];
  const args = [
    ...quiet.map((name) => `--disable-${name}`),
    "--no-first-run",
    "--no-proxy-server",
    // No name is looked up, whatever the browser or a page asks for.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ];
  return chromium.launch({ executablePath, args });
}

/** A tab with cookies of its own, logged in with `role` unless that is null. */
export async function openTab(
  browser,
  url,
  { role = "operate", look = "light", timezoneId = "UTC" } = {},
) {
  const context = await browser.newContext({
    ...LOOKS[look],
    locale: "en-GB",
    timezoneId,
    reducedMotion: "reduce",
  });
  context.setDefaultTimeout(20_000);
  if (role) {
    const headers = { "Handfast-Console": "1", Origin: new URL(url).origin };
    const data = { token: TOKENS[role] };
    const answer = await context.request.post(`${url}/v1/login`, { headers, data });
    assert(answer.ok(), `login: ${answer.status()} ${await answer.text()}`);
  }
  const tab = new Tab(await context.newPage(), url);
  await tab.watch();
  return tab;
}

class Tab {
  #faults = [];
  // The first question of a page is whether somebody is logged in.
  #allowed = [/status of 401 .*\/v1\/login$/];
  #asking = new Set();

  constructor(page, url) {
    this.page = page;
    this.url = url;
  }

  async watch() {
    const { page } = this;
    page.on("pageerror", (error) => this.#faults.push(`uncaught: ${error.stack}`));
    page.on("console", (message) => {
      if (message.type() !== "error") return;
      this.#faults.push(`${message.text()} ${message.location().url}`);
    });
    page.on("request", (request) => {
      this.#asking.add(request);
      const url = request.url();
      if (!url.startsWith(`${this.url}/`)) this.#faults.push(`a request elsewhere: ${url}`);
    });
    page.on("requestfinished", (request) => this.#asking.delete(request));
    page.on("requestfailed", (request) => this.#asking.delete(request));
    await page.addInitScript(() => {
      window.addEventListener("securitypolicyviolation", (event) =>
        console.error(`against the policy: ${event.violatedDirective} ${event.blockedURI}`),
      );
    });
  }

  /** Lets errors in the browser's console pass that match, such as `/status of 404/`. */
  allow = (...patterns) => void this.#allowed.push(...patterns);

  /** Takes the faults so far. */
  faults = () => this.#faults.splice(0).filter((one) => !this.#allowed.some((ok) => ok.test(one)));

  /** The page polls until the node has answered the logout, so the node may refuse a last poll. */
  logOut = async () => {
    await this.check();
    this.allow(/status of 401/);
    await this.page.getByRole("button", { name: "Log out" }).click();
  };

  /** Goes to a route, such as `/transactions?state=stuck`, and waits for its data. */
  open = async (route = "/") => {
    await this.page.goto(`${this.url}/#${route.replace(/^#/, "")}`);
    await this.settled();
  };

  /** Waits until nothing is asked or shown as loading, for several frames in a row. */
  settled = async () => {
    const calm = async () => {
      const drawn = await this.page.evaluate(async () => {
        for (let frame = 0; frame < 3; frame++) await new Promise(window.requestAnimationFrame);
        return (
          document.body.innerText !== "" && !document.querySelector(".loading, [aria-busy=true]")
        );
      });
      return drawn && this.#asking.size === 0;
    };
    await until("the page has its data", async () => (await calm()) && calm(), 30_000);
  };

  /** Changes to `light`, `dark` or `phone`. */
  look = async (name) => {
    await this.page.emulateMedia({ colorScheme: LOOKS[name].colorScheme });
    await this.page.setViewportSize(LOOKS[name].viewport);
    await this.settled();
  };

  /** Waits until this text (a part, or a pattern) is visible. */
  sees = (text) => this.page.getByText(text).filter({ visible: true }).first().waitFor();

  /** What axe finds on the page as it is, a line for each rule. */
  violations = async (onlyRules) => {
    if (!(await this.page.evaluate("'axe' in window"))) {
      const source = require.resolve("axe-core/axe.min.js");
      await this.page.evaluate(await readFile(source, "utf8"));
    }
    const found = await this.page.evaluate(async (runOnly) => {
      const options = { runOnly, preload: false, resultTypes: ["violations"] };
      return (await window.axe.run(options)).violations;
    }, onlyRules);
    return found.map(({ id, nodes }) => {
      const [{ html, failureSummary }] = nodes;
      return `${id} (${nodes.length}): ${html.slice(0, 200)} ${failureSummary}`;
    });
  };

  /** Fails if axe finds anything. */
  axe = async () => assert.deepEqual(await this.violations(), []);

  /** Fails if the page did anything that it must not. */
  async check() {
    assert.equal(await this.page.locator("[data-injected]").count(), 0, "text became markup");
    assert.deepEqual(this.faults(), []);
  }

  close() {
    return this.page.context().close();
  }
}
