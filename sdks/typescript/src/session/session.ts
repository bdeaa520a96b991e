/** A branch that the application works on, and that is prepared in the same connection. */

import type { Connection, Pool } from "../database.js";
import type * as wire from "../wire.js";
import { type Borrowed, borrow, dialectOfPool } from "./drivers.js";

/** Begins when it is made. Each one must end with `prepare` or `giveUp`. */
export class Session {
  /** The guarded connection, once the branch has begun on it. */
  readonly client: Promise<Connection>;
  #active: { borrowed: Borrowed; statements: wire.Session } | undefined;

  constructor(
    readonly resource: string,
    readonly pool: Pool,
    add: () => Promise<wire.Session>,
  ) {
    this.client = this.#begin(add);
  }

  /** Ends the application's use of the connection. Statements that it has sent run first. */
  seal(): void {
    this.#active?.borrowed.guard.seal();
  }

  /** Prepares the branch, and gives up the connection. */
  async prepare(): Promise<void> {
    if (!this.#active) throw new Error(`the session at \`${this.resource}\` has not begun`);
    const { borrowed, statements } = this.#active;
    await this.#send(statements.prepare);
    this.#active = undefined;
    // MariaDB lets nobody else finish the branch while this connection lives.
    await (statements.close ? borrowed.close() : borrowed.release());
  }

  /** Rolls back, unless the branch is prepared. Never throws. */
  async giveUp(): Promise<void> {
    if (!this.#active) return;
    const { borrowed, statements } = this.#active;
    this.#active = undefined;
    await borrowed.rollBack(statements.rollback);
  }

  async #begin(add: () => Promise<wire.Session>): Promise<Connection> {
    const dialect = dialectOfPool(this.pool);
    const statements = await add();
    if (statements.database !== dialect) {
      const is = `\`${this.resource}\` is a ${statements.database} database`;
      throw new TypeError(`${is}, but the pool is for ${dialect}: join with that database's pool`);
    }
    const borrowed = await borrow(this.pool);
    this.#active = { borrowed, statements };
    await this.#send(statements.begin);
    return borrowed.guard.client;
  }

  async #send(statements: string[]): Promise<void> {
    const borrowed = this.#active?.borrowed;
    try {
      for (const statement of statements) await borrowed?.send(statement);
    } catch (error) {
      // The connection's state is not known, so it must not return to its pool.
      this.#active = undefined;
      await borrowed?.close();
      throw error;
    }
  }
}
