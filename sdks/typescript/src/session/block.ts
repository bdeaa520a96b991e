/** The application's block: while it runs, a joined pool gives out the transaction's connection. */

import { messageOf } from "../errors.js";
import { warn } from "../log.js";
import type { DriverPool } from "./drivers/driver.js";
import { Scope, currentScope, outsideTransaction, reportOtherPool } from "./scope.js";
import type { SharedConnection } from "./shared.js";

/** What the hooks of an ORM may be told. */
export type Ending = "committed" | "aborted" | "unknown";

/** A pool's connection in a block. */
export interface JoinedPool {
  block: Block;
  connection(): Promise<SharedConnection>;
}

/** Runs `work` so that a pool gives it one session's connection, wherever it is called from. */
export type Enter = <T>(work: () => T) => T;

const intercepted = new WeakSet<object>();

const ambiguous = (): Promise<never> =>
  Promise.reject(new Error("the pool has joined twice: use the connections that `join` returned"));

/** The scope of a block, with its joined pools and the hooks of their ORMs. */
export class Block extends Scope {
  /** These run after the application's code, and can still write. */
  readonly beforeCommit: (() => Promise<void>)[] = [];
  /** These run outside the transaction. */
  readonly afterEnd: ((ending: Ending) => Promise<void>)[] = [];
  /** Whether the application can still add branches. It never can in a step. */
  takesBranches = false;
  readonly #pools = new Map<object, JoinedPool>();
  /** The joins that still look for the pool of their ORM, or have failed to. */
  readonly #lookups = new Set<Promise<unknown>>();

  /** @param isHandler Whether it is the work of a plain handler, which has not asked to join. */
  constructor(readonly isHandler = false) {
    super("block");
  }

  /** Whether a block around the running code takes branches. */
  static isAnyOpen(): boolean {
    for (let scope = currentScope(); scope; scope = scope.parent) {
      if (scope instanceof Block && scope.takesBranches) return true;
    }
    return false;
  }

  /** The innermost block around the running code that has joined the pool. */
  static joined(core: object): JoinedPool | undefined {
    for (let scope = currentScope(); scope; scope = scope.parent) {
      const joined = scope instanceof Block ? scope.#pools.get(core) : undefined;
      if (joined) return joined;
    }
    return undefined;
  }

  /** Runs `work` once the blocks around the running code have captured the pools of their joins. */
  static afterJoins(work: () => unknown): unknown {
    const lookups: Promise<unknown>[] = [];
    for (let scope = currentScope(); scope; scope = scope.parent) {
      if (scope instanceof Block) lookups.push(...scope.#lookups);
    }
    return lookups.length > 0 ? Promise.all(lookups).then(work) : work();
  }

  /** Makes {@link afterJoins} wait, so that a write cannot overtake a `join` that is not awaited. */
  async holdBackUntil<T>(captured: Promise<T>): Promise<T> {
    this.#lookups.add(captured);
    const value = await captured;
    this.#lookups.delete(captured);
    return value;
  }

  /** From now on, code in this block gets `connection` from the pool. */
  capture(pool: DriverPool, connection: () => Promise<SharedConnection>): void {
    if (!intercepted.has(pool.core)) interceptPool(pool);
    const isSecond = this.#pools.has(pool.core);
    this.#pools.set(pool.core, { block: this, connection: isSecond ? ambiguous : connection });
  }

  /** From now on, code in this block gets ordinary connections again. */
  releasePools(): void {
    this.#pools.clear();
  }

  /** The scope of the running code, unless it has lost its connection to this block. */
  get callerScope(): Scope | undefined {
    const scope = currentScope();
    return scope?.isWithin(this) ? scope : undefined;
  }

  /** The way into this block's session on `shared`, a connection of a pool that it has captured. */
  entryTo({ core }: DriverPool, shared: SharedConnection): Enter {
    const own: JoinedPool = { block: this, connection: () => Promise.resolve(shared) };
    const onConnection: Enter = (work) => {
      const found = Block.joined(core);
      const isOnlyJoin = found === this.#pools.get(core) && found?.connection !== ambiguous;
      if (found === own || isOnlyJoin) return work();
      // An inner block or a second session has joined the same pool.
      const scope = new Block();
      scope.#pools.set(core, own);
      return scope.run(work);
    };
    const detached = this.run(() => new Scope("detached"));
    return (work) =>
      this.callerScope ? onConnection(work) : detached.run(() => onConnection(work));
  }

  /** Runs the hooks before the commit, also those that a hook adds. */
  async runBeforeCommit(): Promise<void> {
    for (let hook = this.beforeCommit.shift(); hook; hook = this.beforeCommit.shift()) {
      await this.run(hook);
    }
  }

  /** Runs the hooks for the outcome. Their errors are warnings, since they cannot change it. */
  end(ending: Ending): Promise<void> | undefined {
    // Otherwise a block that schedules the next one would keep all before it in memory.
    this.parent = undefined;
    return this.afterEnd.length > 0 ? this.#runAfterEnd(ending) : undefined;
  }

  async #runAfterEnd(ending: Ending): Promise<void> {
    for (const hook of this.afterEnd.splice(0)) {
      await outsideTransaction(() => hook(ending)).catch((error: unknown) => {
        const warning = `a hook failed after the transaction had ended: ${messageOf(error)}`;
        warn("HANDFAST_HOOK", warning);
      });
    }
  }
}

/** The pool keeps the lender for ever, so that must not refer to a block. */
function interceptPool(pool: DriverPool): void {
  pool.intercept(() => {
    const joined = Block.joined(pool.core);
    // The pool goes on outside the scope, so later code could not tell.
    if (!joined) reportOtherPool(pool.core);
    return joined?.connection().then((shared) => shared.lend());
  });
  intercepted.add(pool.core);
}
