/** The application's hook around each call of a function, for tracing and error reporting. */

import type { CallKind } from "../call.js";
import { UsageError, messageOf } from "../errors.js";
import { warn } from "../log.js";
import type { Trace } from "../link/transport.js";

/** A call of a function, with the trace of its run. */
export interface CallInfo extends Readonly<Trace> {
  readonly gid: string;
  /** The saga's name. A plain handler has none. */
  readonly saga?: string;
  /** The step's name. For a plain handler, it is the id of the branch. */
  readonly step: string;
  readonly verb: CallKind;
  /** From 1, if it is known. */
  readonly attempt?: number;
}

/** Calls and awaits `next` once, which throws what the function throws. It cannot change that. */
export type CallHook = (call: CallInfo, next: () => Promise<void>) => unknown;

/** Gives the result of `work`, whatever the hook returns or throws after it has called `next`. */
export function withHook<T>(
  hook: CallHook | undefined,
  call: CallInfo,
  work: () => Promise<T>,
): Promise<T> {
  return hook ? runHook(hook, call, work) : work();
}

async function runHook<T>(hook: CallHook, call: CallInfo, work: () => Promise<T>): Promise<T> {
  let running: Promise<T> | undefined;
  let hasReturned = false;
  const runOnce = async (): Promise<void> => {
    if (running || hasReturned) {
      throw new UsageError(
        "`aroundCall` must call `next` once, before it returns: the node retries",
      );
    }
    running = work();
    await running;
  };
  const next = (): Promise<void> => {
    const result = runOnce();
    // A hook that does not await it must not end the process.
    result.catch(() => undefined);
    return result;
  };
  let failure: ErrorOptions | undefined;
  try {
    await hook(call, next);
  } catch (cause) {
    failure = { cause };
  }
  hasReturned = true;
  if (!running)
    throw new UsageError("`aroundCall` has not called `next`: call and await it", failure);
  const value = await running;
  if (failure) {
    const what = `\`aroundCall\` has failed after \`${call.step}\` in ${call.gid} had succeeded`;
    warn("HANDFAST_HOOK", `${what}: ${messageOf(failure.cause)}`);
  }
  return value;
}
