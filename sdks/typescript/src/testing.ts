/** `handfast/testing`: starts the real node for a test, or records without one, with any runner. */

import { type ChildProcess, spawn } from "node:child_process";
import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { Backoff } from "./link/backoff.js";
import { Handfast } from "./client.js";
import { type Edition, checkEdition } from "./edition.js";
import { ProblemError } from "./errors.js";
import { RetryLater } from "./handlers/retry-later.js";
import type { AnySaga } from "./sagas/saga.js";
import { Transport } from "./link/transport.js";
import type * as wire from "./wire.js";
import type { Worker, WorkerOptions } from "./workers/worker.js";

export {
  type RecordedDelivery,
  type RecordedStart,
  type Recording,
  recording,
} from "./blocks/recording.js";
export { readOutbox } from "./outbox-table/rows.js";

/** How long a run may take to come from an outbox table. */
const APPEAR_WITHIN_MS = 10_000;
const LOG_LINES_MAX = 200;
const ENDED_STATES = ["committed", "aborted", "mixed"];

/** The settings of a test's node. */
export interface NodeOptions {
  /** The address of each resource, by its name. */
  resources?: Record<string, string>;
  /** Any settings, such as `{ "transaction.timeout_ms": 3000, "resources.shop.outbox": true }`. */
  settings?: Record<string, string | number | boolean>;
  /** More variables, for settings such as `signing_secret_env`. */
  env?: Record<string, string>;
  /** The token of `client`, if the settings ask for one. */
  token?: string;
  /** Has no effect. */
  edition?: Edition;
  /** The option of `client`. */
  literalStrings?: boolean;
  /** Starts it with `--dev`, so that a changed saga replaces its version. */
  dev?: boolean;
  /** The program. Default: `HANDFAST_BINARY`, else `handfast` on the `PATH`. */
  binary?: string;
  /** How long a start may take. Default 30000. */
  startWithinMs?: number;
}

/** A node on a free port of 127.0.0.1, with a data directory of its own. */
export class TestNode implements AsyncDisposable {
  /** The address. It stays the same after a restart. */
  url = "http://127.0.0.1:0";
  /** The last 200 lines of the node's log. */
  readonly log: string[] = [];
  readonly #workers: Worker[] = [];
  #client: Handfast | undefined;
  #child: ChildProcess | undefined;
  #ended: Promise<unknown> = Promise.resolve();

  /** Use {@link startNode}. */
  constructor(
    private readonly directory: string,
    private readonly options: NodeOptions,
  ) {
    process.on("exit", this.#abandon);
  }

  /** A client of this node. */
  get client(): Handfast {
    const { token, literalStrings } = this.options;
    return (this.#client ??= new Handfast(this.url, { token, literalStrings }));
  }

  /** The process id, while the node runs. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Starts a worker in this process. {@link stop} cancels its functions, and ends it. */
  async worker(sagas: AnySaga | readonly AnySaga[], options?: WorkerOptions): Promise<Worker> {
    const worker = this.client.worker(sagas, options);
    this.#workers.push(worker);
    return worker.start();
  }

  /** Skips time, and returns the node's time once the timers that are due have been taken. */
  async advance(ms: number): Promise<Date> {
    const [{ transport }, call] = [this.client, { body: { by_ms: ms }, once: true }];
    const time = await transport.request<wire.ClockTime>("POST", "/v1/clock:advance", call);
    return new Date(time.now_ms);
  }

  /**
   * Returns a run once it has ended, is stuck, or only waits. It skips the pauses between retries,
   * which moves the clock by seconds, or by minutes if an undo or delivery keeps failing.
   *
   * A queued run only waits if its delay is not over, or the run ahead of it has settled without
   * ending; in a saga with a `queue`, all runs that have begun must have. If the node reads an
   * outbox table, this first waits for up to 10 s until the run appears. The undos of the run's
   * unused signals are settled too.
   */
  async settle(gid: string, timeoutMs = 60_000): Promise<wire.Transaction> {
    const readsOutbox = Object.entries(this.options.settings ?? {}).some(
      ([key, value]) => key.endsWith(".outbox") && String(value) === "true",
    );
    if (readsOutbox) await this.#waitUntilKnown(gid, Math.min(timeoutMs, APPEAR_WITHIN_MS));
    const run = await this.#settle(gid, timeoutMs);
    // Not by prefix, because the node shortens a long gid.
    for await (const line of this.client.listRuns({ labels: { for: gid }, state: "open" })) {
      if (line.gid.includes(":unused-")) await this.#settle(line.gid, timeoutMs);
    }
    return run;
  }

  async #waitUntilKnown(gid: string, timeoutMs: number): Promise<void> {
    const backoff = new Backoff(5, 50, timeoutMs);
    do {
      try {
        await this.client.get(gid);
        return;
      } catch (error) {
        if (!(error instanceof ProblemError && error.code === "no_such_transaction")) throw error;
      }
    } while (await backoff.wait());
  }

  async #settle(gid: string, timeoutMs: number): Promise<wire.Transaction> {
    for (const backoff = new Backoff(5, 50, timeoutMs); ;) {
      const run = await this.client.get(gid);
      if (ENDED_STATES.includes(run.state) || run.stuck) return run;
      if (run.queued) {
        if (await this.#staysQueued(run, backoff)) return this.client.get(gid);
      } else if (run.waiting?.length && (await this.#onlyWaits(gid))) {
        return this.client.get(gid);
      }
      const due = run.branches?.flatMap((branch) => branch.next_attempt_at_ms ?? []) ?? [];
      const pauseMs = due.length > 0 ? Math.min(...due) - Number(await this.advance(0)) : 0;
      if (pauseMs > 0) await this.advance(pauseMs);
      if (!(await backoff.wait())) throw new Error(`${gid} is still ${run.state}`);
    }
  }

  /** Kills the node as a crash would. Its data stays. */
  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
    await this.#ended;
  }

  /** Kills the node if it runs, starts it with the same data and address, and awaits readiness. */
  async restart(): Promise<void> {
    await this.kill();
    const timeoutMs = this.options.startWithinMs ?? 30_000;
    const timer = setTimeout(() => void this.kill(), timeoutMs);
    try {
      this.url = await this.#spawn();
      const transport = new Transport(this.url, { timeoutMs, token: this.options.token });
      const { answer, why } = await transport.call("GET", "/readyz");
      if (answer?.status !== 200) throw new Error(`${why}\n${this.log.join("\n")}`);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Ends the node and deletes its data. Await the outcomes first: it finishes nothing more. */
  async stop(): Promise<void> {
    await Promise.allSettled(this.#workers.splice(0).map((one) => one.stop({ graceMs: 0 })));
    await this.kill();
    process.off("exit", this.#abandon);
    await rm(this.directory, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  async #staysQueued(run: wire.Transaction, backoff: Backoff): Promise<boolean> {
    const { gid, saga = "", queued } = run;
    if (!queued) return false;
    if (await this.#isHeldOrDelayed(queued)) return true;
    const { behind, key } = queued;
    if (behind === undefined || behind === gid) return false;
    if (!(await this.#staysOpen(behind, backoff))) return false;
    if (key !== undefined && !(await this.#slotsStayTaken(saga, key, backoff))) return false;
    return (await this.client.get(gid)).queued?.behind === behind;
  }

  async #isHeldOrDelayed({ on_hold, delayed_until_ms: dueMs }: wire.QueuedRun): Promise<boolean> {
    return on_hold || (dueMs !== undefined && dueMs > Number(await this.advance(0)));
  }

  /** The node names only one run with a slot, and shows no key of a run that has begun. */
  async #slotsStayTaken(saga: string, key: string, backoff: Backoff): Promise<boolean> {
    for await (const line of this.client.listRuns({ saga: saga.split("@")[0], state: "open" })) {
      if (line.queued && line.queued.key !== key) continue;
      const { queued } = await this.client.get(line.gid);
      // A queued run that is behind nobody is about to begin.
      const stays = queued
        ? queued.behind !== undefined || (await this.#isHeldOrDelayed(queued))
        : await this.#staysOpen(line.gid, backoff);
      if (!stays) return false;
    }
    return true;
  }

  async #staysOpen(gid: string, backoff: Backoff): Promise<boolean> {
    try {
      return !ENDED_STATES.includes((await this.#settle(gid, backoff.left())).state);
    } catch (error) {
      // The owner of a lease is no transaction.
      if (error instanceof ProblemError && error.status < 500) return true;
      throw error;
    }
  }

  async #onlyWaits(gid: string): Promise<boolean> {
    const [{ transport }, query] = [this.client, { prefix: gid, waiting: true, limit: 500 }];
    const page = await transport.request<wire.TransactionPage>("GET", "/v1/transactions", {
      query,
    });
    return page.transactions.some((run) => run.gid === gid);
  }

  readonly #abandon = (): void => {
    this.#child?.kill("SIGKILL");
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  };

  #spawn(): Promise<string> {
    const { resources = {}, settings = {}, env } = this.options;
    const binary = this.options.binary ?? (process.env.HANDFAST_BINARY || "handfast");
    const args = [
      ...["serve", "--json", "--test-clock", "--listen", this.url.slice("http://".length)],
      ...(this.options.dev ? ["--dev"] : []),
      ...["--data-dir", join(this.directory, "data")],
      ...Object.entries(resources).flatMap(([name, url]) => ["--resource", `${name}=${url}`]),
      ...Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]),
    ];
    // The developer's own settings must not lead a test to real databases.
    const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("HANDFAST_"));
    const child = spawn(binary, args, { env: { ...Object.fromEntries(inherited), ...env } });
    this.#child = child;
    this.#ended = new Promise((resolve) => child.once("close", resolve));
    return new Promise((resolve, reject) => {
      const cure = "install Handfast, or set HANDFAST_BINARY";
      child.on("error", (error) => reject(new Error(`${error.message}: ${cure}`)));
      child.once("close", () => reject(new Error(`the node ended:\n${this.log.join("\n")}`)));
      for (const input of [child.stdout, child.stderr]) {
        createInterface({ input }).on("line", (line) => {
          if (this.log.push(line) > LOG_LINES_MAX) this.log.shift();
          const [, url] = /"listening".*"url":"([^"]+)"/.exec(line) ?? [];
          if (url) resolve(url);
        });
      }
    });
  }
}

/** How {@link failStep} makes a function fail. */
export interface FailOptions {
  /** Refuses with this body. Without it, the function runs and then throws: an unknown result. */
  refuse?: unknown;
  /** Throws `RetryLater` with these milliseconds or this text, instead of running. */
  retryLater?: number | string;
  /** The undo fails, instead of the step. */
  undo?: boolean;
  /** How many calls fail. Default: all. */
  times?: number;
}

/** Makes a function of a saga fail in this process, until the result is disposed of. */
export function failStep(
  { declaration }: AnySaga,
  step: string,
  { refuse, retryLater: after, undo = false, times = Infinity }: FailOptions = {},
): Disposable {
  const served = declaration.functions.get(step);
  const call = undo && !served?.isUndoOfWait ? "undo" : "do";
  if (!served?.[call]) {
    throw new TypeError(`saga ${declaration.label} has no function for the ${call} of \`${step}\``);
  }
  const retryLater = after === undefined ? undefined : new RetryLater(after);
  const fault = (served.faults[call] = { refuse, retryLater, times });
  return { [Symbol.dispose]: () => void (fault.times = 0) };
}

/**
 * Starts a node, and waits until it is ready. Call `stop` at the end, or use `await using`.
 *
 * @throws Error with the node's log if it does not start.
 */
export async function startNode(options: NodeOptions = {}): Promise<TestNode> {
  checkEdition(options.edition, "the test's node");
  const node = new TestNode(await mkdtemp(join(tmpdir(), "handfast-")), options);
  try {
    await node.restart();
    return node;
  } catch (error) {
    await node.stop();
    throw error;
  }
}
