// `withCommit` in the own transactions of each driver and ORM.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { beforeEach, test } from "node:test";

import { localTransaction, outboxTable } from "handfast";
import { readOutbox } from "handfast/testing";
import mysql from "mysql2";

import { openPrisma8 } from "./prisma-8/client.js";
import { gate, mariadb, onEachDatabase, openDrizzle, openPrisma, openTypeorm } from "./support.js";

const TEXT = "it's \\' \"? $1 :a {{b}} \0 é 😀";
const fail = () => assert.fail("no credit");

function openDriver(pool, close = () => undefined) {
  return { orm: pool, nested: localTransaction, close };
}

function openMysqlWithCallbacks({ db }) {
  const pool = mysql.createPool(db.url);
  const nested = (on, work) => localTransaction(on.promise(), (one) => work(one.connection));
  return { orm: pool, nested, close: () => pool.promise().end() };
}

function openMariadb({ db }) {
  const pool = mariadb.createPool(`${db.url.replace(/^mysql:/, "mariadb:")}?connectionLimit=2`);
  return openDriver(pool, () => pool.end());
}

async function openQueryRunner(stage) {
  const { orm, close } = await openTypeorm(stage);
  const nested = (on, work) => on.transaction((manager) => work(manager.queryRunner));
  return { orm, nested, close };
}

function openPrisma6({ db }) {
  const require = createRequire(new URL("prisma-6/", import.meta.url));
  const { PrismaClient } = require("./node_modules/.generated");
  const { PrismaPg } = require("@prisma/adapter-pg");
  const orm = new PrismaClient({
    adapter: new PrismaPg({ connectionString: db.url }),
    transactionOptions: { maxWait: 60_000, timeout: 60_000 },
  });
  const nested = (on, work) => on.$transaction(work);
  return { orm, nested, close: () => orm.$disconnect(), cannotJoin: true };
}

function openNewPrisma({ db }) {
  const orm = openPrisma8({ url: db.url });
  return { orm, nested: (on, work) => on.transaction(work), close: () => orm.close() };
}

const ORMS = {
  "TypeORM 1": openTypeorm,
  "TypeORM 0.3": (stage) => openTypeorm(stage, "typeorm-0.3"),
  "TypeORM's QueryRunner": openQueryRunner,
  "Prisma 7": openPrisma,
  Drizzle: openDrizzle,
};
const LIBRARIES = {
  postgres: {
    pg: ({ db }) => openDriver(db.pool),
    ...ORMS,
    "Prisma 6": openPrisma6,
    "Prisma 8": openNewPrisma,
  },
  mysql: {
    mysql2: ({ db }) => openDriver(db.pool),
    "mysql2 with callbacks": openMysqlWithCallbacks,
    mariadb: openMariadb,
    ...ORMS,
  },
};

onEachDatabase((stage) => {
  const cancel = (db, gid) => stage.node.client.withCommit(db).cancel(gid, { reason: TEXT });
  const requests = (...gids) => gids.map((gid) => ({ cancel: gid, reason: TEXT }));
  beforeEach(() => stage.db.rows("DROP TABLE IF EXISTS handfast_outbox"));

  for (const [name, open] of Object.entries(LIBRARIES[stage.dialect])) {
    test(`${name}: a request ends with its transaction`, async (t) => {
      const { orm, nested, close, cannotJoin } = await open(stage);
      t.after(close);
      const missing = nested(orm, (db) => cancel(db, "missing"));
      await assert.rejects(missing, /handfast_outbox[^]*`handfast outbox schema`/);
      await outboxTable.createTable(stage.db.pool);

      await assert.rejects(cancel(orm, "alone"), /needs an open transaction/);
      const failing = nested(orm, (db) => cancel(db, "undone").then(fail));
      await assert.rejects(failing, /no credit/);
      await nested(orm, async (db) => {
        await cancel(db, "b");
        await cancel(db, "a");
        assert.deepEqual(await readOutbox(db), requests("b", "a"));
        assert.deepEqual(await readOutbox(stage.db.pool), []);
      });
      assert.deepEqual(await readOutbox(orm), requests("b", "a"));
      if (cannotJoin) return;

      const unjoined = stage.run(() => cancel(orm, "alone"));
      await assert.rejects(unjoined, /needs an open transaction/);
      const inBlock = async (tx) => {
        await cancel(await tx.join("db", orm), "joined");
        await cancel(orm, "main");
      };
      const aborted = stage.run((tx) => inBlock(tx).then(fail));
      await assert.rejects(aborted, /no credit/);
      await stage.run(inBlock);
      assert.deepEqual(await readOutbox(orm), requests("b", "a", "joined", "main"));
    });

    test(`${name}: no request outlives the failure of another task`, async (t) => {
      const { orm, nested, close } = await open(stage);
      t.after(close);
      await outboxTable.createTable(stage.db.pool);
      const besideFailure = async (work) => {
        let task;
        const failing = nested(orm, (db) =>
          Promise.all([(task = work(db)), (async () => fail())()]),
        );
        await assert.rejects(failing, /no credit/);
        return task;
      };
      await assert.rejects(besideFailure((db) => readOutbox(db).then(() => cancel(db, "late"))));
      // Each library takes its own number of microtasks to send the rollback.
      for (let microtasks = 0; microtasks < 40; microtasks += 1) {
        await besideFailure(async (db) => {
          for (let left = microtasks; left > 0; left -= 1) await null;
          await cancel(db, `after-${microtasks}`).catch(() => undefined);
        });
      }
      await nested(orm, (db) => Promise.all(["a", "a", "a"].map((gid) => cancel(db, gid))));
      assert.deepEqual(await readOutbox(orm), requests("a", "a", "a"));
    });
  }

  test("a task of a failed transaction does not insert into the connection's next one", async () => {
    const { pool } = stage.db;
    await outboxTable.createTable(pool);
    const { open, opened } = gate();
    let task;
    const failing = localTransaction(pool, async (db) => {
      task = opened.then(() => cancel(db, "late"));
      fail();
    });
    await assert.rejects(failing, /no credit/);
    await localTransaction(pool, async (db) => {
      await cancel(db, "next");
      open();
      await assert.rejects(task, /has rolled back/);
    });
    assert.deepEqual(await readOutbox(pool), requests("next"));
  });

  test("a connection whose driver keeps no state is refused without a transaction", async (t) => {
    const { pool } = stage.db;
    await outboxTable.createTable(pool);
    const db = await (pool.getConnection?.() ?? pool.connect());
    t.after(() => db.release());
    // As in older versions of the drivers.
    const methods = ["query", "execute", "beginTransaction", "escapeLiteral"];
    const old = Object.fromEntries(
      methods.filter((name) => name in db).map((name) => [name, db[name].bind(db)]),
    );
    await assert.rejects(cancel(old, "alone"), /needs an open transaction/);
    await db.query("BEGIN");
    await Promise.all([cancel(old, "begun"), cancel(old, "begun")]);
    await db.query("COMMIT");
    await db.query("BEGIN");
    const rollback = db.query("ROLLBACK");
    await assert.rejects(cancel(old, "late"), /needs an open transaction/);
    await rollback;
    assert.deepEqual(await readOutbox(pool), requests("begun", "begun"));
  });

  test("a connection is refused until it has begun a transaction", async (t) => {
    await outboxTable.createTable(stage.db.pool);
    const { orm, close } = await openTypeorm(stage);
    const runner = orm.createQueryRunner();
    t.after(() => runner.release().then(close));
    for (const db of [runner, await runner.connect()]) {
      await assert.rejects(cancel(db, "alone"), /needs an open transaction/);
      await runner.query("BEGIN");
      await cancel(db, "begun");
      await runner.query("COMMIT");
    }
    assert.deepEqual(await readOutbox(orm), requests("begun", "begun"));
  });

  if (stage.dialect === "postgres") return;

  test("a transaction that an error has ended is refused", async (t) => {
    await outboxTable.createTable(stage.db.pool);
    const db = await stage.db.pool.getConnection();
    t.after(() => db.release());
    await db.query("BEGIN");
    // An error has no status, so the driver keeps the last one, as after a deadlock.
    await assert.rejects(db.query("CREATE TABLE item (id integer)"));
    await assert.rejects(cancel(db, "alone"), /needs an open transaction/);
    assert.deepEqual(await readOutbox(db), []);
  });

  test("the settings of a session do not change a request", async (t) => {
    await outboxTable.createTable(stage.db.pool);
    const { orm: other, close } = openMariadb(stage);
    t.after(close);
    for (const pool of [stage.db.pool, other]) {
      const db = await pool.getConnection();
      try {
        await assert.rejects(cancel(db, "alone"), /needs an open transaction/);
        await db.query("SET NAMES latin1, sql_mode = 'NO_BACKSLASH_ESCAPES', autocommit = 0");
        await cancel(db, "a");
        assert.deepEqual(await readOutbox(db), requests("a"));
      } finally {
        db.destroy();
      }
    }
  });
});
