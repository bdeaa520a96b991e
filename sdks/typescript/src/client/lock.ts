/** Locks: leases that renew themselves, and signal their loss. */

import { hostname } from "node:os";

import { Backoff } from "../link/backoff.js";
import { ProblemError, UnknownError, messageOf } from "../errors.js";
import { waitSignal } from "../workers/step-signal.js";
import { type Call, type Transport, escape } from "../link/transport.js";
import type * as wire from "../wire.js";

/** How long one request waits at most. Some proxies cut requests after a minute or sooner. */
const WAIT_MS_MAX = 25_000;
/** Timers stand still while the machine is suspended, so the clocks are read at least this often. */
const SLEEP_MS_MAX = 1000;

/** The settings of a lock. */
export interface LockOptions {
  /** How long the lock outlasts a holder that has died. Default 30000. */
  ttlMs?: number;
  /** How long to wait while others hold it. Default 30000. */
  waitMs?: number;
  /** Default `exclusive`. */
  mode?: wire.LockMode;
  /** Give all locks of one worker the same owner, so that the node detects deadlocks. */
  owner?: string;
  /** Withholds the lock for this time after a loss, for resources without a fence. */
  delayMs?: number;
  /** Stops the wait. */
  signal?: AbortSignal;
}

/** The lease has ended against its holder's will. Work under it may be partly or wholly done. */
export class LeaseLostError extends Error {
  override name = "LeaseLostError";

  constructor(
    readonly lock: string,
    why: string,
  ) {
    super(`the lock \`${lock}\` is lost: ${why}`);
  }
}

/** A moment by two clocks: one never jumps, the other also runs while the machine is suspended. */
class Moment {
  readonly #steady = performance.now();
  readonly #wall = Date.now();

  elapsedMs(): number {
    return Math.max(performance.now() - this.#steady, Date.now() - this.#wall);
  }
}

/** A time that the node has measured, less what the clocks may differ by. */
function surely(ms: number): number {
  return Math.max(0, ms * 0.99 - 2);
}

function isEnded({ answer }: Call): boolean {
  return ["lease_lost", "no_such_lease"].includes(answer?.problem?.code ?? "");
}

function pathOf(lease: wire.Lease): string {
  return `/v1/leases/${escape(lease.lease)}`;
}

/** A lock that is held. It renews itself until it is released, but keeps no process alive. */
export class Lease implements AsyncDisposable {
  /** The name of the lock. */
  readonly lock: string;
  /** The fencing token: higher than that of every earlier holder. */
  readonly token: number;
  readonly #transport: Transport;
  readonly #path: string;
  readonly #lost = new AbortController();
  #since: Moment;
  #lastsMs: number;
  /** When to renew, counted from `#since`. Infinite while a renewal is on its way. */
  #renewAtMs: number;
  #trouble = "it was not renewed in time";
  #timer: NodeJS.Timeout | undefined;
  #released: Promise<boolean> | undefined;

  /** Use `Handfast.lock`. `sent` is a moment before the request for `granted` was sent. */
  constructor(transport: Transport, granted: wire.Lease, sent: Moment) {
    this.lock = granted.lock;
    this.token = granted.token;
    this.#transport = transport;
    this.#path = pathOf(granted);
    this.#since = sent;
    this.#lastsMs = surely(granted.waited_ms ?? 0) + surely(granted.ttl_ms);
    this.#renewAtMs = this.#lastsMs - (granted.ttl_ms * 2) / 3;
    this.#tick();
  }

  /** Aborts with a {@link LeaseLostError} when the lease is lost. A release does not abort it. */
  get signal(): AbortSignal {
    this.#expire();
    return this.#lost.signal;
  }

  /** Whether the lock is held now. It reads the clock, so it is right even after a pause. */
  get held(): boolean {
    return !this.signal.aborted && !this.#released;
  }

  /**
   * Releases the lock, and returns whether it was held until now. It never throws: if the node
   * cannot be reached, the lock becomes free with its TTL.
   */
  release(): Promise<boolean> {
    clearTimeout(this.#timer);
    // A lost lease is not released, because that would skip its `delayMs`.
    return (this.#released ??= this.held ? this.#letGo() : Promise.resolve(false));
  }

  /**
   * Releases the lock.
   *
   * @throws LeaseLostError if it was lost, unless {@link release} has reported that. If the scope
   * has thrown too, JavaScript puts both errors into a `SuppressedError`.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    const isReported = this.#released !== undefined;
    await this.release();
    if (!isReported) this.#lost.signal.throwIfAborted();
  }

  async #letGo(): Promise<boolean> {
    const call = await this.#transport.call("DELETE", this.#path, { failFast: false });
    if (isEnded(call)) this.#lose(call.answer?.problem?.detail);
    return !isEnded(call);
  }

  #leftMs(): number {
    return this.#lastsMs - this.#since.elapsedMs();
  }

  #lose(why = this.#trouble): void {
    this.#lost.abort(new LeaseLostError(this.lock, why));
  }

  #expire(): void {
    if (!this.#released && this.#leftMs() <= 0) this.#lose();
  }

  #tick(): void {
    clearTimeout(this.#timer);
    if (!this.held) return;
    if (this.#since.elapsedMs() >= this.#renewAtMs) void this.#renew();
    const dueInMs = Math.min(this.#renewAtMs, this.#lastsMs) - this.#since.elapsedMs();
    const sleepMs = Math.min(Math.max(dueInMs, 1), SLEEP_MS_MAX);
    this.#timer = setTimeout(() => this.#tick(), sleepMs).unref();
  }

  async #renew(): Promise<void> {
    this.#renewAtMs = Infinity;
    const sent = new Moment();
    try {
      // Half of the time, so that some is left for further attempts.
      const signal = AbortSignal.timeout(Math.max(1, Math.ceil(this.#leftMs() / 2)));
      const options = { body: {}, timeoutMs: 0, signal };
      const call = await this.#transport.call("POST", `${this.#path}:renew`, options);
      // The holder may know of a loss already, so a late response must not take it back.
      if (!this.held) return;
      if (isEnded(call)) return this.#lose(call.answer?.problem?.detail);
      const { ttl_ms } = this.#transport.result(call, "POST").json as wire.Lease;
      if (!(ttl_ms > 0)) throw new Error("the response has no `ttl_ms`");
      [this.#since, this.#lastsMs, this.#renewAtMs] = [sent, surely(ttl_ms), ttl_ms / 3];
    } catch (error) {
      this.#trouble = `it could not be renewed in time: ${messageOf(error)}`;
      this.#renewAtMs = this.#since.elapsedMs() + Math.max(this.#leftMs() / 8, 20);
    }
    this.#tick();
  }
}

/** Frees the lock that a request without a response may have been granted. */
async function takeBack(transport: Transport, path: string, body: wire.AcquireLock): Promise<void> {
  const once = { timeoutMs: 0 };
  const { answer } = await transport.call("POST", path, { ...once, body: { ...body, wait_ms: 0 } });
  if (answer?.status !== 200) return;
  await transport.call("DELETE", pathOf(answer.json as wire.Lease), once);
}

/** See `Handfast.lock`. */
export async function acquire(
  transport: Transport,
  name: string,
  { ttlMs = 30_000, waitMs = 30_000, mode, owner, delayMs, signal: own }: LockOptions,
): Promise<Lease> {
  const signal = waitSignal(own);
  signal?.throwIfAborted();
  const path = `/v1/locks/${escape(name)}:acquire`;
  const request = crypto.randomUUID();
  owner ??= `${hostname()}:${process.pid}:${request.slice(0, 8)}`;
  const wanted = { request, owner, mode, ttl_ms: ttlMs, delay_ms: delayMs };
  const begun = new Moment();
  let failing: Backoff | undefined;
  let mayBeGranted = false;
  try {
    // The same request keeps its place in the queue, and never gets a second lease.
    for (;;) {
      const sent = new Moment();
      const ownMs = Math.min(Math.max(0, Math.ceil(waitMs - begun.elapsedMs())), WAIT_MS_MAX);
      const options = { body: { ...wanted, wait_ms: ownMs }, ownMs, timeoutMs: 0, signal };
      const failFast: boolean = transport.failsFast && !mayBeGranted;
      const call = await transport.call("POST", path, { ...options, failFast });
      const status = call.answer?.status ?? 503;
      if (call.answer?.problem?.code === "lock_held" && ownMs === WAIT_MS_MAX) {
        [failing, mayBeGranted] = [undefined, false];
        await new Backoff().wait(signal);
        continue;
      }
      mayBeGranted ||= call.mayHaveArrived;
      const givesUp = failFast && transport.isNodeDown && !mayBeGranted;
      if (!givesUp && (status >= 500 || status === 408 || status === 429)) {
        failing ??= new Backoff(20, 1000, transport.timeoutMs);
        if (await failing.wait(signal)) continue;
      }
      const { json } = transport.result({ ...call, mayHaveArrived: mayBeGranted }, "POST");
      const lease = new Lease(transport, json as wire.Lease, sent);
      lease.signal.throwIfAborted();
      return lease;
    }
  } catch (error) {
    const isUnanswered = error instanceof UnknownError || signal?.aborted;
    if (isUnanswered) takeBack(transport, path, wanted).catch(() => undefined);
    throw error;
  }
}

/** Whether the error says that others hold the lock. */
export function isHeld(error: unknown): boolean {
  return error instanceof ProblemError && error.code === "lock_held";
}
