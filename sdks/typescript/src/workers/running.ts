/** The functions that run in a worker, with their timeouts and signals. */

import { CancelledError } from "../errors.js";
import { warn } from "../log.js";
import type * as wire from "../wire.js";
import type { AttemptState } from "./attempt.js";
import { exceptionOf } from "./exception.js";
import type { WorkerLink } from "./link.js";

interface RunningFunction extends AttemptState {
  readonly call: wire.WorkerCall;
  readonly controller: AbortController;
  timer?: NodeJS.Timeout;
  /** It keeps its place until it ends, but is no longer renewed. */
  isLost: boolean;
  isOverdue: boolean;
}

/** Names a call in a warning. */
export function describeCall({ verb, step, gid }: wire.WorkerCall): string {
  return `the ${verb} of \`${step}\` in ${gid}`;
}

/** The running functions, by their leases. */
export class RunningFunctions {
  readonly #byLease = new Map<string, RunningFunction>();
  /** How many more calls of `do` may begin, for each step with a `concurrency`. */
  readonly #roomByStep: Map<string, number>;

  constructor(
    private readonly link: WorkerLink,
    stepLimits: ReadonlyMap<string, number>,
    private readonly run: (
      call: wire.WorkerCall,
      state: AttemptState,
    ) => Promise<wire.WorkerResult>,
    private readonly onResult: (call: wire.WorkerCall, result: wire.WorkerResult) => void,
  ) {
    this.#roomByStep = new Map(stepLimits);
  }

  get count(): number {
    return this.#byLease.size;
  }

  /** How many functions still run after their timeout. */
  get overdueCount(): number {
    return [...this.#byLease.values()].filter(({ isOverdue }) => isOverdue).length;
  }

  get roomByStep(): ReadonlyMap<string, number> {
    return this.#roomByStep;
  }

  /** The leases to renew. */
  leases(): string[] {
    return [...this.#byLease].filter(([, { isLost }]) => !isLost).map(([lease]) => lease);
  }

  /**
   * The function begins only after the caller has returned to the event loop. Returns false if its
   * step has no room.
   */
  begin(call: wire.WorkerCall): boolean {
    if (this.#byLease.has(call.lease)) return true;
    if (!this.#changeRoom(call, -1)) return false;
    const controller = new AbortController();
    const running: RunningFunction = {
      call,
      controller,
      signal: controller.signal,
      mayHaveEffect: false,
      isLost: false,
      isOverdue: false,
    };
    this.#byLease.set(call.lease, running);
    // The worker's requests keep the process alive for as long as that is wanted.
    running.timer = setTimeout(() => this.#timeOut(running), call.timeout_ms).unref();
    void Promise.resolve()
      .then(() => this.run(call, running))
      .then((result) => this.#end(running, result));
    return true;
  }

  stop(notices: readonly wire.WorkerStop[]): void {
    for (const { lease, reason } of notices) {
      const running = this.#byLease.get(lease);
      if (!running) continue;
      if (reason === "lost" && !running.isLost) {
        running.isLost = true;
        this.#warnOfLoss(running, "has lost");
      }
      running.controller.abort(new CancelledError(reason));
    }
  }

  cancelAll(): void {
    for (const { controller } of this.#byLease.values()) {
      controller.abort(new CancelledError("shutdown"));
    }
  }

  /** Returns false, and changes nothing, if the step would exceed its limit. */
  #changeRoom({ saga, version, step, verb }: wire.WorkerCall, by: 1 | -1): boolean {
    const key = `${saga}@${version}/${step}`;
    const room = verb === "do" ? this.#roomByStep.get(key) : undefined;
    if (room === undefined) return true;
    if (room + by < 0) return false;
    this.#roomByStep.set(key, room + by);
    return true;
  }

  #timeOut(running: RunningFunction): void {
    const { leaseMs } = this.link;
    const what = `${describeCall(running.call)} is overdue, and keeps its place in the worker`;
    const why = `it still runs \`lease_ms\` (${leaseMs}) after its timeout`;
    const message = `${what}: ${why}. Pass its \`signal\` to the calls that it awaits`;
    running.timer = setTimeout(() => warn("HANDFAST_WORKER", message), leaseMs).unref();
    running.isOverdue = true;
    running.controller.abort(new CancelledError("timeout"));
  }

  #end(running: RunningFunction, result: wire.WorkerResult): void {
    // In this order, because the thread posts its losses before it advances the time.
    const isRenewed = this.link.isRenewed();
    this.link.readThreadNotices();
    if (!isRenewed && !running.isLost) this.#warnOfLoss(running, "may have lost");
    const isLate = running.mayHaveEffect && (running.isLost || !isRenewed);
    clearTimeout(running.timer);
    this.#byLease.delete(running.call.lease);
    this.#changeRoom(running.call, 1);
    const { reason } = running.signal as { reason?: CancelledError };
    if (result.outcome === "failed" && reason?.reason === "shutdown") result.given_back = true;
    this.onResult(running.call, isLate ? lateResult(running, result) : result);
  }

  #warnOfLoss({ call }: RunningFunction, verb: string): void {
    const why = `the node got no renewal within \`lease_ms\` (${this.link.leaseMs})`;
    const cure = "Raise that setting if pauses of this process or its network are normal";
    warn("HANDFAST_WORKER", `${describeCall(call)} ${verb} its lease: ${why}. ${cure}`);
  }
}

/** Tells the node that the effect may have come after the step's undo. */
function lateResult(
  { isLost, signal }: RunningFunction,
  result: wire.WorkerResult,
): wire.WorkerResult {
  if (result.outcome !== "refused" || !isLost) return { ...result, needs_undo: true };
  // A punctual refusal has `needs_undo` too, so the node could not tell that this one is late.
  const exception = exceptionOf(new CancelledError("lost"), signal);
  return { lease: result.lease, outcome: "failed", exception, needs_undo: true };
}
