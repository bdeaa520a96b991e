/** Local transactions on node-postgres and mysql2. Neither library is imported. */

import { AsyncLocalStorage } from "node:async_hooks";

import type { DriverConnection } from "./session/drivers/driver.js";
import { MariadbConnection } from "./session/drivers/mariadb.js";
import { Mysql2Connection } from "./session/drivers/mysql2.js";
import { PostgresConnection } from "./session/drivers/postgres.js";
import { outsideTransaction } from "./session/scope.js";
import { SharedConnection } from "./session/shared.js";
import type { Dialect } from "./session/statements.js";
import type { Opening } from "./session/table-locks.js";
import { ownConnections } from "./session/unjoined.js";

export type { Dialect };

export const ISOLATION_LEVELS = ["read committed", "repeatable read", "serializable"] as const;

/** The isolation level of a local transaction. */
export type IsolationLevel = (typeof ISOLATION_LEVELS)[number];

/** A client of node-postgres, or a connection of `mysql2/promise`. */
export interface Connection {
  query(sql: string): Promise<unknown>;
}

/** A pool of node-postgres or of `mysql2/promise`. */
export type Pool =
  | { getConnection(): Promise<Connection> }
  | { connect(): Promise<Connection>; readonly totalCount: number };

/** The type of a pool's connections. */
export type ConnectionOf<P extends Pool> = P extends { getConnection(): Promise<infer C> }
  ? C & Connection
  : P extends { connect(): Promise<infer C>; connect(callback: never): void }
    ? C & Connection
    : Connection;

type Parameter = string | number | Uint8Array | null;

interface Postgres {
  query(query: object): Promise<{ rows?: unknown[][]; rowCount?: number; command?: string }>;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
  release(destroy: boolean): void;
}

type MysqlResult = [unknown[][] | { affectedRows: number; serverStatus: number }];

interface Mysql {
  query(query: object): Promise<MysqlResult>;
  execute(query: object, values: unknown[]): Promise<MysqlResult>;
  release(): void;
  destroy(): void;
}

/** The dialect of a connection or pool. */
export function dialectOf(db: Connection | Pool): Dialect {
  return "execute" in db ? "mysql" : "postgres";
}

/** The `mariadb` driver, which is under Prisma, returns its results without mysql2's list. */
function isMariadb(db: object): db is { info: { status: number } } {
  return "batch" in db;
}

/** Runs one statement. Returns its rows, and how many rows it has changed. */
export async function execute(
  db: Connection,
  sql: string,
  parameters: readonly Parameter[] = [],
): Promise<{ rows: unknown[][]; count: number }> {
  // MySQL takes a number for a double, which LIMIT refuses.
  const values = parameters.map((value) =>
    value instanceof Uint8Array ? Buffer.from(value) : value === null ? null : String(value),
  );
  if (dialectOf(db) === "postgres") {
    const result = await (db as unknown as Postgres).query({ text: sql, values, rowMode: "array" });
    return { rows: result.rows ?? [], count: result.rowCount ?? 0 };
  }
  const mysql = db as unknown as Mysql;
  const query = { sql, rowsAsArray: true };
  // `query` would write the values into the text, which is unsafe with NO_BACKSLASH_ESCAPES.
  const reply = await (values.length > 0 ? mysql.execute(query, values) : mysql.query(query));
  const result = isMariadb(db) ? (reply as unknown as MysqlResult[0]) : reply[0];
  return Array.isArray(result)
    ? { rows: result, count: 0 }
    : { rows: [], count: result.affectedRows };
}

/** A text column, which drivers return as bytes if its collation is binary. */
export function text(column: unknown): string {
  return column instanceof Uint8Array ? Buffer.from(column).toString() : String(column);
}

/** Throws unless a transaction is open. Without one, a mark or a fence would protect nothing. */
export async function requireTransaction(db: Connection, what: string): Promise<void> {
  const message = `${what} needs an open transaction: pass its connection, after BEGIN`;
  if (dialectOf(db) === "mysql") {
    const reply = await (db as unknown as Mysql).query({ sql: "DO 0" });
    const status = isMariadb(db)
      ? db.info.status
      : (reply[0] as { serverStatus: number }).serverStatus;
    const [isOpen, autocommits] = [(status & 1) !== 0, (status & 2) !== 0];
    if (!isOpen && autocommits) throw new TypeError(message);
    return;
  }
  try {
    await db.query("SAVEPOINT handfast_open; RELEASE SAVEPOINT handfast_open");
  } catch (cause) {
    throw (cause as { code?: unknown }).code === "25P01"
      ? new TypeError(message, { cause })
      : cause;
  }
}

/** Lends a connection to `work`. It is closed instead of reused if `work` calls `discard`. */
export async function borrow<P extends Pool, T>(
  pool: P,
  work: (db: ConnectionOf<P>, discard: () => void) => Promise<T>,
): Promise<T> {
  const source: Pool = pool;
  const db = await ("getConnection" in source ? source.getConnection() : source.connect());
  const state = { isBroken: false };
  const discard = (): void => {
    state.isBroken = true;
  };
  const postgres = dialectOf(db) === "postgres" ? (db as unknown as Postgres) : undefined;
  // Without a listener, a connection that breaks between two statements ends the process.
  postgres?.on("error", discard);
  try {
    return await work(db as ConnectionOf<P>, discard);
  } finally {
    postgres?.release(state.isBroken);
    if (!state.isBroken) postgres?.off("error", discard);
    if (!postgres) (db as unknown as Mysql)[state.isBroken ? "destroy" : "release"]();
  }
}

function driverOf(db: Connection): DriverConnection {
  if (dialectOf(db) === "postgres") return new PostgresConnection(db);
  return isMariadb(db) ? new MariadbConnection(db) : new Mysql2Connection(db);
}

/** How to repeat what the SDK has sent in the open transaction of a connection. */
const openings = new WeakMap<Connection, Opening[]>();

/** Runs `work`. If that confines `db`, its transaction can begin again, with this opening. */
export async function withOpening<T>(
  db: Connection,
  opening: Opening,
  work: () => Promise<T>,
): Promise<T> {
  const earlier = openings.get(db) ?? [];
  openings.set(db, [...earlier, opening]);
  try {
    return await work();
  } finally {
    openings.set(db, earlier);
  }
}

/** Gives `work` a connection on which it cannot end the transaction, nor go on afterwards. */
export async function confine<C extends Connection, T>(
  db: C,
  work: (db: C, shared: SharedConnection) => T,
): Promise<T> {
  const shared = new SharedConnection(driverOf(db));
  shared.openedBy(...(openings.get(db) ?? []));
  ownConnections.add(shared.driver.real);
  try {
    const value = await work(shared.join() as C, shared);
    await shared.idle();
    await shared.finish();
    return value;
  } finally {
    await shared.seal();
    ownConnections.delete(shared.driver.real);
  }
}

/** Commits. PostgreSQL answers COMMIT after a swallowed error by rolling back, with no error. */
export async function commit(db: Connection): Promise<void> {
  const result = (await db.query("COMMIT")) as { command?: string };
  if (result.command === "ROLLBACK") {
    throw new Error("the transaction was rolled back, because one of its statements had failed");
  }
}

/** The innermost {@link localTransaction} that has begun the running code. */
const localTransactions = new AsyncLocalStorage<{ db: object; hasFailed: boolean }>();

/** Whether the running code is a task that has outlived its failed transaction on `db`. */
export function isRolledBack(db: object): boolean {
  const own = localTransactions.getStore();
  return own?.db === db && own.hasFailed;
}

/**
 * Runs `work` in a local transaction, which commits unless `work` throws. In a block that has
 * joined the pool, it is a savepoint of the block's transaction.
 */
export function localTransaction<P extends Pool, T>(
  pool: P,
  work: (db: ConnectionOf<P>) => Promise<T>,
): Promise<T> {
  return transactionAt(undefined, pool, async (db) => {
    const own = { db, hasFailed: false };
    try {
      return await localTransactions.run(own, work, db);
    } catch (error) {
      own.hasFailed = true;
      throw error;
    }
  });
}

function transactionAt<P extends Pool, T>(
  level: IsolationLevel | undefined,
  pool: P,
  work: (db: ConnectionOf<P>) => Promise<T>,
): Promise<T> {
  return borrow(pool, async (db, discard) => {
    try {
      for (const statement of beginStatements(dialectOf(db), level)) await db.query(statement);
      const result = await work(db);
      await commit(db);
      return result;
    } catch (error) {
      await db.query("ROLLBACK").catch(discard);
      throw error;
    }
  });
}

function beginStatements(dialect: Dialect, level: IsolationLevel | undefined): string[] {
  if (!level) return ["BEGIN"];
  if (dialect === "postgres") return [`BEGIN ISOLATION LEVEL ${level}`];
  // This sets the level of the next transaction only, so the pool's connection keeps its own.
  return [`SET TRANSACTION ISOLATION LEVEL ${level}`, "BEGIN"];
}

/** As {@link localTransaction}, but it really commits, also inside a block. */
export function transaction<P extends Pool, T>(
  pool: P,
  work: (db: ConnectionOf<P>) => Promise<T>,
  level?: IsolationLevel,
): Promise<T> {
  return outsideTransaction(() => transactionAt(level, pool, work));
}

/** Runs the statements that create one of Handfast's tables. */
export async function install(pool: Pool, schema: readonly string[]): Promise<void> {
  await transaction(pool, async (db) => {
    // Two concurrent CREATE TABLE IF NOT EXISTS can collide in PostgreSQL's catalog.
    // All SDKs take the same lock.
    if (dialectOf(db) === "postgres") {
      await db.query("SELECT pg_advisory_xact_lock(hashtext('handfast_install'))");
    }
    await createMissing(db, schema);
  });
}

const EXISTS = {
  // A table further along the search path may be another tenant's, so it counts only for a user
  // who cannot create one.
  postgres: `SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid = to_regclass($1)
    AND (n.nspname = current_schema() OR NOT has_schema_privilege(current_schema(), 'CREATE'))`,
  mysql:
    "SELECT 1 FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?",
};

/** Skips each table or index that exists, because even `IF NOT EXISTS` needs the right to create. */
export async function createMissing(db: Connection, schema: readonly string[]): Promise<void> {
  for (const statement of schema) {
    const [, name] = /^CREATE \w+ IF NOT EXISTS (\w+)/.exec(statement) ?? [];
    const exists = name && (await execute(db, EXISTS[dialectOf(db)], [name])).rows.length > 0;
    if (!exists) await db.query(statement);
  }
}
