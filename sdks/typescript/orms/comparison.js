// Each scenario runs in the ORM's own transaction and in a block, and must end alike.

import assert from "node:assert/strict";
import { test } from "node:test";

import { sql } from "drizzle-orm";
import * as mysqlCore from "drizzle-orm/mysql-core";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import * as pgCore from "drizzle-orm/pg-core";
import { outsideTransaction } from "handfast";
import pg from "pg";

import { openDrizzle, openPrisma, openTypeorm } from "./support.js";

const noReplica = () => assert.fail("a replica was used");

/** Routes as `@prisma/extension-read-replicas` does. */
const replicas = (client) =>
  client.$extends({
    client: { $primary: () => client, $replica: noReplica },
    query: {
      $allOperations: ({ operation, args, query, __internalParams }) =>
        __internalParams.transaction || operation !== "count" ? query(args) : noReplica(),
    },
  });

export function compareWithOwnTransactions(stage) {
  async function compare({ nested }, source, work) {
    const ends = [];
    const block = (tx) => tx.join("db", source).then(work);
    for (const run of [
      () => nested(source, work),
      () => stage.run(block).then(({ value }) => value),
    ]) {
      for (const table of ["part", "item"]) await stage.db.rows(`DELETE FROM ${table}`);
      await stage.db.rows("INSERT INTO item VALUES (1), (2)");
      const result = await run().catch((error) => [error.constructor.name, error.code]);
      ends.push({ result, ids: await stage.ids() });
    }
    assert.deepEqual(ends[1], ends[0]);
    return ends[0].result;
  }

  test("Prisma behaves as in its own transaction", async (t) => {
    const app = openPrisma(stage);
    t.after(() => app.close());
    const deleteMany = ({ args, query }) => query({ ...args, where: { id: 1 } });
    const scoped = app.orm.$extends({
      query: { item: { deleteMany } },
      result: { item: { twice: { needs: { id: true }, compute: ({ id }) => 2 * id } } },
    });
    const clear = async (db) => [await db.item.deleteMany(), (await db.item.findFirst()).twice];
    assert.deepEqual(await compare(app, scoped, clear), [{ count: 1 }, 4]);
    const putAndCount = (db) => app.put(db, 3).then(() => app.count(db));
    assert.equal(await compare(app, replicas(scoped), putAndCount), 3);
    assert.equal((await compare(app, app.orm, (db) => app.put(db, 1)))[1], "P2002");

    await assert.rejects(
      stage.run((tx) => tx.join("db", replicas(app.orm).$extends({}))),
      /apply `readReplicas` last/,
    );
  });

  test("the ORM's default isolation level applies", async (t) => {
    // Each is not the default of its database.
    const [ofPrisma, ofTypeorm, count] =
      stage.dialect === "mysql"
        ? ["ReadCommitted", "READ COMMITTED", 3]
        : ["RepeatableRead", "REPEATABLE READ", 2];
    for (const open of [
      () => openPrisma(stage, false, { isolationLevel: ofPrisma }),
      () => openTypeorm(stage, "typeorm", { isolationLevel: ofTypeorm }),
    ]) {
      const app = await open();
      t.after(() => app.close());
      const countAfterRival = (id) => async (db) => {
        await app.count(db);
        await outsideTransaction(() => stage.db.rows(`INSERT INTO item VALUES (${id})`));
        return app.count(db);
      };
      assert.equal(await compare(app, app.orm, countAfterRival(3)), count);
      const ask = { resource: "shop", call: "GET /ask" };
      const outbox = stage.node.client.outbox(undefined, app.orm, { ask }, countAfterRival(4));
      assert.equal((await outbox).value, count + 1);
    }
  });

  test("Drizzle behaves as in its own transaction", async (t) => {
    const app = openDrizzle(stage);
    t.after(() => app.close());
    const [core, drizzle, table, int] =
      stage.dialect === "mysql"
        ? [mysqlCore, drizzleMysql, mysqlCore.mysqlTable, mysqlCore.int]
        : [pgCore, drizzlePostgres, pgCore.pgTable, pgCore.integer];
    const [part, logged] = [table("part", { id: int(), itemId: int() }), []];
    const logger = { logQuery: (text) => logged.push(text) };
    const primary = drizzle(app.pool, { casing: "snake_case", logger });
    const source = core.withReplicas(primary, [{ select: noReplica }]);
    const work = async (db) => {
      logged.length = 0;
      await db.insert(part).values({ id: 1, itemId: 2 });
      return [await db.select().from(part), logged.length];
    };
    assert.deepEqual(await compare(app, source, work), [[{ id: 1, itemId: 2 }], 2]);
    await compare(app, source, async (db) => await db.execute(sql`INSERT INTO item VALUES (1)`));
  });

  test("TypeORM behaves as in its own transaction", async (t) => {
    const [{ url }, logged] = [stage.db, []];
    const replication = { master: { url }, slaves: [{ url }] };
    const replicated = await openTypeorm(stage, "typeorm", { replication });
    const app = stage.dialect === "mysql" ? await openTypeorm(stage) : replicated;
    t.after(() => Promise.all([...new Set([app, replicated])].map((one) => one.close())));
    if (app !== replicated) {
      const joining = stage.run((tx) => tx.join("db", replicated.orm));
      await assert.rejects(joining, /cannot be kept in the transaction/);
    }
    app.orm.logger.logQuery = (text) => logged.push(text);
    const work = async (manager) => {
      logged.length = 0;
      await app.put(manager, 3);
      return [await app.count(manager), [...logged]];
    };
    assert.equal((await compare(app, app.orm, work))[0], 3);
    await compare(app, app.orm, (manager) => manager.insert("item", { id: 1 }));
  });

  if (stage.dialect !== "postgres") return;

  test("a table lock in a nested transaction precedes the snapshot", async (t) => {
    const options = "-c default_transaction_isolation=serializable";
    const pool = new pg.Pool({ connectionString: stage.db.url, options });
    t.after(() => pool.end());
    const work = (id) => async (db) => {
      const rival = await stage.db.pool.connect();
      await outsideTransaction(() => rival.query(`BEGIN; INSERT INTO item VALUES (${id})`));
      await db.query("SET LOCAL app.tenant = 'a'; BEGIN");
      await assert.rejects(db.query("LOCK TABLE item NOWAIT"), { code: "55P03" });
      await db.query("ROLLBACK; BEGIN");
      await rival.query("COMMIT").finally(() => rival.release());
      const read = "SELECT concat(count(*), current_setting('app.tenant')) AS seen FROM item";
      assert.equal((await db.query(`LOCK TABLE item; ${read}`))[1].rows[0].seen, `${id}a`);
      await db.query("UPDATE item SET id = id + 10; COMMIT");
    };
    // The second would fail if PostgreSQL had not seen the end of the first.
    for (const id of [1, 2]) await stage.run((tx) => tx.join("db", pool).then(work(id)));
  });
}
