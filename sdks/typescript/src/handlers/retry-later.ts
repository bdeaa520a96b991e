/** The error with which a function asks to be called again later. */

import { msOf } from "../fields/durations.js";

/**
 * Throw it in a step, undo or delivery to be called again later. A step uses no attempt for it, but
 * the wait counts against its `within`. The function's database transaction is rolled back.
 */
export class RetryLater extends Error {
  override readonly name = "RetryLater";
  /** The least wait. The node keeps to it, up to the run's deadline. */
  readonly afterMs: number;

  /**
   * @param after Milliseconds, or a text such as `30s`.
   * @throws TypeError if `after` is negative, or no finite duration.
   */
  constructor(after: number | string, message?: string) {
    const ms = typeof after === "string" ? msOf({ after }, "after") : after;
    if (ms === undefined || !Number.isFinite(ms) || ms < 0) {
      throw new TypeError('`after` is no duration: use milliseconds from 0, or a text like "30s"');
    }
    super(message ?? `call again after ${ms} ms`);
    // A larger number would be written with an exponent, which the node does not read.
    this.afterMs = Math.min(Math.ceil(ms), Number.MAX_SAFE_INTEGER);
  }
}
