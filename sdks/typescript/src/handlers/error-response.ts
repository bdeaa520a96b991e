/** The responses to errors after which the same request can succeed. */

import { problem } from "./incoming.js";
import { hasCode } from "../link/retry.js";

/** Tells the middleware for keys that the SDK has chosen the status. Frameworks copy responses. */
const MARK = "handfast-error";

const RESPONSES = [
  { status: 409, code: "lock_held", title: "Other work holds a lock" },
  { status: 429, code: "busy", title: "The service is busy" },
];

/**
 * 409 for `lock_held` and 429 for `busy`. Any other error gives `undefined`. Under an idempotency
 * key, the middleware sends 500 `key_unknown` instead, unless its rule lets the handler run again.
 */
export function errorResponse(error: unknown): Response | undefined {
  const known = RESPONSES.find(({ code }) => hasCode(error, code));
  if (!known) return undefined;
  // The node's own text names locks and their holders, which are not for the service's callers.
  const response = problem({
    ...known,
    detail: "The request was not completed.",
    cure: "Send it again after the time in Retry-After.",
    retryable: true,
  });
  response.headers.set(MARK, known.code);
  return response;
}

/** The code of the error, if {@link errorResponse} has made this response. */
export function temporaryErrorOf({ headers }: Response): string | undefined {
  return RESPONSES.find(({ code }) => code === headers.get(MARK))?.code;
}
