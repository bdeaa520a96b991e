/** A branch that the application works on, and that is prepared in the same connection. */

import type * as wire from "../wire.js";
import { Borrowed } from "./borrowed.js";
import type { DriverPool } from "./drivers/driver.js";
import type { Savepoint } from "./savepoints.js";
import type { Scope } from "./scope.js";
import type { SharedConnection } from "./shared.js";

/** Begins when it is made. Each one must end with `prepare` or `giveUp`. */
export class Session {
  /** The connection, once the branch has begun on it. */
  readonly begun: Promise<Borrowed>;
  /** What `join` has returned for each pool or ORM. */
  readonly handles = new Map<object, Promise<unknown>>();
  /** Told of each statement that comes after {@link seal}. */
  onLateWork: ((error: Error) => void) | undefined;
  #shared: SharedConnection | undefined;
  #active: { borrowed: Borrowed; statements: wire.Session } | undefined;

  constructor(
    readonly resource: string,
    readonly pool: DriverPool,
    level: string | undefined,
    add: () => Promise<wire.Session>,
  ) {
    this.begun = this.#begin(level, add);
  }

  /** Whether the application's work has met a deadlock or a serialization failure. */
  get hasConflict(): boolean {
    return this.#shared?.hasConflict ?? false;
  }

  /** The open savepoints around code in this scope. */
  savepointsAround(scope: Scope | undefined): Savepoint[] {
    return this.#active?.borrowed.shared.savepointsAround(scope) ?? [];
  }

  /** Waits for the statements that were not awaited. */
  async idle(): Promise<void> {
    await this.#shared?.idle();
  }

  /** Ends the application's use of the connection. Statements that it has sent run first. */
  async seal(): Promise<void> {
    await this.#active?.borrowed.shared.seal();
  }

  /** Prepares the branch, and gives up the connection. */
  async prepare(): Promise<void> {
    if (!this.#active) throw new Error(`the session at \`${this.resource}\` has not begun`);
    const { borrowed, statements } = this.#active;
    await borrowed.shared.finish();
    await this.#closeOnError(borrowed, borrowed.send(statements.prepare));
    this.#active = undefined;
    if (!statements.close) return borrowed.release();
    // MariaDB lets nobody else finish the branch while this connection lives, so it has no `reset`.
    await (statements.reset?.length ? borrowed.releaseAfter(statements.reset) : borrowed.close());
  }

  /** Rolls back, unless the branch is prepared. Never throws. */
  async giveUp(): Promise<void> {
    if (!this.#active) return;
    const { borrowed, statements } = this.#active;
    this.#active = undefined;
    await borrowed.releaseAfter(statements.rollback);
  }

  async #begin(level: string | undefined, add: () => Promise<wire.Session>): Promise<Borrowed> {
    const { dialect } = this.pool;
    const statements = await add();
    if (statements.database !== dialect) {
      const is = `\`${this.resource}\` is a ${statements.database} database`;
      throw new TypeError(`${is}, but the pool is for ${dialect}: join with that database's pool`);
    }
    const borrowed = await Borrowed.from(this.pool);
    this.#shared = borrowed.shared;
    borrowed.shared.onLateWork = (error) => this.onLateWork?.(error);
    this.#active = { borrowed, statements };
    await this.#closeOnError(borrowed, borrowed.begin(statements.begin, level));
    // The first statement is BEGIN.
    borrowed.shared.openedBy(() => borrowed.send(statements.begin.slice(1)));
    return borrowed;
  }

  async #closeOnError(borrowed: Borrowed, sending: Promise<void>): Promise<void> {
    try {
      await sending;
    } catch (error) {
      // The connection's state is not known, so it must not return to its pool.
      this.#active = undefined;
      await borrowed.close();
      throw error;
    }
  }
}
