import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { eq } from "drizzle-orm";
import * as my from "drizzle-orm/mysql-core";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";

import { createTable } from "../src/barrier.js";
import type { Connection } from "../src/database.js";
import { AbortedError, Decimal, Handfast, type Transaction } from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import { needsMysql, needsPostgres, newMysql, newPostgres } from "./support/databases.js";
import { until } from "./support/http.js";
import { echoService } from "./support/service.js";

const TABLE = "CREATE TABLE item (id integer PRIMARY KEY, n integer, price decimal(30, 20))";
const service = await echoService();
after(() => service.close());

for (const [dialect, needs, create] of [
  ["postgres", needsPostgres, newPostgres],
  ["mysql", needsMysql, newMysql],
] as const) {
  describe(dialect, needs, () => {
    let db: Awaited<ReturnType<typeof create>>;
    let node: TestNode;
    before(async () => {
      db = await create();
      await db.rows(TABLE);
      await createTable(db.pool);
      node = await startNode({ resources: { db: db.url, shop: service.resource } });
    });
    after(async () => {
      await node.stop();
      await db.drop();
    });
    const put = (client: Connection, id: number) =>
      client.query(`INSERT INTO item (id, n) VALUES (${id}, 0)`);
    const has = async (id: number) =>
      (await db.rows(`SELECT 1 FROM item WHERE id = ${id}`)).length === 1;
    const run = (block: (client: Connection, tx: Transaction) => unknown, deadlineMs?: number) =>
      node.client.transaction(undefined, async (tx) => block(await tx.join("db", db.pool), tx), {
        deadlineMs,
      });
    const outbox = {
      ask: { resource: "shop", call: "GET /ask" },
      deliver: [{ name: "tell", resource: "shop", do: "POST /tell" }],
    };

    test("the node's statements keep a decimal's digits", async () => {
      const price = new Decimal("1.12345678901234567891");
      const insert = `INSERT INTO item VALUES (0, 0, ${dialect === "mysql" ? "?" : "$1"})`;
      await node.client.transaction(undefined, (tx) => tx.sql("put", "db", [insert, [price]]), {
        ack: "applied",
      });
      const select = "SELECT price FROM item WHERE id = 0";
      const done = await node.client.run({
        branches: [{ name: "get", resource: "db", sql: [[select, [], { returns: true }]] }],
      });
      assert.deepEqual(done.rows("get"), [{ price: price.text }]);
    });

    test("joined work is visible after the block, and its connection is useless", async () => {
      let leaked: Connection | undefined;
      await run(async (client, tx) => {
        assert.equal((leaked = await tx.join("db", db.pool)), client);
        await put(client, 1);
        assert.equal(await has(1), false);
      });
      assert.ok(await has(1));
      await assert.rejects(put(leaked!, 2), /has ended/);
    });

    test("an error rolls back, more often than the pool has connections", async () => {
      for (let round = 0; round < 11; round += 1) {
        const failing = run((client) => put(client, 3).then(() => assert.fail("no credit")));
        await assert.rejects(failing, /no credit/);
      }
      assert.equal(await has(3), false);
    });

    test("a later branch that fails rolls the prepared work back", async () => {
      const failing = run(async (client, tx) => {
        await put(client, 4);
        await tx.reserve("r", "shop", { try: "POST /refuse", confirm: "PUT /a", cancel: "PUT /b" });
      });
      await assert.rejects(failing, { name: "AbortedError", branch: "r" });
      await put(db.pool, 4);
    });

    test("the application cannot end the transaction, but may use savepoints", async () => {
      await run(async (client) => {
        for (const sql of ["COMMIT", " /* x */ rollback", "begin", "-- x\nSTART TRANSACTION"]) {
          await assert.rejects(client.query(sql), /is not allowed here/);
        }
        assert.throws(() => (client as unknown as { release(): void }).release(), /not allowed/);
        await put(client, 5);
        await client.query("SAVEPOINT s");
        await assert.rejects(put(client, 5), /duplicate/i);
        await client.query("ROLLBACK TO SAVEPOINT s");
      });
      assert.ok(await has(5));
    });

    test("the deadline frees the rows of a block that hangs", async () => {
      const late = run(async (client) => {
        await put(client, 6);
        await db.rows("INSERT INTO item (id, n) VALUES (6, 1)");
      }, 2000);
      await assert.rejects(late, AbortedError);
      assert.deepEqual(await db.rows("SELECT n FROM item WHERE id = 6"), [{ n: 1 }]);
    });

    test("a block that the node has cut off gets the node's reason, not the driver's", async () => {
      const late = run(async (client) => {
        await put(client, 61);
        await db.rows("INSERT INTO item (id, n) VALUES (61, 1)");
        await put(client, 62);
      }, 2000);
      await assert.rejects(late, { name: "AbortedError", code: "deadline" });
    });

    test("a swallowed deadlock commits nothing of its victim", async () => {
      await Promise.all([7, 8].map((id) => put(db.pool, id)));
      let holding = 0;
      const cross = (first: number, second: number) => async (client: Connection) => {
        await client.query(`UPDATE item SET n = n + 1 WHERE id = ${first}`);
        holding += 1;
        await until(() => holding === 2);
        await client.query(`UPDATE item SET n = n + 1 WHERE id = ${second}`).catch(() => null);
        await put(client, first * 10).catch(() => null);
      };
      const ends = await Promise.allSettled([run(cross(7, 8)), run(cross(8, 7))]);
      const committed = ends.map(({ status }) => status === "fulfilled");
      assert.deepEqual([await has(70), await has(80)], committed);
      assert.ok(ends.some((end) => end.status === "rejected" && end.reason.outcome === "aborted"));
    });

    test("an outbox's statements behind a deadlock do not commit by themselves", async () => {
      await Promise.all([11, 12].map((id) => put(db.pool, id)));
      let holding = 0;
      const cross = (first: number, second: number) =>
        node.client.outbox(undefined, db.pool, outbox, async (client: Connection) => {
          const add = (id: number) => client.query(`UPDATE item SET n = n + 1 WHERE id = ${id}`);
          await add(first);
          holding += 1;
          await until(() => holding === 2);
          await Promise.allSettled([add(second), put(client, first * 10)]);
        });
      const ends = await Promise.allSettled([cross(11, 12), cross(12, 11)]);
      const committed = ends.map(({ status }) => status === "fulfilled");
      assert.deepEqual([await has(110), await has(120)], committed);
      assert.notEqual(committed[0], committed[1]);
    });

    test("an outbox sends what commits, and drops what does not", async () => {
      const hf = node.client;
      const work = (client: Connection) => put(client, 9);
      assert.ok((await hf.outbox(`${dialect}-sent`, db.pool, outbox, work)).ran);
      await assert.rejects(hf.outbox(`${dialect}-dropped`, db.pool, outbox, work), /duplicate/i);
      assert.equal((await hf.wait(`${dialect}-dropped`)).outcome, "aborted");
      assert.equal((await hf.outbox(`${dialect}-sent`, db.pool, outbox, work)).ran, false);
      await until(() => service.paths(`${dialect}-sent`).includes("/tell"));
    });

    test("an outbox has committed although the node is away", async () => {
      const impatient = new Handfast(node.url, { timeoutMs: 0 });
      const done = await impatient.outbox(undefined, db.pool, outbox, async (client) => {
        await node.kill();
        await put(client, 10);
      });
      await node.restart();
      assert.deepEqual([done.outcome, await has(10)], ["committed", true]);
    });
  });
}

const needsBoth = { skip: needsPostgres.skip || needsMysql.skip };

test("Drizzle moves an amount from PostgreSQL to MySQL", needsBoth, async () => {
  await using ledger = await newPostgres();
  await using shop = await newMysql();
  for (const db of [ledger, shop]) await db.rows(TABLE);
  await ledger.rows("INSERT INTO item VALUES (1, 100)");
  await using node = await startNode({ resources: { ledger: ledger.url, shop: shop.url } });
  const accounts = pgTable("item", { id: integer(), n: integer().notNull() });
  const orders = my.mysqlTable("item", { id: my.int(), n: my.int() });

  await node.client.transaction("order-42", async (tx) => {
    const from = drizzle(await tx.join("ledger", ledger.pool));
    const to = drizzleMysql(await tx.join("shop", shop.pool));
    const [account] = await from.select().from(accounts).where(eq(accounts.id, 1)).for("update");
    await from.update(accounts).set({ n: account!.n - 30 });
    await to.insert(orders).values({ id: 42, n: 30 });
    const refused = (error: Error) => /not allowed here/.test(String(error.cause));
    await assert.rejects(from.transaction(Promise.resolve), refused);
    await assert.rejects(to.transaction(Promise.resolve), refused);
  });
  const amounts = await Promise.all([ledger, shop].map((db) => db.rows("SELECT n FROM item")));
  assert.deepEqual(amounts, [[{ n: 70 }], [{ n: 30 }]]);
  const wrong = node.client.transaction(undefined, (tx) => tx.join("ledger", shop.pool));
  await assert.rejects(wrong, /is a postgres database, but the pool is for mysql/);
});

test("PostgreSQL's traps abort", needsPostgres, async () => {
  await using db = await newPostgres();
  await using other = await newPostgres();
  await db.rows("CREATE TABLE item (id integer UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  await createTable(db.pool);
  await using node = await startNode({ resources: { db: db.url, shop: service.resource } });
  const hf = node.client;
  for (const trap of ["SELECT 1 / 0", "NOTIFY x", "INSERT INTO item VALUES (1)"]) {
    const trapped = hf.transaction(undefined, async (tx) => {
      const client = await tx.join("db", db.pool);
      await client.query("INSERT INTO item VALUES (1)");
      await client.query(trap).catch(() => null);
    });
    await assert.rejects(trapped, (e) => e instanceof AbortedError && e.cause instanceof Error);
  }
  await assert.rejects(hf.transaction(undefined, (tx) => tx.join("db", other.pool)));

  const deliver = [{ name: "tell", resource: "shop", do: "POST /tell" }];
  const outbox = { ask: { resource: "shop", call: "GET /ask" }, deliver };
  const swallowed = hf.outbox("false-yes", db.pool, outbox, async (client) => {
    await client.query("SELECT 1 / 0").catch(() => null);
  });
  await assert.rejects(swallowed, /rolled back/);
  assert.equal((await hf.wait("false-yes")).outcome, "aborted");
  assert.deepEqual(await db.rows("SELECT * FROM item"), []);
  assert.equal(db.pool.idleCount, db.pool.totalCount);
});
