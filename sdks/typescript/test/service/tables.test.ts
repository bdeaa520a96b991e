// A database user who may not create tables.

import assert from "node:assert/strict";
import { test } from "node:test";

import mysql2 from "mysql2/promise";
import pg from "pg";

import { type Pool, barrier, createFenceTable, outboxTable } from "../../src/index.js";
import { startNode } from "../../src/testing.js";
import { DATABASES, number } from "./support.js";

for (const { name, needs, open } of DATABASES) {
  test(`${name}: tables that exist need no right to create them`, needs, async () => {
    await using db = await open();
    await using node = await startNode();
    const start = async (pool: Pool, projection: string) => {
      await barrier.createTable(pool);
      await createFenceTable(pool);
      await outboxTable.createTable(pool);
      const apply = async (connection: { query(sql: string): Promise<unknown> }) =>
        void (await connection.query("INSERT INTO entry VALUES (1)"));
      const model = { name: projection, version: 1, tables: [], apply };
      await node.client.events.projector(pool, model).catchUp();
    };
    await db.rows("CREATE TABLE entry (n int)");
    await node.client.events.append([{ stream: "s", type: "A", data: {} }]);
    await start(db.pool, "first");

    const url = new URL(db.url);
    const user = (url.username = url.password = url.pathname.slice(1));
    const isMysql = name === "MySQL";
    // With a wildcard as its host, the account would lose against an anonymous local one.
    const [current] = isMysql ? await db.rows("SELECT USER() AS name") : [];
    const account = isMysql ? `${user}@'${String(current?.name).split("@")[1]}'` : user;
    await db.rows(`CREATE USER ${account} ${isMysql ? "IDENTIFIED BY" : "PASSWORD"} '${user}'`);
    const pool = isMysql
      ? mysql2.createPool(url.href)
      : new pg.Pool({ connectionString: url.href });
    try {
      if (!isMysql) await db.rows("REVOKE CREATE ON SCHEMA public FROM PUBLIC");
      const tables = isMysql ? `${user}.*` : "ALL TABLES IN SCHEMA public";
      await db.rows(`GRANT SELECT, INSERT, UPDATE, DELETE ON ${tables} TO ${account}`);
      await start(pool, "second");
      assert.equal(await number(db, "SELECT count(*) FROM entry"), 2);
    } finally {
      await pool.end();
      if (!isMysql) await db.rows(`DROP OWNED BY ${account}`);
      await db.rows(`DROP USER ${account}`);
    }
  });
}
