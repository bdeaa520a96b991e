/** Which block, and which call of an ORM, the running code belongs to. It follows `await`. */

import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";

type Callback = (...args: unknown[]) => unknown;

const storage = new AsyncLocalStorage<Scope | undefined>();

/** A block, or one call of an ORM inside a block. */
export class Scope {
  parent = storage.getStore();
  /** Whether the call has begun its savepoint. */
  hasSavepoint = false;
  /** Told when code in it asks a pool that has not joined for a connection. */
  onOtherPool: ((core: object) => void) | undefined;
  /** Whether writes on connections that have not joined are refused now. */
  refusesWrites = false;
  /** The error of the first such write. */
  refusedWrite: Error | undefined;

  /**
   * @param kind An `operation`, such as a save, may begin a transaction but no named savepoint.
   * `detached` is for code that has lost its scope, as in a queue, and uses the result of `join`.
   * `span` is a transaction of Prisma, and `tick` its other requests of one tick. Both are seen
   * without the client, and only decide who waits for whom.
   */
  constructor(
    readonly kind: "block" | "transaction" | "operation" | "detached" | "span" | "tick",
  ) {}

  /** Whether it is unknown which code of the block has caused this code to run. */
  get isDetached(): boolean {
    return this.kind === "detached" || (this.parent?.isDetached ?? false);
  }

  isWithin(outer: Scope): boolean {
    return this === outer || (this.parent?.isWithin(outer) ?? false);
  }

  run<T>(work: () => T): T {
    return storage.run(this, work);
  }
}

/** The scope of the running code, if it is inside a block. */
export function currentScope(): Scope | undefined {
  return storage.getStore();
}

/**
 * Has no effect: a write always waits for the locks of another task's nested transaction.
 *
 * @throws TypeError for `false`.
 */
export function enforceNestedLocks(isEnforced?: boolean): void {
  if (isEnforced !== false) return;
  throw new TypeError(
    "`enforceNestedLocks(false)` could lose an update: remove it, and send a write that a nested " +
      "transaction awaits from that transaction's own code",
  );
}

/** Tells the innermost scope that wants to know that the running code uses this pool. */
export function reportOtherPool(core: object): void {
  let scope = currentScope();
  while (scope && !scope.onOtherPool) scope = scope.parent;
  scope?.onOtherPool?.(core);
}

/** Runs a call of an ORM, so that its savepoint can be told from the work beside it. */
export function runCall<T>(kind: "transaction" | "operation", call: () => T): T {
  return currentScope() ? new Scope(kind).run(call) : call();
}

/** Runs `work` as if there were no block, so its writes and its starts are independent. */
export function outsideTransaction<T>(work: () => T | PromiseLike<T>): Promise<T> {
  // The queries of Prisma and Drizzle start only when they are awaited.
  return withoutScope(async () => await work());
}

/** Keeps the caller's context for a callback, in a fraction of the time of `AsyncResource.bind`. */
export function inCallersContext(callback: Callback): Callback {
  const context = new AsyncResource("handfast-callback");
  return function (this: unknown, ...args) {
    return context.runInAsyncScope(callback, this, ...args);
  };
}

/** As {@link outsideTransaction}, for a function with a callback. */
export function withoutScope<T>(work: () => T): T {
  return storage.run(undefined, work);
}
