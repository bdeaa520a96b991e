/** A worker's requests: its name at the node, its time without renewals, and the node's outages. */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";

import { ProblemError } from "../errors.js";
import { warn } from "../log.js";
import { type Call, type Transport, escape } from "../link/transport.js";
import type * as wire from "../wire.js";
import { RenewalThread } from "./renewal-thread.js";

/** The most leases or results in one request. */
export const LEASES_MAX = 4096;
/** The longest pause after a failed request. */
export const PAUSE_MS_MAX = 500;
/** A request that is given up loses the calls in its response, so a slow node gets this long. */
const RESPONSE_MS_LEAST = 10_000;
/** Besides these, a node's refusal would be the same for ever. */
const PASSING_STATUSES = [401, 408, 413, 425, 429];

/** The fields that differ between the requests of one worker. */
type PollRequest = Pick<wire.WorkerPoll, "take" | "take_by_step" | "running" | "results"> & {
  wait_ms: number;
};

/** A clock that all threads share. */
const nowMs = (): bigint => process.hrtime.bigint() / 1_000_000n;

/** The node's response, if the call has one. */
export function responseIn({ answer }: Call): wire.WorkerOrders | undefined {
  const response = answer?.json as wire.WorkerOrders | null | undefined;
  return answer?.status === 200 && response?.lease_ms ? response : undefined;
}

/** The way from one worker to its resource. */
export class WorkerLink {
  /** It is new for each start. */
  readonly name: string;
  /** The length of a lease, as the node has last given it. */
  leaseMs = 10_000;
  isStopping = false;
  readonly #path: string;
  /** When the last renewal that got a response was sent; 0 before the first. */
  readonly #renewedAt = new BigInt64Array(new SharedArrayBuffer(8));
  #thread: RenewalThread | undefined;
  #isDown = false;
  /** The number of the next response with calls. The thread negates it to give those calls back. */
  readonly #nextResponse = new Int32Array(new SharedArrayBuffer(4)).fill(1);

  constructor(
    private readonly transport: Transport,
    resource: string,
    private readonly offer: { sagas: string[]; capacity: number },
    private readonly onStop: (notices: wire.WorkerStop[]) => void,
  ) {
    const host = hostname()
      .replaceAll(/[^\w.-]/g, "-")
      .slice(0, 40);
    this.name = `${host}-${process.pid}-${randomBytes(6).toString("hex")}`;
    this.#path = `/v1/workers/${escape(resource)}:poll`;
  }

  /** Tries each address once. It throws only if `signal` aborts. */
  async send(request: PollRequest, signal: AbortSignal): Promise<Call> {
    const [sentAt, renewedAt] = [nowMs(), Atomics.load(this.#renewedAt, 0)];
    const silent_ms = renewedAt > 0 ? Math.max(0, Number(sentAt - renewedAt)) : 0;
    const body = { ...this.#identity(), ...request, silent_ms };
    const ownMs = request.wait_ms + RESPONSE_MS_LEAST;
    const call = await this.transport.call("POST", this.#path, {
      body,
      ownMs,
      timeoutMs: 0,
      direct: true,
      signal,
    });
    const response = responseIn(call);
    if (!response) return call;
    this.leaseMs = response.lease_ms;
    // First, or a function that ends now would take its lost lease for renewed.
    this.onStop(response.stop ?? []);
    // The thread may have renewed later.
    if (request.running) Atomics.compareExchange(this.#renewedAt, 0, renewedAt, sentAt);
    return call;
  }

  /**
   * The response, or `undefined` if the request should be repeated.
   *
   * @throws ProblemError if the node will never accept this worker.
   */
  async poll(request: PollRequest, signal: AbortSignal): Promise<wire.WorkerOrders | undefined> {
    const call = await this.send(request, signal);
    const [response, problem] = [responseIn(call), call.answer?.problem];
    if (problem && this.#isFinal(problem.status) && !problem.retryable) {
      throw new ProblemError(problem);
    }
    if (!response) this.noteOutage(call.why);
    else if (this.#isDown) {
      this.#isDown = false;
      warn("HANDFAST_WORKER", `the worker ${this.name} reaches the node again`);
    }
    return response;
  }

  /** Whether the last successful renewal was sent less than a lease ago. */
  isRenewed(): boolean {
    return nowMs() - Atomics.load(this.#renewedAt, 0) < this.leaseMs;
  }

  /** Warns once for each outage. */
  noteOutage(why: string): void {
    if (this.#isDown) return;
    this.#isDown = true;
    warn("HANDFAST_WORKER", `the worker ${this.name} cannot reach the node, and waits: ${why}`);
  }

  /** Starts the thread that renews leases while the event loop is blocked. */
  startThread(): void {
    // A thread cannot use the client's own `fetch`, and must not go around it.
    if (this.transport.hasOwnFetch) return;
    const shared = { renewedAt: this.#renewedAt, nextResponse: this.#nextResponse };
    this.#thread = new RenewalThread(shared, this.onStop);
  }

  /** Whether the calls of the response that has just come may begin, or the thread has them. */
  claimCalls(): boolean {
    const following = (Math.abs(Atomics.load(this.#nextResponse, 0)) % 2 ** 30) + 1;
    return Atomics.exchange(this.#nextResponse, 0, following) > 0;
  }

  /** Gives that thread the leases of the moment. */
  updateThread(running: string[]): void {
    const { addresses } = this.transport;
    const urlAt = (_: unknown, at: number) =>
      addresses.base((addresses.current + at) % addresses.count) + this.#path;
    this.#thread?.update({
      urls: Array.from({ length: addresses.count }, urlAt),
      headers: { "content-type": "application/json", ...this.transport.authorization() },
      body: { ...this.#identity(), take: 0, wait_ms: 0 },
      running,
      leaseMs: this.leaseMs,
      unreadResponse: Atomics.load(this.#nextResponse, 0),
    });
  }

  readThreadNotices(): void {
    this.#thread?.readNotices();
  }

  async endThread(): Promise<void> {
    await this.#thread?.end();
  }

  #identity(): object {
    return { worker: this.name, ...this.offer, stopping: this.isStopping };
  }

  /** A token that has worked may be about to be replaced. One that never has is wrong. */
  #isFinal(status: number): boolean {
    if (status === 401) return Atomics.load(this.#renewedAt, 0) === 0n;
    return status >= 400 && status < 500 && !PASSING_STATUSES.includes(status);
  }
}
