/** Runs the outbox table's statements on an application's connection or ORM. None is imported. */

import { type Dialect, dialectOf, execute, isRolledBack } from "../database.js";
import { Block } from "../session/block.js";
import { isJoinResult, targetOf } from "../session/joinable.js";
import { drizzle } from "../session/orms/drizzle.js";
import { currentScope } from "../session/scope.js";

const SUBJECT = "`withCommit`";
const UNSUPPORTED =
  "this object cannot reach the outbox table: give a connection of `pg`, `mysql2` or `mariadb`, " +
  "or a transaction of TypeORM, Prisma or Drizzle, on PostgreSQL, MariaDB or MySQL";
const NO_TRANSACTION =
  `${SUBJECT} needs an open transaction, and a pool or an ORM's main object would commit the ` +
  "request by itself: pass the connection after BEGIN, or the object that the ORM's transaction " +
  "gives to its callback";
const ROLLED_BACK =
  `${SUBJECT} needs an open transaction, and this \`localTransaction\` has rolled back: let all ` +
  "its tasks end inside it, as `Promise.allSettled` does";
/** By the names that TypeORM and Prisma give to the databases. */
const DIALECTS: Partial<Record<string, Dialect>> = {
  postgres: "postgres",
  postgresql: "postgres",
  mysql: "mysql",
  mariadb: "mysql",
};

/**
 * A connection of `pg`, `mysql2` or `mariadb`, an EntityManager or QueryRunner of TypeORM, or a
 * transaction of Prisma or Drizzle.
 */
export type DatabaseHandle =
  { query: unknown } | { $executeRawUnsafe: unknown } | { select: unknown; transaction: unknown };

/** One interface for all kinds of {@link DatabaseHandle}. */
export interface Executor {
  readonly dialect: Dialect;
  /** @throws TypeError if the handle does not stand for the caller's transaction. */
  refuseWrongHandle(): Promise<void> | undefined;
  /** The driver's connection, unless a pool or an ORM keeps its statements in a transaction. */
  connection?(): Promise<DriverObject | undefined> | DriverObject | undefined;
  /** Runs a statement with one parameter. */
  write(sql: string, value: string): PromiseLike<unknown>;
  /** Runs a query for the one column `value`, and returns its values. */
  read(sql: string, values: string[]): Promise<unknown[]>;
}

/** A connection or pool of any driver. */
export interface DriverObject {
  query(sql: string, values?: unknown[]): Promise<unknown>;
  /** Of mysql2's objects with callbacks. */
  promise?(): DriverObject;
  /** Of `mariadb`. */
  info?: { isMariaDB(): boolean };
  /** Of `mysql2/promise`. */
  connection?: { _handshakePacket?: { serverVersion?: string } | null };
}

type Rows = { value: unknown }[];

interface DataSource {
  options: { type: string };
  manager: EntityManager;
}

interface EntityManager {
  dataSource?: DataSource;
  /** The name of `dataSource` in TypeORM 0.3. */
  connection: DataSource;
  queryRunner?: { isReleased: boolean; connect(): Promise<DriverObject> };
  query(sql: string, values?: unknown[]): Promise<Rows>;
}

interface PrismaClient {
  _activeProvider: string;
  /** A transaction lacks it. */
  $connect?: unknown;
  $executeRawUnsafe(sql: string, value: string): PromiseLike<unknown>;
  $queryRawUnsafe(sql: string, ...values: string[]): PromiseLike<Rows>;
}

interface Prisma8Statement {
  affectedCount(): { build(): object };
  returnsRow(codecs: Record<string, string>): { build(): object };
}

interface Prisma8Client {
  /** A transaction lacks it. */
  runtime?: unknown;
  raw: { sql(texts: readonly string[], ...values: string[]): Prisma8Statement };
  execute(plan: object): PromiseLike<unknown>;
  query(plan: object): AsyncIterable<Rows[number]>;
}

/** @throws TypeError for any other kind of object. */
export function executorOf(db: unknown): Executor {
  if (typeof db !== "object" || db === null) throw new TypeError(UNSUPPORTED);
  if (hasMethod(db, "$executeRawUnsafe")) return prismaExecutor(db as PrismaClient);
  if ("orm" in db && "raw" in db) return prisma8Executor(db as unknown as Prisma8Client);
  if (drizzle.recognizes(db)) return driverExecutor(drizzle.poolOf(db), db);
  // A DataSource, a QueryRunner and a repository each have an EntityManager.
  const manager = "manager" in db ? db.manager : db;
  if (hasMethod(manager, "getRepository")) return typeormExecutor(manager as EntityManager);
  return driverExecutor(db, db);
}

function hasMethod(value: unknown, name: string): boolean {
  return typeof Reflect.get(Object(value) as object, name) === "function";
}

function dialectNamed(name: string): Dialect {
  const dialect = DIALECTS[name];
  if (!dialect) throw new TypeError(UNSUPPORTED);
  return dialect;
}

/** A pool, or an ORM's main object, is in a transaction only if a block has joined it. */
async function requireJoined(source: object): Promise<void> {
  if (isJoinResult(source)) return;
  if (currentScope() && Block.joined((await targetOf(source)).pool.core)) return;
  throw new TypeError(NO_TRANSACTION);
}

function withPromises(db: DriverObject): DriverObject {
  return db.promise?.() ?? db;
}

/** @param source What the application has given: the driver's object, or Drizzle's around it. */
function driverExecutor(given: unknown, source: object): Executor {
  if (!hasMethod(given, "query")) throw new TypeError(UNSUPPORTED);
  const db = withPromises(given as DriverObject);
  const isPool = "totalCount" in db || "getConnection" in db;
  const isMysql = hasMethod(db, "execute") && (isPool || hasMethod(db, "beginTransaction"));
  const isPostgres = !("execute" in db) && (isPool || hasMethod(db, "escapeLiteral"));
  if (!isMysql && !isPostgres) throw new TypeError(UNSUPPORTED);
  return {
    dialect: dialectOf(db),
    refuseWrongHandle() {
      // The pool may have lent the connection to another transaction, which the server would accept.
      if (isRolledBack(source)) throw new TypeError(ROLLED_BACK);
      return isPool ? requireJoined(source) : undefined;
    },
    connection: () => (isPool ? undefined : db),
    // `execute` would leave a prepared statement in the session.
    write: (sql, value) => db.query(sql, [value]),
    read: async (sql, values) => (await execute(db, sql, values)).rows.map(([value]) => value),
  };
}

function typeormExecutor(manager: EntityManager): Executor {
  const source = manager.dataSource ?? manager.connection;
  const runner = manager.queryRunner;
  return {
    dialect: dialectNamed(source.options.type),
    refuseWrongHandle: () => (runner ? undefined : requireJoined(source)),
    // A released runner would still give its connection. Its `query` refuses.
    connection: () => (runner?.isReleased ? undefined : runner?.connect().then(withPromises)),
    write: (sql, value) => manager.query(sql, [value]),
    read: async (sql, values) => (await manager.query(sql, values)).map(({ value }) => value),
  };
}

/** Prisma itself refuses the statements of a transaction that has ended. */
function prismaExecutor(client: PrismaClient): Executor {
  return {
    dialect: dialectNamed(client._activeProvider),
    refuseWrongHandle: () => (client.$connect ? requireJoined(client) : undefined),
    write: (sql, value) => client.$executeRawUnsafe(sql, value),
    read: async (sql, values) =>
      (await client.$queryRawUnsafe(sql, ...values)).map(({ value }) => value),
  };
}

function prisma8Executor(client: Prisma8Client): Executor {
  const statement = (sql: string, values: string[]): Prisma8Statement => {
    const texts = sql.split(/\$\d/);
    return client.raw.sql(Object.assign(texts, { raw: texts }), ...values);
  };
  return {
    dialect: "postgres",
    refuseWrongHandle: () => (client.runtime ? requireJoined(client) : undefined),
    write: (sql, value) => client.execute(statement(sql, [value]).affectedCount().build()),
    async read(sql, values) {
      const plan = statement(sql, values).returnsRow({ value: "pg/text@1" }).build();
      const found: unknown[] = [];
      for await (const { value } of client.query(plan)) found.push(value);
      return found;
    },
  };
}
