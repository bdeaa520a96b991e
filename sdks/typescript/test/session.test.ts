import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { eq } from "drizzle-orm";
import * as my from "drizzle-orm/mysql-core";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";
import mysql2 from "mysql2/promise";
import pg from "pg";

import { createTable } from "../src/barrier.js";
import type { Connection } from "../src/database.js";
import {
  AbortedError,
  Decimal,
  Handfast,
  type Transaction,
  localTransaction,
  outsideTransaction,
} from "../src/index.js";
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
        assert.equal(await outsideTransaction(() => has(1)), false);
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
        for (const sql of ["COMMIT", " /* x */ end;", "-- x\nXA END 'a'", "COMMIT AND CHAIN"]) {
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

    const tell = (tx: Transaction, name: string) =>
      tx.deliver(name, "shop", { do: `POST /${name}` });
    const branches = async (gid: string) =>
      (await node.client.get(gid)).branches!.map((one) => one.name);

    test("a write through the joined pool belongs to the transaction, or raises", async () => {
      let late = Promise.resolve<unknown>(null);
      let resume = () => {};
      const failing = run(async () => {
        await put(db.pool, 20);
        await db.rows(`INSERT INTO item (id) VALUES (${dialect === "mysql" ? "?" : "$1"})`, [21]);
        await localTransaction(db.pool, (client) => put(client, 22));
        await outsideTransaction(() => put(db.pool, 23));
        late = new Promise<void>((resolve) => (resume = resolve)).then(() => put(db.pool, 24));
        assert.fail("no credit");
      });
      await assert.rejects(failing, /no credit/);
      resume();
      await assert.rejects(late, /has ended/);
      assert.deepEqual(await db.rows("SELECT id FROM item WHERE id BETWEEN 20 AND 24"), [
        { id: 23 },
      ]);
    });

    test("a pool that has joined twice is refused", async () => {
      await run(async (client, tx) => {
        await put(await tx.join("db", db.pool, "second"), 25);
        await assert.rejects(put(db.pool, 26), /joined twice/);
        await put(client, 27);
      });
      assert.deepEqual([await has(25), await has(26), await has(27)], [true, false, true]);
    });

    test("after a rollback, writes raise and nothing commits", async () => {
      const failing = run(async (client) => {
        await put(client, 30);
        await assert.rejects(client.query("ROLLBACK"), /not allowed/);
        await assert.rejects(put(client, 31), /not allowed/);
        await assert.rejects(put(db.pool, 32), /not allowed/);
        await assert.rejects(client.query("COMMIT"), /not allowed/);
      });
      await assert.rejects(failing, AbortedError);
      assert.deepEqual(await db.rows("SELECT id FROM item WHERE id BETWEEN 30 AND 32"), []);
    });

    test("a commit cannot hide behind another statement, and text is no commit", async () => {
      const failing = run(async (client) => {
        await assert.rejects(client.query("INSERT INTO item (id) VALUES (33); COMMIT"), /`COMMIT`/);
        await assert.rejects(client.query("SELECT 'begin atomic'; COMMIT"), /`COMMIT`/);
        await client.query("SELECT '; COMMIT' /* ; COMMIT */");
        assert.fail("no credit");
      });
      await assert.rejects(failing, /no credit/);
      assert.equal(await has(33), false);
    });

    test("a delivery in a savepoint is sent unless that is rolled back", async () => {
      const { gid } = await run(async (client, tx) => {
        await client.query("SAVEPOINT a");
        await client.query("SAVEPOINT savepoint_b");
        await tell(tx, "dropped");
        await client.query("RELEASE SAVEPOINT savepoint_b");
        await client.query("ROLLBACK TO SAVEPOINT A");
        await tell(tx, "first");
        await client.query("RELEASE SAVEPOINT a");
        await tell(tx, "second");
      });
      assert.deepEqual(await branches(gid), ["db", "first", "second"]);
    });

    test("what a savepoint cannot settle aborts the transaction", async () => {
      const cases: [RegExp, (client: Connection, tx: Transaction) => Promise<unknown>][] = [
        [/nowhere/, (_, tx) => tx.deliver("a", "nowhere", { do: "POST /a" }).catch(() => null)],
        [/still open/, (client) => client.query("BEGIN")],
        [
          /would be lost/,
          async (client) => {
            await put(db.pool, 35);
            await client.query("ROLLBACK TO SAVEPOINT s").catch(() => null);
          },
        ],
      ];
      for (const [why, work] of cases) {
        const failing = run(async (client, tx) => {
          await put(client, 34);
          await client.query("SAVEPOINT s");
          await work(client, tx);
        });
        await assert.rejects(failing, (error: Error) => why.test(`${error} ${error.cause}`));
      }
      assert.equal(await has(34), false);
    });

    test("the deadline frees the rows of a block that hangs", async () => {
      const late = run(async (client) => {
        await put(client, 6);
        await outsideTransaction(() => db.rows("INSERT INTO item (id, n) VALUES (6, 1)"));
      }, 2000);
      await assert.rejects(late, AbortedError);
      assert.deepEqual(await db.rows("SELECT n FROM item WHERE id = 6"), [{ n: 1 }]);
    });

    test("a block that the node has cut off gets the node's reason, not the driver's", async () => {
      const late = run(async (client) => {
        await put(client, 61);
        await outsideTransaction(() => db.rows("INSERT INTO item (id, n) VALUES (61, 1)"));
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
      assert.ok(
        ends.some(
          (end) =>
            end.status === "rejected" && end.reason.outcome === "aborted" && end.reason.retryable,
        ),
      );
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
    for (const nested of [
      () => from.transaction((inner) => inner.delete(accounts).then(() => inner.rollback())),
      () => to.transaction((inner) => inner.delete(orders).then(() => inner.rollback())),
    ]) {
      await assert.rejects(nested, /Rollback/);
    }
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

test(
  "callbacks and prepared statements of mysql2 stay in the transaction",
  needsMysql,
  async () => {
    await using db = await newMysql();
    await db.rows(TABLE);
    await using node = await startNode({ resources: { db: db.url } });
    const [{ pool }, insert] = [db.pool, "INSERT INTO item (id) VALUES (?)"];
    let prepared: mysql2.PreparedStatementInfo | undefined;
    const failing = node.client.transaction(undefined, async (tx) => {
      const client = await tx.join("db", pool);
      prepared = await client.prepare(insert);
      await prepared.execute([1]);
      await db.pool.execute(insert, [2]);
      await new Promise((resolve) =>
        pool.getConnection((_, lent) =>
          lent.query(insert, [3], () => {
            pool.releaseConnection(lent);
            pool.query(insert, [4], resolve);
          }),
        ),
      );
      assert.equal((await pool.query("SELECT id FROM item").stream().toArray()).length, 4);
      assert.fail("no credit");
    });
    await assert.rejects(failing, /no credit/);
    await assert.rejects(prepared!.execute([5]), /has ended/);
    const reads = await Promise.all([1, 2].map(() => db.rows("SELECT id FROM item")));
    assert.deepEqual(reads, [[], []]);
  },
);

test("a MySQL connection is kept only after a successful `reset`", needsMysql, async () => {
  await using db = await newMysql();
  await db.rows(TABLE);
  await using node = await startNode({ resources: { db: db.url } });
  const connection = async () => (await db.rows("SELECT CONNECTION_ID() AS id"))[0]!.id;
  for (const [id, broken] of [undefined, ["no SQL"]].entries()) {
    let hasReset = false;
    const hf = new Handfast(node.url, {
      async fetch(url, init) {
        const response = await fetch(url, init);
        if (!String(url).endsWith("/branches")) return response;
        const session = (await response.json()) as { reset?: string[] };
        hasReset = session.reset !== undefined;
        return Response.json({ ...session, commit: undefined, reset: broken ?? session.reset });
      },
    });
    const { value: used } = await hf.transaction(undefined, async (tx) => {
      await (await tx.join("db", db.pool)).query(`INSERT INTO item (id) VALUES (${id})`);
      return connection();
    });
    assert.equal((await connection()) === used, hasReset && !broken);
  }
  assert.equal((await db.rows("SELECT id FROM item")).length, 2);
});

test("what is no pool is refused", async () => {
  await using node = await startNode();
  for (const source of [new pg.Client(), mysql2.createPoolCluster(), {}]) {
    const joining = node.client.transaction(undefined, (tx) => tx.join("db", source as never));
    await assert.rejects(joining, /cannot be kept in the transaction/);
  }
});
