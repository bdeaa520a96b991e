/**
 * Renews a worker's leases while its event loop is blocked, by a computation or at a breakpoint.
 * It also gives back the calls that arrive meanwhile, so that they are not lost without having
 * begun. Otherwise the thread only listens.
 */

import { MessageChannel, Worker as Thread, receiveMessageOnPort } from "node:worker_threads";

import { messageOf } from "../errors.js";
import { FETCH_DISPATCHER } from "../link/responses.js";
import { warn } from "../log.js";
import type * as wire from "../wire.js";

/** The request that the thread repeats until it gets the next one. */
export interface Renewal {
  urls: string[];
  headers: Record<string, string>;
  body: object;
  running: string[];
  leaseMs: number;
  /** The number of the next response with calls. */
  unreadResponse: number;
}

/** The memory that a worker shares with its thread. */
interface Shared {
  /** When the last successful renewal was sent. */
  renewedAt: BigInt64Array;
  nextResponse: Int32Array;
}

/** As text, because a bundler would lose a file, and a test's coverage would rewrite a function. */
const SOURCE = `
const { parentPort, workerData: { renewedAt, nextResponse, notices } } = require("node:worker_threads");
const now = () => process.hrtime.bigint() / 1_000_000n;
let latest, timer;
// As \`withoutHttp2\`: a renewal that has timed out must not be repeated on the same connection.
const dispatcher = {
  dispatch: (request, handler) =>
    globalThis[Symbol.for("${FETCH_DISPATCHER}")].dispatch({ ...request, allowH2: false }, handler),
};

parentPort.on("message", (renewal) => {
  latest = renewal;
  clearTimeout(timer);
  // The worker's own request waits for a quarter of a lease at most.
  timer = setTimeout(renew, renewal.leaseMs / 3, renewal);
});

async function renew(renewal) {
  const { urls, headers, running, leaseMs, unreadResponse } = renewal;
  const sentAt = now();
  const silent_ms = Number(sentAt - Atomics.load(renewedAt, 0));
  const signal = AbortSignal.timeout(Math.max(leaseMs / 4, 1000));
  const send = async (fields) => {
    const body = JSON.stringify({ ...renewal.body, silent_ms, ...fields });
    const request = { method: "POST", headers, body, signal, dispatcher, redirect: "manual" };
    return (await fetch(urls[0], request)).json();
  };
  let pauseMs = leaseMs / 4;
  try {
    const orders = await send({ running, wants_other_leases: true });
    const { lease_ms, stop = [], other_leases = [] } = orders;
    if (!lease_ms) throw new Error("refused");
    if (stop.length > 0) notices.postMessage(stop);
    Atomics.store(renewedAt, 0, sentAt);
    const lost = stop.filter(({ reason }) => reason === "lost").map(({ lease }) => lease);
    renewal.running = running.filter((lease) => !lost.includes(lease));
    if (other_leases.length > 0 && claimCalls(unreadResponse)) {
      await send({ results: other_leases.map((lease) => ({ lease, outcome: "not_started" })) });
    }
  } catch {
    urls.push(urls.shift());
    pauseMs = Math.min(pauseMs, 500 / urls.length);
  }
  if (renewal === latest) timer = setTimeout(renew, pauseMs, renewal);
}

// Whether the worker has not read this response yet, and now will begin none of its calls.
function claimCalls(response) {
  return Math.abs(Atomics.compareExchange(nextResponse, 0, response, -response)) === response;
}
`;

/** The thread of one worker. */
export class RenewalThread {
  #thread: Thread | undefined;
  /** Unlike the thread's own channel, it can be read without a turn of the event loop. */
  readonly #notices = new MessageChannel();

  constructor(
    memory: Shared,
    private readonly onStop: (notices: wire.WorkerStop[]) => void,
  ) {
    const onError = (error: unknown) => {
      const what = "leases will not be renewed while a function blocks the event loop";
      warn("HANDFAST_WORKER", `${what}, because their thread has failed: ${messageOf(error)}`);
    };
    // Without the application's loaders and instrumentation.
    const env = { ...process.env, NODE_OPTIONS: "" };
    const { port1, port2 } = this.#notices;
    port1.on("message", onStop).unref();
    const shared = { workerData: { ...memory, notices: port2 }, transferList: [port2] };
    try {
      this.#thread = new Thread(SOURCE, { eval: true, execArgv: [], env, ...shared });
      this.#thread.on("error", onError).unref();
    } catch (error) {
      onError(error);
    }
  }

  /** Shows that the event loop runs, and tells what to renew if it stops. */
  update(renewal: Renewal): void {
    this.#thread?.postMessage(renewal);
  }

  /** Passes on the notices that have come while the event loop was blocked. */
  readNotices(): void {
    for (;;) {
      const received = receiveMessageOnPort(this.#notices.port1);
      if (!received) return;
      this.onStop(received.message as wire.WorkerStop[]);
    }
  }

  async end(): Promise<void> {
    this.#notices.port1.close();
    await this.#thread?.terminate();
  }
}
