/** Runs the outbox table's statements on an application's connection or ORM. None is imported. */

import { type Dialect, dialectOf, execute, requireTransaction } from "../database.js";
import { Block } from "../session/block.js";
import { SERVER_STATUS_IN_TRANS } from "../session/drivers/driver.js";
import { isJoinResult, targetOf } from "../session/joinable.js";
import { drizzle } from "../session/orms/drizzle.js";
import { currentScope } from "../session/scope.js";

const SERVER_STATUS_AUTOCOMMIT = 2;
const SUBJECT = "`withCommit`";
const UNSUPPORTED =
  "this object cannot reach the outbox table: give a connection of `pg`, `mysql2` or `mariadb`, " +
  "or a transaction of TypeORM, Prisma or Drizzle, on PostgreSQL, MariaDB or MySQL";
const NO_TRANSACTION =
  `${SUBJECT} needs an open transaction, and a pool or an ORM's main object would commit the ` +
  "request by itself: pass the connection after BEGIN, or the object that the ORM's transaction " +
  "gives to its callback";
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
  /** @throws TypeError only if it is certain that a statement would commit by itself. */
  refuseAutocommit(): Promise<void> | undefined;
  /** Runs a statement with one parameter. */
  write(sql: string, value: string): PromiseLike<unknown>;
  /** Runs a query for the one column `request`, and returns its values. */
  read(sql: string): Promise<unknown[]>;
}

interface DriverObject {
  query(sql: string, values?: unknown[]): Promise<unknown>;
  /** Of mysql2's objects with callbacks. */
  promise?(): DriverObject;
  getTransactionStatus?(): string | null;
  /** Of `mariadb`. */
  info?: { status: number };
  /** Of `mysql2/promise`. */
  connection?: { serverStatus?: number };
}

type Rows = { request: unknown }[];

interface DataSource {
  options: { type: string };
  manager: EntityManager;
}

interface EntityManager {
  dataSource?: DataSource;
  /** The name of `dataSource` in TypeORM 0.3. */
  connection: DataSource;
  queryRunner?: { isTransactionActive: boolean; connect(): Promise<DriverObject> };
  query(sql: string, values?: unknown[]): Promise<Rows>;
}

interface PrismaClient {
  _activeProvider: string;
  /** A transaction lacks it. */
  $connect?: unknown;
  $executeRawUnsafe(sql: string, value: string): PromiseLike<unknown>;
  $queryRawUnsafe(sql: string): PromiseLike<Rows>;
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

/** By the server's last response. Older versions of `pg` and `mysql2` do not keep that. */
function wasInAutocommit(db: DriverObject): boolean {
  if (dialectOf(db) === "postgres") return db.getTransactionStatus?.() === "I";
  const status = db.info?.status ?? db.connection?.serverStatus ?? 0;
  return (status & SERVER_STATUS_AUTOCOMMIT) !== 0 && (status & SERVER_STATUS_IN_TRANS) === 0;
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
    refuseAutocommit() {
      if (isPool) return requireJoined(source);
      // A BEGIN may still be on its way, so the server has the last word.
      return wasInAutocommit(db) ? requireTransaction(db, SUBJECT) : undefined;
    },
    // `execute` would leave a prepared statement in the session.
    write: (sql, value) => db.query(sql, [value]),
    read: async (sql) => (await execute(db, sql)).rows.map(([value]) => value),
  };
}

function typeormExecutor(manager: EntityManager): Executor {
  const source = manager.dataSource ?? manager.connection;
  return {
    dialect: dialectNamed(source.options.type),
    async refuseAutocommit() {
      const runner = manager.queryRunner;
      if (!runner) return requireJoined(source);
      if (runner.isTransactionActive) return;
      // TypeORM does not notice a BEGIN that is sent as a query.
      await requireTransaction(withPromises(await runner.connect()), SUBJECT);
    },
    write: (sql, value) => manager.query(sql, [value]),
    read: async (sql) => (await manager.query(sql)).map(({ request }) => request),
  };
}

function prismaExecutor(client: PrismaClient): Executor {
  return {
    dialect: dialectNamed(client._activeProvider),
    refuseAutocommit: () => (client.$connect ? requireJoined(client) : undefined),
    write: (sql, value) => client.$executeRawUnsafe(sql, value),
    read: async (sql) => (await client.$queryRawUnsafe(sql)).map(({ request }) => request),
  };
}

function prisma8Executor(client: Prisma8Client): Executor {
  const statement = (texts: string[], ...values: string[]): Prisma8Statement =>
    client.raw.sql(Object.assign(texts, { raw: texts }), ...values);
  return {
    dialect: "postgres",
    refuseAutocommit: () => (client.runtime ? requireJoined(client) : undefined),
    write(sql, value) {
      return client.execute(statement(sql.split("$1"), value).affectedCount().build());
    },
    async read(sql) {
      const plan = statement([sql]).returnsRow({ request: "pg/text@1" }).build();
      const values: unknown[] = [];
      for await (const { request } of client.query(plan)) values.push(request);
      return values;
    },
  };
}
