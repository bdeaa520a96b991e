// Databases of a test's own, on the servers that the environment names.

import { randomBytes } from "node:crypto";
import mysql2 from "mysql2/promise";
import pg from "pg";

export interface TestDatabase<Pool> extends AsyncDisposable {
  url: string;
  pool: Pool;
  /** Runs a statement outside any transaction. */
  rows(sql: string, params?: unknown[]): Promise<Record<string, unknown>[]>;
  drop(): Promise<void>;
}

function needs(variable: string): { skip: string | false } {
  const runs = process.env[variable] || process.env.HANDFAST_TEST_REQUIRED;
  return { skip: runs ? false : `${variable} is not set` };
}

/** The options of a test or suite that needs the server. */
export const needsPostgres = needs("HANDFAST_TEST_POSTGRES");
export const needsMysql = needs("HANDFAST_TEST_MYSQL");

// A pool's `end` does not wait for its sockets. If the database is dropped before they have closed,
// the server's last message is an error of the pool, which would fail the test.
pg.Pool.prototype.end = new Proxy(pg.Pool.prototype.end, {
  apply(end, pool: pg.Pool, args) {
    pool.on("error", () => undefined);
    return Reflect.apply(end, pool, args);
  },
});

function place(variable: string, index: number): { server: string; name: string; url: string } {
  const server = process.env[variable]?.split(",")[index];
  if (!server) throw new Error(`${variable} needs at least ${index + 1} addresses`);
  const name = `ts_${randomBytes(6).toString("hex")}`;
  const url = new URL(server);
  url.pathname = `/${name}`;
  return { server, name, url: url.href };
}

/** A new database on the first or second PostgreSQL server. */
export async function newPostgres(index = 0): Promise<TestDatabase<pg.Pool>> {
  const { server, name, url } = place("HANDFAST_TEST_POSTGRES", index);
  const admin = new pg.Pool({ connectionString: server, max: 1, allowExitOnIdle: true });
  await admin.query(`CREATE DATABASE ${name}`);
  const pool = new pg.Pool({ connectionString: url }).on("error", () => undefined);
  const rows = async (sql: string, params?: unknown[]) => (await pool.query(sql, params)).rows;
  const drop = async () => {
    const prepared = await rows("SELECT gid FROM pg_prepared_xacts WHERE database = $1", [name]);
    for (const { gid } of prepared) await rows(`ROLLBACK PREPARED ${pg.escapeLiteral(gid)}`);
    await pool.end();
    await admin.query(`DROP DATABASE ${name} WITH (FORCE)`);
    await admin.end();
  };
  return { url, pool, rows, drop, [Symbol.asyncDispose]: drop };
}

/** A new database on the MariaDB or MySQL server. */
export async function newMysql(): Promise<TestDatabase<mysql2.Pool>> {
  const { server, name, url } = place("HANDFAST_TEST_MYSQL", 0);
  const admin = await mysql2.createConnection(server);
  await admin.query(`CREATE DATABASE ${name}`);
  const pool = mysql2.createPool(url);
  const rows = async (sql: string, params?: unknown[]) =>
    (await pool.query(sql, params))[0] as Record<string, unknown>[];
  const drop = async () => {
    await pool.end();
    await admin.query("SET SESSION lock_wait_timeout = 10");
    await admin.query(`DROP DATABASE ${name}`).finally(() => admin.end());
  };
  return { url, pool, rows, drop, [Symbol.asyncDispose]: drop };
}
