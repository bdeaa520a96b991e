/** A pooled connection, for one transaction that the SDK controls. */

import { watchDriver } from "./driver-classes.js";
import type { DriverPool } from "./drivers/driver.js";
import { mariadbPool } from "./drivers/mariadb.js";
import { mysql2Pool } from "./drivers/mysql2.js";
import { postgresPool } from "./drivers/postgres.js";
import { withoutScope } from "./scope.js";
import { SharedConnection } from "./shared.js";
import { LEVELS } from "./statements.js";
import { ownConnections } from "./unjoined.js";

/** @throws TypeError for anything else, such as a single client or a cluster of pools. */
export function driverPoolOf(pool: unknown): DriverPool {
  if (typeof pool === "object" && pool !== null) {
    if ("connect" in pool && "totalCount" in pool) return postgresPool(pool);
    if ("getConnection" in pool && "releaseConnection" in pool) return mysql2Pool(pool);
    if ("getConnection" in pool && "idleConnections" in pool) return mariadbPool(pool);
  }
  throw new TypeError(
    "its writes cannot be kept in the transaction: give a Pool of `pg`, `mysql2` or `mariadb`, " +
      "or a DataSource of TypeORM, a PrismaClient or a Drizzle database that uses such a pool",
  );
}

/** A connection that is out of its pool. It must end with `release`, `releaseAfter` or `close`. */
export class Borrowed {
  /** The guarded connection for the application. */
  readonly client: object;

  private constructor(readonly shared: SharedConnection) {
    this.client = shared.join();
    ownConnections.add(shared.driver.real);
    shared.driver.watch((error) => void shared.seal(error));
  }

  /** Takes a connection of its own, also inside a block that has joined the pool. */
  static from(pool: DriverPool): Promise<Borrowed> {
    return withoutScope(() => pool.take()).then((one) => {
      watchDriver(pool, one);
      return new Borrowed(new SharedConnection(one));
    });
  }

  /** Sends the SDK's statements. Throws if the transaction turns out to be rolled back. */
  send(statements: string[]): Promise<unknown> {
    const { driver } = this.shared;
    // One round trip. The drivers for MySQL refuse several statements in one string by default.
    const isOneText = driver.dialect === "postgres" || statements.length === 1;
    return isOneText ? driver.query(statements.join("; ")) : this.#sendEach(statements);
  }

  /** Sends the statements that begin the transaction, which gets `level` if that is given. */
  begin(statements: string[], level: string | undefined): Promise<unknown> {
    const hasLevel = level !== undefined && LEVELS.includes(level);
    return hasLevel ? this.#beginWith(level, statements) : this.send(statements);
  }

  async #sendEach(statements: string[]): Promise<void> {
    for (const text of statements) await this.shared.driver.query(text);
  }

  async #beginWith(level: string, statements: string[]): Promise<void> {
    // MySQL takes the level of the next transaction, and PostgreSQL that of the open one.
    const start = statements.findIndex((one) => /^(?:BEGIN|XA START)\b/.test(one));
    const at = this.shared.driver.dialect === "postgres" ? start + 1 : start;
    await this.send(statements.toSpliced(at, 0, `SET TRANSACTION ISOLATION LEVEL ${level}`));
    this.shared.level = level;
  }

  /** Returns the connection to its pool. No transaction may be open. */
  release(): void {
    void this.shared.seal();
    ownConnections.delete(this.shared.driver.real);
    // The pool may open a connection for somebody who waits.
    withoutScope(() => this.shared.driver.release());
  }

  /** Closes the connection, which rolls back all that is not prepared. */
  close(): Promise<void> {
    void this.shared.seal();
    return withoutScope(() => this.shared.driver.close());
  }

  /** Returns the connection if these statements succeed, and else closes it. Never throws. */
  async releaseAfter(statements: string[]): Promise<void> {
    await this.shared.seal();
    try {
      await this.send(statements);
    } catch {
      return this.close();
    }
    this.release();
  }
}
