/** A branch that the application works on, and that is prepared in the same connection. */

import { setImmediate } from "node:timers";

import type * as wire from "../wire.js";
import { Borrowed } from "./borrowed.js";
import type { DriverPool } from "./drivers/driver.js";
import { type Statements, sendBegin } from "./quick-begin.js";
import type { Savepoint } from "./savepoints.js";
import type { Scope } from "./scope.js";
import type { SharedConnection } from "./shared.js";

/**
 * Calls `begin` with the statements of a lease, unless the node must add the session by now.
 * Returns whether the session has begun. Never throws.
 */
export type LeasedBegin = (begin: (statements: Statements) => Promise<void>) => Promise<boolean>;

/** Begins work that no node knows of, and returns the statements that end it. */
export type LocalBegin = (borrowed: Borrowed, level: string | undefined) => Promise<wire.Session>;

/** Where a session gets its statements. */
export interface SessionSource {
  leased: LeasedBegin | undefined;
  local: LocalBegin | undefined;
  add(): Promise<wire.Session>;
  /** Called once the statements from `add` have begun the session. */
  onAddedBegun(): void;
}

/** Begins when it is made. Each one must end with `commit`, `giveUp`, or `prepare` unless kept. */
export class Session {
  /** The connection, once the branch has begun on it. */
  readonly begun: Promise<Borrowed>;
  /** What `join` has returned for each pool or ORM. */
  readonly handles = new Map<object, Promise<unknown>>();
  /** Told of each statement that comes after {@link seal}. */
  onLateWork: ((error: Error) => void) | undefined;
  #shared: SharedConnection | undefined;
  #active: { borrowed: Borrowed; statements: wire.Session } | undefined;
  #isPrepared = false;

  constructor(
    readonly name: string,
    readonly resource: string,
    readonly pool: DriverPool,
    level: string | undefined,
    source: SessionSource,
  ) {
    this.begun = source.local
      ? this.#beginLocally(level, source.local)
      : this.#begin(level, source);
  }

  /** Whether it is prepared, and has kept its connection for {@link commit}. */
  get isKept(): boolean {
    return this.#isPrepared && this.#active !== undefined;
  }

  /** Whether the application's work has met a deadlock or a serialization failure. */
  get hasConflict(): boolean {
    return this.#shared?.hasConflict ?? false;
  }

  /** The open savepoints around code in this scope. */
  savepointsAround(scope: Scope | undefined): Savepoint[] {
    return this.#active?.borrowed.shared.savepointsAround(scope) ?? [];
  }

  /** Waits for the statements that were not awaited, and then for a turn of the event loop. */
  onIdle(listener: () => void): void {
    if (this.#shared) this.#shared.onIdle(listener);
    else setImmediate(listener);
  }

  /** Ends the application's use of the connection. Statements that it has sent run first. */
  seal(): Promise<unknown> | undefined {
    return this.#active?.borrowed.shared.seal();
  }

  /** Seals the connection. Throws if its work must not be committed. */
  async finish(): Promise<void> {
    const finishing = this.#requireActive().borrowed.shared.finish();
    if (finishing) await finishing;
  }

  /** Prepares the branch. It keeps the connection only if it can commit there, and `mayKeep`. */
  async prepare(mayKeep: boolean): Promise<void> {
    const { borrowed, statements } = this.#requireActive();
    const finishing = borrowed.shared.finish();
    if (finishing) await finishing;
    try {
      await borrowed.send(statements.prepare);
    } catch (error) {
      await this.#closeAndThrow(borrowed, error);
    }
    this.#isPrepared = true;
    if (!mayKeep || !statements.commit?.length) await this.giveUp();
  }

  /** Commits the prepared branch, or with `decide` the unprepared one, and ends the session. */
  async commit(decide?: string[]): Promise<void> {
    const { borrowed, statements } = this.#requireActive();
    try {
      await borrowed.send(decide ?? statements.commit ?? []);
    } catch (error) {
      await this.#closeAndThrow(borrowed, error);
    }
    this.#active = undefined;
    borrowed.release();
  }

  /** Rolls back, or leaves a prepared branch to the node. Never throws. */
  async giveUp(): Promise<void> {
    if (!this.#active) return;
    const { borrowed, statements } = this.#active;
    this.#active = undefined;
    if (!this.#isPrepared) return borrowed.releaseAfter(statements.rollback);
    if (!statements.close) return borrowed.release();
    // MariaDB lets nobody else finish the branch while this connection lives, so it has no `reset`.
    await (statements.reset?.length ? borrowed.releaseAfter(statements.reset) : borrowed.close());
  }

  #requireActive(): { borrowed: Borrowed; statements: wire.Session } {
    if (!this.#active) throw new Error(`the session at \`${this.resource}\` has not begun`);
    return this.#active;
  }

  async #begin(level: string | undefined, source: SessionSource): Promise<Borrowed> {
    if (source.leased) {
      // Before its turn, so that the block's other work does not wait for this pool.
      const borrowed = await Borrowed.from(this.pool);
      let isUsed = false;
      const hasBegun = await source.leased((statements) => {
        isUsed = true;
        return this.#beginOn(borrowed, statements, level);
      });
      if (hasBegun) return borrowed;
      if (!isUsed) borrowed.release();
    }
    const { dialect } = this.pool;
    const statements = await source.add();
    if (statements.database !== dialect) {
      const is = `\`${this.resource}\` is a ${statements.database} database`;
      throw new TypeError(`${is}, but the pool is for ${dialect}: join with that database's pool`);
    }
    const borrowed = await Borrowed.from(this.pool);
    await this.#beginOn(borrowed, statements, level);
    source.onAddedBegun();
    return borrowed;
  }

  async #beginLocally(level: string | undefined, begin: LocalBegin): Promise<Borrowed> {
    const borrowed = await Borrowed.from(this.pool);
    try {
      this.#activate(borrowed, await begin(borrowed, level));
    } catch (error) {
      await this.#closeAndThrow(borrowed, error);
    }
    return borrowed;
  }

  #activate(borrowed: Borrowed, statements: wire.Session): void {
    this.#shared = borrowed.shared;
    borrowed.shared.onLateWork = (error) => this.onLateWork?.(error);
    this.#active = { borrowed, statements };
  }

  async #beginOn(
    borrowed: Borrowed,
    statements: Statements,
    level: string | undefined,
  ): Promise<void> {
    this.#activate(borrowed, statements);
    try {
      await sendBegin(borrowed, statements, level);
    } catch (error) {
      await this.#closeAndThrow(borrowed, error);
    }
    // The first statement is BEGIN.
    borrowed.shared.openedBy(() => borrowed.send(statements.begin.slice(1)));
  }

  /** The connection's state is not known, so it must not return to its pool. */
  async #closeAndThrow(borrowed: Borrowed, error: unknown): Promise<never> {
    this.#active = undefined;
    await borrowed.close();
    throw error;
  }
}
