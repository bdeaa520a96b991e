/** The functions that run in a worker, with their timeouts and signals. */

import { CancelledError } from "../errors.js";
import type * as wire from "../wire.js";

interface RunningFunction {
  controller: AbortController;
  /** It keeps its place until it ends, but is no longer renewed. */
  isLost: boolean;
}

/** The running functions, by their leases. */
export class RunningFunctions {
  readonly #byLease = new Map<string, RunningFunction>();

  constructor(
    private readonly run: (
      call: wire.WorkerCall,
      signal: AbortSignal,
    ) => Promise<wire.WorkerResult>,
    private readonly onResult: (call: wire.WorkerCall, result: wire.WorkerResult) => void,
  ) {}

  get count(): number {
    return this.#byLease.size;
  }

  /** The leases to renew. */
  leases(): string[] {
    return [...this.#byLease].filter(([, { isLost }]) => !isLost).map(([lease]) => lease);
  }

  /** The function begins only after the caller has returned to the event loop. */
  begin(call: wire.WorkerCall): void {
    if (this.#byLease.has(call.lease)) return;
    const controller = new AbortController();
    this.#byLease.set(call.lease, { controller, isLost: false });
    const timeOut = () => controller.abort(new CancelledError("timeout"));
    // The worker's requests keep the process alive for as long as that is wanted.
    const timer = setTimeout(timeOut, call.timeout_ms).unref();
    void Promise.resolve()
      .then(() => this.run(call, controller.signal))
      .then((result) => {
        clearTimeout(timer);
        this.#byLease.delete(call.lease);
        this.onResult(call, result);
      });
  }

  stop(notices: readonly wire.WorkerStop[]): void {
    for (const { lease, reason } of notices) {
      const running = this.#byLease.get(lease);
      if (!running) continue;
      running.isLost ||= reason === "lost";
      running.controller.abort(new CancelledError(reason));
    }
  }

  cancelAll(): void {
    for (const { controller } of this.#byLease.values()) {
      controller.abort(new CancelledError("shutdown"));
    }
  }
}
