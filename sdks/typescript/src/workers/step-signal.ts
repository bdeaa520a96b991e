/** The signal of the worker's function that the running code belongs to. It follows `await`. */

import { AsyncLocalStorage } from "node:async_hooks";
import { setMaxListeners } from "node:events";

const storage = new AsyncLocalStorage<AbortSignal>();

/** Runs `work`, in which the SDK's waits end when `signal` aborts. */
export function withStepSignal<T>(signal: AbortSignal, work: () => T): T {
  // Each concurrent request of the function listens.
  setMaxListeners(Infinity, signal);
  return storage.run(signal, work);
}

/**
 * The signal that ends a wait which begins now, together with the caller's `own`. A function that
 * is cancelled already adds none, so that its clean-up can call the node.
 */
export function waitSignal(own?: AbortSignal): AbortSignal | undefined {
  const step = storage.getStore();
  if (!step || step.aborted || step === own) return own;
  return own ? AbortSignal.any([own, step]) : step;
}
