/** A worker: it asks the node for calls until it is stopped, and then lets its functions finish. */

import { once } from "node:events";
import { setImmediate } from "node:timers/promises";

import type { CallSettings } from "../handlers/answers.js";
import { Backoff, TIMER_MS_MAX } from "../link/backoff.js";
import type { CallHook } from "../handlers/call-hook.js";
import type { DescribeError } from "../handlers/describe-error.js";
import { messageOf } from "../errors.js";
import { warnOfUnknownOptions } from "../fields/keywords.js";
import { warn } from "../log.js";
import type { AnySaga } from "../sagas/saga.js";
import { outsideTransaction } from "../session/scope.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";
import { runAttempt } from "./attempt.js";
import { awaitDecidedRuns } from "./decided-runs.js";
import { HealthServer } from "./health.js";
import { LEASES_MAX, PAUSE_MS_MAX, WorkerLink } from "./link.js";
import { BLANK_AFTER_MS, keepRemovingOldRows } from "./old-rows.js";
import { Reporter } from "./reporter.js";
import { RunningFunctions, describeCall } from "./running.js";
import {
  type WorkerSagas,
  checkSagas,
  installBarriers,
  listenForPoolErrors,
  registerWorker,
} from "./startup.js";
import { StopSignals } from "./stop-signals.js";

/** How long cancelled functions have to end, and their results to reach the node. */
const AFTER_CANCEL_MS = 5000;

/** The settings of a worker. */
export interface WorkerOptions {
  /** How many functions run at once, up to 4096. Default 64. */
  readonly concurrency?: number;
  /** How long functions may go on after a stop, before they are cancelled. Default: no limit. */
  readonly graceMs?: number;
  /** `HOST:PORT` at which the worker answers `GET /livez` and `GET /readyz`. Default: none. */
  readonly healthAddress?: string;
  /** Gets each error of a function, with the step's name as `branch`. By default it is printed. */
  readonly onError?: CallSettings["onError"];
  /** Runs around each call of a function, for tracing and error reporting. */
  readonly aroundCall?: CallHook;
  /** Gives the text that the node gets for a function's error, in place of its message. */
  readonly describeError?: DescribeError;
  /**
   * How long after a run's end the barrier keeps its steps' outputs: 3 days by default, and half of
   * the node's `retention_ms` at most. The rows are deleted 14 days later. `Infinity` keeps both.
   */
  readonly removeBarrierRowsAfterMs?: number;
}

function checkGrace(graceMs: number): number {
  if (graceMs >= 0) return graceMs;
  throw new TypeError("`graceMs` must be zero or more");
}

/** Runs the functions of sagas. `Handfast.worker` makes one, and it runs once. */
export class Worker implements AsyncDisposable {
  readonly #transport: Transport;
  readonly #sagas: WorkerSagas;
  readonly #concurrency: number;
  readonly #graceMs: number;
  readonly #removeRowsAfterMs: number;
  readonly #link: WorkerLink;
  readonly #functions: RunningFunctions;
  readonly #reporter: Reporter;
  readonly #health: HealthServer | undefined;
  /** Ends all requests and pauses. */
  readonly #end = new AbortController();
  readonly #timers: NodeJS.Timeout[] = [];
  #hasStarted = false;
  #isWorking = false;
  #ended: Promise<void> = Promise.resolve();
  /** While a request may bring calls, it must not be abandoned. */
  #isTaking = false;
  #isAnnouncingStop = false;

  constructor(transport: Transport, sagas: readonly AnySaga[], options: WorkerOptions) {
    const { concurrency = 64, graceMs = Infinity, healthAddress } = options;
    const { onError, aroundCall, describeError } = options;
    if ("declaration" in options) throw new TypeError("give a worker several sagas as one list");
    warnOfUnknownOptions("worker", options);
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > LEASES_MAX) {
      throw new TypeError("`concurrency` must be a whole number from 1 to 4096");
    }
    [this.#transport, this.#concurrency, this.#graceMs] = [
      transport,
      concurrency,
      checkGrace(graceMs),
    ];
    const afterMs = (this.#removeRowsAfterMs = options.removeBarrierRowsAfterMs ?? BLANK_AFTER_MS);
    if (afterMs !== Infinity && (!Number.isSafeInteger(afterMs) || afterMs < 0)) {
      throw new TypeError("`removeBarrierRowsAfterMs` must be a whole number from 0, or Infinity");
    }
    const { resource, byLabel, stepLimits } = (this.#sagas = checkSagas(sagas));
    const offer = { sagas: [...byLabel.keys()], capacity: concurrency };
    this.#link = new WorkerLink(transport, resource, offer, (stop) => this.#functions.stop(stop));
    this.#reporter = new Reporter(this.#link, this.#end.signal, () => this.#endIfDrained());
    this.#functions = new RunningFunctions(
      this.#link,
      stepLimits,
      (call, state) => runAttempt(byLabel, call, state, onError, { aroundCall, describeError }),
      (call, result) => this.#report(call, result),
    );
    if (healthAddress !== undefined) {
      this.#health = new HealthServer(
        healthAddress,
        () => this.isHealthy(),
        () => this.#isReady(),
      );
    }
  }

  /** The name by which the node shows this worker. */
  get name(): string {
    return this.#link.name;
  }

  /**
   * Settles when a started worker has ended. It rejects if the node refuses the worker for good,
   * which ends the process unless that is handled, as any rejection does.
   */
  get ended(): Promise<void> {
    return this.#ended;
  }

  /** Whether it has started and not ended, and overdue functions do not hold all its places. */
  isHealthy(): boolean {
    const isRunning = this.#hasStarted && !this.#end.signal.aborted;
    return isRunning && this.#functions.overdueCount < this.#concurrency;
  }

  /**
   * Installs the barrier where it is needed, waits for the node, registers the sagas, and returns.
   * The worker then takes calls until {@link stop}. With the client's `startWithoutNode`, it
   * returns if the node is down, and a later refusal rejects {@link ended}.
   *
   * @throws ProblemError if the node refuses the token, the resource or a definition.
   */
  async start(): Promise<this> {
    if (this.#hasStarted) throw new TypeError("a worker runs only once: make another");
    this.#hasStarted = true;
    const waiting = new AbortController();
    const hasLeftStart = once(waiting.signal, "abort");
    const onWait = (): void => {
      if (this.#transport.startsWithoutNode) waiting.abort();
    };
    // A worker that is started inside a block must not work in its transaction.
    const prepared = outsideTransaction(() => this.#prepare(onWait));
    this.#ended = prepared.then(
      () => outsideTransaction(() => this.#work()),
      async (error: unknown) => {
        await this.#close();
        // The caller of `start` gets the error, unless that has returned.
        if (!waiting.signal.aborted) return;
        this.#printEnd(error);
        throw error;
      },
    );
    await Promise.race([prepared, hasLeftStart]);
    return this;
  }

  /** Works until SIGTERM or SIGINT, and then stops. A second signal cancels the functions. */
  async run(): Promise<void> {
    const signals = new StopSignals(() => {
      const isSecond = this.#link.isStopping;
      // A third signal has its usual effect.
      if (isSecond) signals.unlisten();
      this.#beginStop(isSecond ? 0 : this.#graceMs);
    });
    try {
      await this.start();
      await this.#ended;
    } finally {
      signals.unlisten();
      signals.raiseAgainLater();
    }
  }

  /**
   * Takes no more calls, and returns when the running functions have ended and the node has their
   * results. After `graceMs` it cancels them, and waits for 5 s more at most. Before that, it
   * works for up to 10 s on the undos and deliveries of runs that are decided.
   */
  async stop({ graceMs = this.#graceMs }: Pick<WorkerOptions, "graceMs"> = {}): Promise<void> {
    const isStopping = () => this.#link.isStopping || this.#end.signal.aborted;
    if (checkGrace(graceMs) > 0 && this.#isWorking && !isStopping()) {
      await awaitDecidedRuns(this.#transport, [...this.#sagas.byLabel.keys()], graceMs, isStopping);
    }
    this.#beginStop(graceMs);
    await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #isReady(): boolean {
    return this.isHealthy() && this.#isWorking && !this.#link.isStopping && this.#link.isRenewed();
  }

  async #prepare(onWait: () => void): Promise<void> {
    listenForPoolErrors(this.#sagas);
    await this.#health?.listen();
    await installBarriers(this.#sagas);
    await registerWorker(this.#transport, this.#link, this.#sagas, this.#end.signal, onWait).catch(
      (error: unknown) => {
        if (!this.#end.signal.aborted) throw error;
      },
    );
  }

  async #work(): Promise<void> {
    const { signal } = this.#end;
    this.#isWorking = true;
    try {
      if (!signal.aborted) this.#link.startThread();
      void keepRemovingOldRows(this.#transport, this.#sagas, this.#removeRowsAfterMs, signal);
      for (const backoff = new Backoff(20, PAUSE_MS_MAX); !signal.aborted;) {
        if (await this.#takeCalls()) backoff.reset();
        else await backoff.wait(signal);
        // Short functions end meanwhile, so the next request asks for their places too.
        await setImmediate();
      }
    } catch (error) {
      if (signal.aborted) return;
      this.#printEnd(error);
      const drained = once(signal, "abort");
      this.#isTaking = false;
      this.#beginStop(0);
      await drained;
      throw error;
    } finally {
      await this.#close();
    }
  }

  #printEnd(error: unknown): void {
    console.error(`Handfast: the worker ${this.name} ends: ${messageOf(error)}`);
  }

  /** One waiting request, which also renews the leases. Returns whether it had a response. */
  async #takeCalls(): Promise<boolean> {
    const [link, sentAt] = [this.#link, performance.now()];
    const taken = this.#functions.count + this.#reporter.count;
    const take = link.isStopping ? 0 : Math.max(0, this.#concurrency - taken);
    const request = {
      take,
      take_by_step: Object.fromEntries(this.#functions.roomByStep),
      wait_ms: Math.floor(link.leaseMs / 4),
      running: this.#leases(),
    };
    this.#isTaking = take > 0;
    const response = await link.poll(request, this.#end.signal);
    this.#isTaking = false;
    this.#reporter.noteLost(response?.stop ?? []);
    // After a pause of this process, the leases may have ended, and their steps may be undone.
    const isLate =
      !link.claimCalls() || link.isStopping || performance.now() - sentAt >= link.leaseMs;
    for (const call of response?.calls ?? []) {
      const hasBegun = !isLate && this.#functions.begin(call);
      if (!hasBegun) this.#report(call, { lease: call.lease, outcome: "not_started" });
    }
    link.updateThread(this.#leases());
    this.#endIfDrained();
    return response !== undefined;
  }

  #leases(): string[] {
    return [...this.#functions.leases(), ...this.#reporter.leases()].slice(0, LEASES_MAX);
  }

  #report(call: wire.WorkerCall, result: wire.WorkerResult): void {
    this.#reporter.add(result, describeCall(call));
  }

  #beginStop(graceMs: number): void {
    if (this.#end.signal.aborted) return;
    if (graceMs <= TIMER_MS_MAX) this.#timers.push(setTimeout(() => this.#cancel(), graceMs));
    if (!this.#link.isStopping) {
      this.#link.isStopping = true;
      if (this.#isTaking) void this.#announceStop();
    }
    this.#endIfDrained();
  }

  /** Makes the node end the waiting request. */
  async #announceStop(): Promise<void> {
    this.#isAnnouncingStop = true;
    await this.#link.send({ take: 0, wait_ms: 0 }, this.#end.signal).catch(() => undefined);
    this.#isAnnouncingStop = false;
    this.#endIfDrained();
  }

  /** JavaScript cannot end a function, so one that ignores its signal is left behind. */
  #cancel(): void {
    this.#functions.cancelAll();
    const giveUp = () => {
      const left = `${this.#functions.count} running functions, or results that are not reported`;
      warn("HANDFAST_WORKER", `the worker ${this.name} ends with ${left}: the node repeats them`);
      this.#end.abort();
    };
    this.#timers.push(setTimeout(giveUp, AFTER_CANCEL_MS));
  }

  #endIfDrained(): void {
    if (!this.#link.isStopping || this.#isTaking || this.#isAnnouncingStop) return;
    if (this.#functions.count > 0 || !this.#reporter.isIdle) return;
    this.#timers.forEach(clearTimeout);
    this.#end.abort();
  }

  async #close(): Promise<void> {
    this.#end.abort();
    this.#timers.forEach(clearTimeout);
    this.#health?.close();
    await this.#link.endThread();
  }
}
