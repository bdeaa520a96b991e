/** Runs a handler for the events of a group. */

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";

import { sleep } from "../link/backoff.js";
import { hasCode, persist } from "../link/retry.js";
import type { CallOptions, Transport } from "../link/transport.js";
import { printFailure, reasonOf } from "../log.js";
import type * as wire from "../wire.js";
import { type EventFilter, upcastText } from "./events.js";
import { handled } from "./losses.js";

/** How long one request waits for events. Some proxies cut requests after a minute or sooner. */
const WAIT_MS = 20_000;
const LOST = "events_lease_lost";

/** Handles an event. `signal` aborts if the lease is lost: another worker may get the event. */
export type EventHandler = (
  event: wire.StoredEvent,
  context: { key: string; tries: number; signal: AbortSignal },
) => unknown;

/** The settings of a worker. */
export interface WorkOptions extends Pick<EventFilter, "upcast"> {
  /** For people. Default: the host and the process id. */
  readonly name?: string;
  /** Most events that it takes at once: 1 to 1000, default 100. */
  readonly batch?: number;
  /** Most events that it handles at the same time, each with another key. Default 16. */
  readonly parallel?: number;
  /** How soon others get its events if it is gone. Default 30 s; handlers may take longer. */
  readonly leaseMs?: number;
  /** Ends the worker. */
  readonly signal?: AbortSignal;
  /** Gets each error of the handler. By default it is printed. */
  readonly onError?: (error: unknown, event: wire.StoredEvent) => unknown;
}

/** A handler of the SDK throws this to give its event back, without using up an attempt. */
export class EventNotBegun extends Error {}

/** The lease of some events. It is renewed until it is ended or lost. */
class Lease {
  readonly #over = new AbortController();
  readonly signal = this.#over.signal;
  #until = 0;
  #timer: NodeJS.Timeout | undefined;

  /** The node counts from its response to a request that was sent at `sent`. */
  extend(sent: number, lastsMs: number): void {
    this.#until = sent + lastsMs * 0.99 - 2;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.end(), this.#until - performance.now());
  }

  /** After a pause of the process, the timer may not have fired yet. */
  isHeld(): boolean {
    if (performance.now() >= this.#until) this.end();
    return !this.signal.aborted;
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#over.abort(new Error("the lease of the event has ended"));
  }
}

/** One run of a worker. */
export class Worker {
  readonly #ending = new AbortController();
  readonly #waiting: (() => void)[] = [];
  #places: number;
  #failure: { error: unknown } | undefined;

  constructor(
    private readonly transport: Transport,
    private readonly group: string,
    private readonly path: string,
    private readonly handler: EventHandler,
    private readonly options: WorkOptions,
  ) {
    this.#places = options.parallel ?? 16;
    if (!(this.#places >= 1)) throw new RangeError("`parallel` must be 1 or more");
  }

  async run(): Promise<void> {
    const [{ signal }, leases] = [this.#ending, new Set<Promise<void>>()];
    const end = (): void => this.#ending.abort();
    if (this.options.signal?.aborted) return;
    this.options.signal?.addEventListener("abort", end);
    let request: string | undefined;
    try {
      for (;;) {
        // Events that wait for a place come first.
        await this.#withPlace(() => Promise.resolve());
        signal.throwIfAborted();
        // The same request gets the events whose response was lost.
        const [name, time] = [(request = randomUUID()), { sent: 0 }];
        const taken = await persist(() => {
          time.sent = performance.now();
          return this.#take(name, { ownMs: WAIT_MS, signal });
        }, signal);
        request = undefined;
        const work: Promise<void> = this.#handle(taken, time.sent).then(
          () => void leases.delete(work),
        );
        leases.add(work);
      }
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    }
    this.options.signal?.removeEventListener("abort", end);
    // If this fails, others get the events when the lease is over.
    const last = request ? this.#take(request, { timeoutMs: 0 }).catch(() => undefined) : undefined;
    await Promise.all([...leases, last?.then((taken) => this.#release(taken?.lease))]);
    if (this.#failure) throw this.#failure.error;
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#ending.abort();
  }

  async #withPlace<T>(work: () => Promise<T>): Promise<T> {
    if (this.#places >= 1) this.#places -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await work();
    } finally {
      const next = this.#waiting.shift();
      if (next) next();
      else this.#places += 1;
    }
  }

  #tell<T>(verb: string, body: object, options: CallOptions = {}): Promise<T> {
    const call = { ...options, body, failFast: false };
    return this.transport.request("POST", `${this.path}:${verb}`, call);
  }

  #take(request: string, options: CallOptions): Promise<wire.TakenEvents> {
    const { name = `${hostname()}:${process.pid}`, batch = 100, leaseMs = 30_000 } = this.options;
    const take = { worker: name, limit: batch, lease_ms: leaseMs, wait_ms: options.ownMs, request };
    return this.#tell("take", { ...take, upcast: upcastText(this.options.upcast) }, options);
  }

  async #release(lease: string | undefined): Promise<void> {
    if (lease)
      await this.#tell("done", { lease, positions: [], release: true }).catch(() => undefined);
  }

  /** Handles the events of a lease. It never rejects. */
  async #handle(taken: wire.TakenEvents, sent: number): Promise<void> {
    const { lease: id, lease_ms: lastsMs = 0 } = taken;
    if (!id) return;
    const lease = new Lease();
    const stop = (error: unknown): void => {
      if (!lease.signal.aborted && !hasCode(error, LOST)) this.#fail(error);
      lease.end();
    };
    // After a long wait, nobody knows when the lease began. A renewal tells.
    const isFresh = performance.now() < sent + lastsMs / 3;
    lease.extend(isFresh ? sent : performance.now(), lastsMs);
    const next = isFresh ? sent + lastsMs / 3 : await this.#renew(id, lease).catch(stop);
    if (next === undefined) return;
    this.#keep(id, lease, next).catch(stop);
    const reports = new Reports((verb, body) => {
      const tell = (): Promise<unknown> =>
        this.#tell(verb, { lease: id, ...body }, { signal: lease.signal });
      return persist(tell, lease.signal).then(() => undefined, stop);
    });
    const keys = new Map<string, wire.TakenEvent[]>();
    for (const one of taken.events) {
      if (!keys.get(one.key)?.push(one)) keys.set(one.key, [one]);
    }
    const ends = await Promise.all(
      [...keys.values()].map((all) => this.#handleKey(all, lease, reports)),
    );
    await reports.sent;
    if (ends.includes("left")) await this.#release(id);
    lease.end();
  }

  async #handleKey(
    all: wire.TakenEvent[],
    lease: Lease,
    reports: Reports,
  ): Promise<"left" | "ended"> {
    for (const { event, key, tries = 0 } of all) {
      const end = await this.#withPlace(async () => {
        if (this.#ending.signal.aborted || !lease.isHeld()) return "left";
        try {
          await handled(this.handler(event, { key, tries, signal: lease.signal }));
          return reports.done(event.position);
        } catch (error) {
          if (error instanceof EventNotBegun) return "left";
          this.#tellOnError(error, event);
          // The node hands out the later events of the key after this one.
          reports.failed(event.position, reasonOf(error));
          return "ended";
        }
      });
      if (end) return end;
    }
    return "ended";
  }

  /** A mistake in `onError` must not end the worker. */
  #tellOnError(error: unknown, event: wire.StoredEvent): void {
    const subject = `the event at position ${event.position} of the group ${this.group}`;
    const print = (): void => printFailure(subject, error);
    const { onError = print } = this.options;
    (async () => await onError(error, event))().catch(print);
  }

  async #keep(id: string, lease: Lease, first: number): Promise<never> {
    for (let next = first; ; next = await this.#renew(id, lease)) {
      await sleep(Math.max(next - performance.now(), 0), lease.signal);
    }
  }

  /** Returns when the next renewal is due. */
  #renew(id: string, lease: Lease): Promise<number> {
    const options = { timeoutMs: 0, signal: lease.signal };
    return persist(async () => {
      const sent = performance.now();
      const renewed = await this.#tell<wire.RenewedEvents>("renew", { lease: id }, options);
      lease.signal.throwIfAborted();
      lease.extend(sent, renewed.lease_ms);
      return sent + renewed.lease_ms / 3;
    }, lease.signal);
  }
}

/** Reports on events in order. Those that are done during one request share the next. */
class Reports {
  sent = Promise.resolve();
  #open: number[] | undefined;

  constructor(private readonly tell: (verb: string, body: object) => Promise<void>) {}

  done(position: number): undefined {
    if (this.#open?.push(position)) return;
    const positions = (this.#open = [position]);
    this.sent = this.sent.then(() => {
      this.#open = undefined;
      return this.tell("done", { positions });
    });
  }

  failed(position: number, reason: string): void {
    this.sent = this.sent.then(() => this.tell("failed", { position, reason }));
  }
}
