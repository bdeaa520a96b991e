/** What background work does about errors. */

import { Backoff } from "./backoff.js";
import { HandfastError, ProblemError, UnknownError, UnreachableError } from "../errors.js";

/** Whether an error has to do with the node or the way to it, and not with the request. */
export function mayPass(error: unknown): boolean {
  if (!(error instanceof ProblemError)) {
    return error instanceof HandfastError || error instanceof UnknownError;
  }
  const isAway =
    error.status === 429 || (error.status >= 500 && error.code !== "events_unreadable");
  return isAway || error.problem.retryable === true;
}

/** Whether the node is away or busy. Unlike {@link mayPass}, no finding of the SDK counts. */
export function isOutage(error: unknown): error is Error {
  if (error instanceof ProblemError) return error.status >= 500 || error.status === 429;
  return error instanceof UnreachableError || error instanceof UnknownError;
}

/** Whether the node has refused a request with one of these codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof ProblemError && codes.includes(error.code);
}

/** Repeats a call while its error may pass, until `signal` aborts or the backoff's time is over. */
export async function persist<T>(
  call: () => Promise<T>,
  signal?: AbortSignal,
  backoff = new Backoff(50, 1000),
): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!mayPass(error) || !(await backoff.wait(signal))) throw error;
    }
  }
}
