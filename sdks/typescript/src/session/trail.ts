/**
 * Tells the task that has opened a savepoint from the tasks beside it. AsyncLocalStorage cannot,
 * because they share the block's scope, and a SAVEPOINT statement encloses no function.
 *
 * The *trail* of running code is the open savepoints whose statement it has waited for: directly, in
 * a caller, or in a function that has returned since. Callbacks lose it, so it can only be a reason
 * to abort or to wait, never to commit. Each savepoint begins an *epoch*, by which the code that a
 * callback has started since then is known: that code may have lost the trail.
 */

import v8 from "node:v8";

/** The savepoints of a trail. */
export type Trail = readonly { readonly isOpen: boolean }[];

/** The promise that a promise waits for. A WeakMap would be slow for all promises of a process. */
const AWAITED = Symbol("handfast.awaited");
const CALLBACK_EPOCH = Symbol("handfast.callbackEpoch");
/** Marks the result of a statement, which must not pass on the trail of the statement before it. */
const OPENED = Symbol("handfast.opened");
const NONE: Trail = [];

type Continuation = Promise<unknown> & {
  [AWAITED]?: Continuation | undefined;
  [CALLBACK_EPOCH]?: number;
  [OPENED]?: Trail;
};

/** The trail of the code that has made a promise, and the trail that its waiters gain. */
const trailsAtCreation = new WeakMap<object, Trail>();
const trailsPassedOn = new WeakMap<object, Trail>();

let current = NONE;
/** What the running code has settled since it last made a promise. */
let settledLast: object[] = [];
let epoch = 0;
/** That of the running code; `undefined` in a callback itself. */
let callbackEpoch: number | undefined;
let users = 0;
let stopHooks: (() => void) | undefined;
let stopPassing: (() => void) | undefined;

function union(first = NONE, second = NONE): Trail {
  if (first.length + second.length === 0) return NONE;
  return [...new Set([...first, ...second])].filter(({ isOpen }) => isOpen);
}

const HOOKS: v8.HookCallbacks = {
  init(promise: Continuation, awaited: Promise<unknown> | undefined) {
    if (awaited) promise[AWAITED] = awaited;
    if (stopPassing) promise[CALLBACK_EPOCH] = callbackEpoch ?? epoch;
    if (current.length === 0) return;
    trailsAtCreation.set(promise, current);
    // The code goes on, so it has woken other tasks, and has not returned to its caller.
    settledLast = [];
  },
  before(promise: Continuation) {
    const awaited = promise[AWAITED];
    try {
      // Otherwise a chain of promises would stay in memory.
      if (awaited) promise[AWAITED] = undefined;
    } catch {
      // It is frozen. `Reflect.set` would not throw, but takes longer than all the rest.
    }
    callbackEpoch = promise[CALLBACK_EPOCH] ?? 0;
    const opened = awaited?.[OPENED];
    // Until a savepoint has been awaited, there is no trail to look up.
    if (!stopPassing && !opened?.length) return;
    current = union(
      trailsAtCreation.get(promise),
      opened ?? (awaited && trailsPassedOn.get(awaited)),
    );
    if (current.length > 0) stopPassing ??= v8.promiseHooks.createHook(PASSING) as () => void;
  },
};

/** These have work only once there is a trail, and most blocks have no savepoint. */
const PASSING: v8.HookCallbacks = {
  settled(promise) {
    if (current.length > 0 && !(OPENED in promise)) settledLast.push(promise);
  },
  after() {
    callbackEpoch = undefined;
    if (current.length === 0) return;
    for (const promise of settledLast.splice(0)) {
      trailsPassedOn.set(promise, union(trailsPassedOn.get(promise), current));
    }
    current = NONE;
  },
};

/** Follows trails until the result is called, once. The hooks cost time in the whole process. */
export function followTrails(): () => void {
  users += 1;
  try {
    stopHooks ??= v8.promiseHooks.createHook(HOOKS) as () => void;
  } catch {
    // Some runtimes lack the hooks, and then all trails are empty.
  }
  return () => {
    users -= 1;
    if (users > 0) return;
    stopHooks?.();
    stopPassing?.();
    [stopHooks, stopPassing, current, settledLast] = [undefined, undefined, NONE, []];
  };
}

/** The trail of the running code. */
export function currentTrail(): Trail {
  return current;
}

/** Begins an epoch, and returns its number. */
export function nextEpoch(): number {
  return (epoch += 1);
}

/** The epoch in which a callback has started the running code, or 0 if that is not known. */
export function currentCallbackEpoch(): number {
  return callbackEpoch ?? epoch;
}

/** The result of a statement. Code that waits for it gains the savepoints that it has `opened`. */
export function withTrail<T>(result: Promise<T>, opened: Trail): Promise<T> {
  const passed: Promise<T> & Continuation = result.catch((error: unknown) => {
    // The connection has noted the error, so a statement that is not awaited ends no process.
    passed.catch(() => undefined);
    throw error;
  });
  passed[OPENED] = opened;
  return passed;
}
