/**
 * The run whose step is running. It becomes the parent of the sagas that the step starts, and a bulk
 * restart leaves those to it. It follows `await`.
 */

import { AsyncLocalStorage } from "node:async_hooks";

const storage = new AsyncLocalStorage<string | undefined>();

/** Runs `work` as a step of the run `gid`, or as no step. */
export function asParent<T>(gid: string | undefined, work: () => T): T {
  return storage.run(gid, work);
}

/** The gid of the run whose step the running code belongs to. */
export function currentParent(): string | undefined {
  return storage.getStore();
}

/** The header that names the parent in a start. */
export function parentHeader(): Record<string, string> {
  const gid = currentParent();
  return gid === undefined ? {} : { "handfast-parent": gid };
}
