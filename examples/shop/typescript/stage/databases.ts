// The shop's databases, and a PostgreSQL of its own if none is given.

import { execFileSync } from "node:child_process";
import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import pg from "pg";

import type { Command } from "./process.js";

export const SCHEMAS = {
  stock: `
    CREATE TABLE items (name text PRIMARY KEY, price int NOT NULL, stock int NOT NULL);
    INSERT INTO items VALUES ('book', 12, 1000)`,
  orders: `
    CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, count int NOT NULL,
      total int NOT NULL, booked boolean NOT NULL DEFAULT false);
    CREATE TABLE revenue (total int NOT NULL);
    INSERT INTO revenue VALUES (0)`,
  payments: `
    CREATE TABLE cards (name text PRIMARY KEY, balance int NOT NULL);
    CREATE TABLE receipts (order_id text NOT NULL);
    INSERT INTO cards VALUES ('alice', 10000), ('bob', 20)`,
};

/** Runs statements on a connection of their own, and returns the rows. */
export async function query(url: string, sql: string): Promise<Record<string, unknown>[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query(sql)).rows;
  } finally {
    await client.end();
  }
}

/** Drops a database, with what a node that was stopped has left prepared in it. */
export async function drop(server: string, url: string): Promise<void> {
  const prepared = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
  for (const { gid } of await query(url, prepared)) {
    await query(url, `ROLLBACK PREPARED ${pg.escapeLiteral(String(gid))}`);
  }
  await query(server, `DROP DATABASE ${new URL(url).pathname.slice(1)} WITH (FORCE)`);
}

/** Initialises a server in the directory, and returns the command that runs it. */
export function ownPostgres(directory: string, port: number): Command {
  // Debian keeps these programs off the PATH.
  const debian = "/usr/lib/postgresql";
  const versions = existsSync(debian) ? readdirSync(debian).sort().reverse() : [];
  const PATH = [process.env.PATH, ...versions.map((one) => join(debian, one, "bin"))].join(":");
  const [data, env] = [join(directory, "postgres"), { PATH, LC_ALL: "C" }];
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : undefined;
  mkdirSync(data);
  if (user) {
    chmodSync(directory, 0o711);
    chownSync(data, user.uid, user.gid);
  }
  const init = ["-D", data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"];
  execFileSync("initdb", init, { env, cwd: directory, stdio: "pipe", ...user });
  const args = ["-D", data, "-h", "127.0.0.1", "-p", `${port}`, "-k", ""];
  args.push("-c", "max_prepared_transactions=100");
  return { program: "postgres", args, env, user, ready: /ready to accept/, stop: "SIGINT" };
}
