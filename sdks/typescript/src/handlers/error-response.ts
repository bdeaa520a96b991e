/** The responses to errors after which the same request can succeed. */

import { problem } from "./incoming.js";
import { hasCode } from "../link/retry.js";

/**
 * 409 for `lock_held` and 429 for `busy`, which idempotency keys do not store, so a retry runs the
 * whole request again. Any other error gives `undefined`.
 */
export function errorResponse(error: unknown): Response | undefined {
  // The node's own text names locks and their holders, which are not for the service's callers.
  const common = {
    detail: "The request was not completed.",
    cure: "Send it again after the time in Retry-After.",
    retryable: true,
  };
  if (hasCode(error, "lock_held")) {
    return problem({ status: 409, code: "lock_held", title: "Other work holds a lock", ...common });
  }
  if (!hasCode(error, "busy")) return undefined;
  return problem({ status: 429, code: "busy", title: "The service is busy", ...common });
}
