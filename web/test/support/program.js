// Runs the real binary: a node or a shard.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";

export const BINARY = process.env.HANDFAST_BINARY || "handfast";

/** Asks until the answer is truthy, and returns it. For states that send no event. */
export async function until(what, ask, withinMs = 30_000) {
  const end = Date.now() + withinMs;
  for (;;) {
    const answer = await ask();
    if (answer) return answer;
    if (Date.now() > end) throw new Error(`waited in vain until ${what}`);
    await pause(50);
  }
}

/** A process on a free port of 127.0.0.1. It keeps its address when it starts again. */
export class Program {
  url = "http://127.0.0.1:0";
  log = [];
  #child;
  #ended;
  #abandon = () => this.#child.kill("SIGKILL");

  constructor(args, env = {}) {
    this.args = args;
    // The developer's own settings must not lead a test to real databases.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("HANDFAST_"));
    this.env = { ...Object.fromEntries(inherited), ...env };
  }

  async start() {
    const args = [...this.args, "--json", "--listen", new URL(this.url).host];
    const child = (this.#child = spawn(BINARY, args, { env: this.env }));
    process.on("exit", this.#abandon);
    this.#ended = new Promise((resolve) => child.once("close", resolve));
    this.url = await new Promise((resolve, reject) => {
      child.on("error", (error) => reject(new Error(`${error.message}: set HANDFAST_BINARY`)));
      child.once("close", () => reject(new Error(`it ended:\n${this.log.join("\n")}`)));
      for (const input of [child.stdout, child.stderr]) {
        createInterface({ input }).on("line", (line) => {
          if (this.log.push(line) > 200) this.log.shift();
          const [, url] = /"listening".*"url":"([^"]+)"/.exec(line) ?? [];
          const [, shard] = /"the shard listens","address":"([^"]+)"/.exec(line) ?? [];
          if (url || shard) resolve(url ?? `http://${shard}`);
        });
      }
    });
    return this;
  }

  async ready() {
    await until(`${this.url} is ready`, async () => (await fetch(`${this.url}/readyz`)).ok);
  }

  /** Ends it as a crash would. Its data stays. */
  async kill() {
    this.#child?.kill("SIGKILL");
    await this.#ended;
    process.off("exit", this.#abandon);
  }
}
