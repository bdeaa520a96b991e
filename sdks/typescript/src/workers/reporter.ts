/** Sends a worker's results, in batches and one request at a time, until the node has settled each. */

import { setImmediate } from "node:timers/promises";

import { Backoff, sleep } from "../link/backoff.js";
import { warn } from "../log.js";
import type * as wire from "../wire.js";
import { OMITTED_BODY } from "./attempt.js";
import { LEASES_MAX, PAUSE_MS_MAX, type WorkerLink, responseIn } from "./link.js";

const BATCH_BYTES_MAX = 512 << 10;
const SEND_AGAIN_AFTER_MS = 100;
/** While all results wait for that time, a new one waits this long at most. */
const LOOK_EVERY_MS = 10;

interface Report {
  result: wire.WorkerResult;
  /** Names the call in a warning. */
  subject: string;
  bytes: number;
  /** It is not sent before this time. */
  dueAt: number;
  isLost?: boolean;
  /** `alone` after its batch was refused, and `shortened` after it was refused by itself. */
  form: "batched" | "alone" | "shortened";
}

/** The results that the node has not settled. */
export class Reporter {
  #queue: Report[] = [];
  /** The results in the request that is under way. */
  #sent: Report[] = [];
  #isSending = false;

  /**
   * @param signal Gives up all results.
   * @param onIdle Called whenever the last result is settled.
   */
  constructor(
    private readonly link: WorkerLink,
    private readonly signal: AbortSignal,
    private readonly onIdle: () => void,
  ) {}

  get isIdle(): boolean {
    return !this.#isSending;
  }

  /** How many results wait for their request. They keep their places in the worker. */
  get count(): number {
    return this.#queue.length;
  }

  /** A lease is renewed until its result is settled, because a report may take longer than it. */
  leases(): string[] {
    const unsettled = [...this.#queue, ...this.#sent];
    return unsettled.filter(({ isLost }) => !isLost).map(({ result }) => result.lease);
  }

  /** Stops renewing these leases, or the node would answer each waiting request at once. */
  noteLost(notices: readonly wire.WorkerStop[]): void {
    const lost = new Set(
      notices.filter(({ reason }) => reason === "lost").map(({ lease }) => lease),
    );
    for (const report of [...this.#queue, ...this.#sent]) {
      report.isLost ||= lost.has(report.result.lease);
    }
  }

  add(result: wire.WorkerResult, subject: string): void {
    const bytes = Buffer.byteLength(JSON.stringify(result)) + 1;
    this.#queue.push({ result, subject, bytes, dueAt: 0, form: "batched" });
    if (this.#isSending) return;
    this.#isSending = true;
    // Only the signal makes it throw.
    this.#sendAll().catch(() => undefined);
  }

  async #sendAll(): Promise<void> {
    const backoff = new Backoff(10, PAUSE_MS_MAX);
    // Functions that end together share a request.
    await setImmediate();
    while (this.#queue.length > 0) {
      const batch = this.#takeBatch();
      if (batch.length === 0) {
        await sleep(LOOK_EVERY_MS, this.signal);
        continue;
      }
      const results = batch.map(({ result }) => result);
      this.#sent = batch;
      const call = await this.link.send({ take: 0, wait_ms: 0, results }, this.signal);
      this.#sent = [];
      if ([400, 413, 422].includes(call.answer?.status ?? 0)) {
        this.#afterRefusal(batch, call.why);
        continue;
      }
      const response = responseIn(call);
      if (response) {
        const again = new Set(response.send_again);
        const dueAt = performance.now() + SEND_AGAIN_AFTER_MS;
        const unsettled = batch.filter(({ result }) => again.has(result.lease));
        this.#queue.push(...unsettled.map((report) => ({ ...report, dueAt })));
        backoff.reset();
      } else {
        this.#queue.push(...batch);
        await backoff.wait(this.signal);
      }
    }
    this.#isSending = false;
    this.onIdle();
  }

  #takeBatch(): Report[] {
    let bytes = 0;
    const now = performance.now();
    const due = this.#queue.filter(({ dueAt }) => dueAt <= now);
    const end = due.findIndex(
      (report, at) =>
        (bytes += report.bytes) > BATCH_BYTES_MAX || report.form !== "batched" || at === LEASES_MAX,
    );
    const batch = new Set(end < 0 ? due : due.slice(0, Math.max(end, 1)));
    this.#queue = this.#queue.filter((report) => !batch.has(report));
    return [...batch];
  }

  /** Finds the result that is at fault. The node still learns its outcome, without the content. */
  #afterRefusal(batch: Report[], why: string): void {
    for (const report of batch) {
      const refused = `the result of ${report.subject} was refused (${why})`;
      if (batch.length > 1) {
        this.#queue.push({ ...report, form: "alone" });
      } else if (report.form === "shortened") {
        warn("HANDFAST_WORKER", `${refused}, so the node will take it for unknown`);
      } else {
        warn("HANDFAST_WORKER", `${refused}, so it is sent without its content`);
        this.#queue.push({ ...report, result: shortened(report.result), form: "shortened" });
      }
    }
  }
}

function shortened(result: wire.WorkerResult): wire.WorkerResult {
  if (!result.exception) return { ...result, body: result.body && OMITTED_BODY };
  return { ...result, exception: { type: "Error", message: "see the worker's log", stack: "" } };
}
