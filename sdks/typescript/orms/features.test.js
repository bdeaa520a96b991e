// The hooks and special features of each ORM.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { AbortedError, Handfast, UnknownError, outsideTransaction } from "handfast";

import { compareWithOwnTransactions } from "./comparison.js";
import { because, gate, onEachDatabase, openDrizzle, openPrisma, openTypeorm } from "./support.js";

const fail = () => assert.fail("no credit");

/** Closes the ORM after the test. */
async function using(t, opening) {
  const app = await opening;
  t.after(() => app.close());
  return app;
}

onEachDatabase((stage) => {
  compareWithOwnTransactions(stage);

  for (const name of ["typeorm", "typeorm-0.3"]) {
    test(`${name}: subscribers write inside, and hear only a known outcome`, async (t) => {
      const { orm, put } = await using(t, openTypeorm(stage, name));
      const heard = [];
      let next = 100;
      orm.subscribers.push({
        afterInsert: ({ manager }) => manager.query(`INSERT INTO item VALUES (${next++})`),
        beforeTransactionCommit: ({ manager }) =>
          manager.query(`INSERT INTO item VALUES (${next++})`),
        afterTransactionCommit: async ({ manager }) => heard.push(await manager.count("item")),
        afterTransactionRollback: () => heard.push("rollback"),
      });
      const block = (id) => async (tx) => {
        await put(await tx.join("db", orm), id);
        await put(orm, id + 1);
        assert.deepEqual(heard, []);
      };
      await assert.rejects(
        stage.run((tx) => block(1)(tx).then(fail)),
        /no credit/,
      );
      assert.deepEqual([heard.splice(0), await stage.ids()], [["rollback", "rollback"], []]);
      await stage.run(block(1));
      assert.deepEqual(heard.splice(0), [6, 6]);

      const losesAnswer = async (url, init) => {
        const response = await fetch(url, init);
        return url.endsWith(":commit") ? Promise.reject(new Error("lost")) : response;
      };
      const hf = new Handfast(stage.node.url, { fetch: losesAnswer, timeoutMs: 0 });
      const unknown = await hf.transaction(undefined, block(3)).catch((error) => error);
      assert.ok(unknown instanceof UnknownError);
      assert.deepEqual(heard, []);
      // The row is locked until the commit is applied.
      await stage.db.rows("INSERT INTO item VALUES (3)").then(fail, () => null);
    });

    test(`${name}: with only its pool joined, subscribers hear only a known outcome`, async (t) => {
      const { orm, pool, put } = await using(t, openTypeorm(stage, name));
      const heard = [];
      orm.subscribers.push({
        afterTransactionCommit: async ({ manager }) => heard.push(await manager.count("item")),
        afterTransactionRollback: () => heard.push("rollback"),
      });
      const block = async (tx) => {
        await tx.join("db", pool);
        await orm.transaction((manager) => put(manager, 1));
        await put(orm, 2);
        assert.deepEqual(heard, []);
      };
      await assert.rejects(
        stage.run((tx) => block(tx).then(fail)),
        /no credit/,
      );
      assert.deepEqual([heard.splice(0), await stage.ids()], [["rollback", "rollback"], []]);
      await stage.run(block);
      assert.deepEqual(heard, [2, 2]);
    });

    test(`${name}: in a called service, subscribers hear of no commit`, async (t) => {
      const { orm, put } = await using(t, openTypeorm(stage, name));
      const heard = [];
      orm.subscribers.push({
        beforeTransactionCommit: () => heard.push("before"),
        afterTransactionCommit: () => heard.push("commit"),
      });
      await stage.run(async (tx) => {
        const work = async (called) => put(await called.join("db", orm), 1);
        tx.joined((await stage.node.client.join(tx.headers(), work)).headers);
      });
      assert.deepEqual([heard, await stage.ids()], [["before"], [1]]);
    });

    test(`${name}: locks, query runners and isolation levels`, async (t) => {
      const { orm, put } = await using(t, openTypeorm(stage, name, { poolSize: 1 }));
      await stage.run(async (tx) => {
        const manager = await tx.join("db", orm);
        assert.equal(await tx.join("db", orm), manager);
        await manager.find("item", { lock: { mode: "pessimistic_write" } });
        for (const [id, end] of [[1, "commitTransaction"], [2, "rollbackTransaction"], [3]]) {
          const runner = orm.createQueryRunner();
          await runner.startTransaction("READ COMMITTED");
          await put(runner.manager, id);
          await runner[end]?.();
          await runner.release();
        }
        await assert.rejects(manager.queryRunner.commitTransaction(), /not allowed/);
      });
      const strict = stage.run(async (tx) => {
        await tx.join("db", orm);
        await orm.transaction("SERIALIZABLE", (manager) => put(manager, 4));
      });
      await assert.rejects(strict, /weaker level than serializable/);
      const rolledBack = stage.run(async (tx) => {
        const manager = await tx.join("db", orm);
        await assert.rejects(manager.queryRunner.rollbackTransaction(), /not allowed/);
        await assert.rejects(put(manager, 5), /not allowed/);
      });
      await assert.rejects(rolledBack, AbortedError);
      assert.deepEqual(await stage.ids(), [1]);
    });
  }

  test("Prisma: extensions, batches and a new connection", async (t) => {
    const { orm } = await using(t, openPrisma(stage, true));
    const create = async ({ args, query }) => {
      await orm.item.create({ data: { id: args.data.id + 100 } });
      return query(args);
    };
    const audited = orm.$extends({ query: { item: { create } } });
    const block = async (tx) => {
      const db = await tx.join("db", audited);
      await db.item.create({ data: { id: 1 } });
      await db.$transaction([db.$executeRaw`INSERT INTO item VALUES (${2})`, db.item.count()]);
      const twice = [3, 3].map((id) => db.item.createMany({ data: { id } }));
      await assert.rejects(db.$transaction(twice), /unique/i);
      assert.deepEqual(await db.item.findUnique({ where: { id: 1 } }).parts(), []);
    };
    await assert.rejects(
      stage.run((tx) => block(tx).then(fail)),
      /no credit/,
    );
    await orm.$disconnect();
    await assert.rejects(
      stage.run((tx) => block(tx).then(fail)),
      /no credit/,
    );
    await stage.run(block);
    assert.deepEqual(await stage.ids(), [1, 2, 101]);
  });

  test("Prisma: batches of the same tick stay apart", async (t) => {
    const app = await using(t, openPrisma(stage));
    const batch = (id) => app.orm.$transaction([app.orm.item.create({ data: { id } })]);
    const failing = stage.run(async (tx) => {
      await tx.join("db", app.orm);
      await Promise.all([outsideTransaction(() => batch(1)), batch(2)]);
      await Promise.all([batch(3), outsideTransaction(() => batch(4))]);
      fail();
    });
    await assert.rejects(failing, /no credit/);
    assert.deepEqual(await stage.ids(), [1, 4]);
  });

  test("Prisma: the client of an interactive transaction is refused", async (t) => {
    const { orm } = await using(t, openPrisma(stage, true));
    const joining = orm.$transaction((inner) => stage.run((tx) => tx.join("db", inner)));
    await assert.rejects(joining, /cannot join/);
  });

  test("Drizzle: prepared statements, iterators, isolation levels", async (t) => {
    const { orm, item, put } = await using(t, openDrizzle(stage));
    const prepared = orm.insert(item).values({ id: 1 }).prepare("put");
    const failing = stage.run(async (tx) => {
      const db = await tx.join("db", orm);
      await prepared.execute();
      await db.transaction((inner) => put(inner, 2), { isolationLevel: "read committed" });
      const strict = db.transaction(fail, { isolationLevel: "serializable" });
      await assert.rejects(strict, because(/weaker level/));
      const [select, ids] = [db.select().from(item), []];
      for await (const { id } of select.iterator?.() ?? (await select)) ids.push(id);
      assert.deepEqual(ids, [1, 2]);
      fail();
    });
    await assert.rejects(failing, /no credit/);
    assert.deepEqual(await stage.ids(), []);
  });

  test("TypeORM: a stream reads the block's writes", async (t) => {
    const { orm, put } = await using(t, openTypeorm(stage));
    await stage.run(async (tx) => {
      const manager = await tx.join("db", orm);
      await put(manager, 1);
      const stream = await manager.createQueryBuilder("item", "item").stream();
      assert.deepEqual(
        (await stream.toArray()).map((row) => row.item_id),
        [1],
      );
    });
  });

  test("the result of `join` keeps its session if the pool joins again", async (t) => {
    for (const [at, open] of [openTypeorm, openPrisma, openDrizzle].entries()) {
      const { orm, put } = await using(t, open(stage));
      await stage.run(async (tx) => {
        const first = await tx.join("db", orm);
        const failing = stage.run(async (inner) => {
          await put(await inner.join("db", orm), 0);
          await put(first, 10 + at);
          fail();
        });
        await assert.rejects(failing, /no credit/);
        await put(await tx.join("db", orm, "second"), 20 + at);
        await put(first, 30 + at);
      });
    }
    assert.deepEqual(await stage.ids(), [10, 11, 12, 20, 21, 22, 30, 31, 32]);
  });

  test("a message for an abort does not wait for its nested transaction", async (t) => {
    const { orm } = await using(t, openDrizzle(stage));
    const gid = randomUUID();
    const failing = stage.node.client.transaction(gid, async (tx) => {
      const db = await tx.join("db", orm);
      const sql = [["INSERT INTO item VALUES (1)"]];
      await db.transaction(() => tx.deliver("sorry", "db", { when: "aborted", do: { sql } }));
      fail();
    });
    await assert.rejects(failing, /no credit/);
    await stage.node.settle(gid);
    assert.deepEqual(await stage.ids(), [1]);
  });

  test("a nested transaction can await one that a worker begins", async (t) => {
    for (const [at, open] of [openPrisma, openDrizzle].entries()) {
      const { orm, put, nested } = await using(t, open(stage));
      await stage.run(async (tx) => {
        const db = await tx.join("db", orm);
        await nested(db, () => outsideTransaction(() => nested(db, (own) => put(own, at))));
      });
    }
    assert.deepEqual(await stage.ids(), [0, 1]);
  });

  test("Prisma: the wait for a turn does not count against `maxWait`", async (t) => {
    const { orm, put } = await using(t, openPrisma(stage));
    await stage.run(async (tx) => {
      const db = await tx.join("db", orm);
      const options = { maxWait: 1 };
      await Promise.all([
        db.$transaction((own) => put(own, 1).then(() => setTimeout(5))),
        db.$transaction((own) => put(own, 2), options),
        db.$transaction([put(db, 3), put(db, 4)], options),
      ]);
    });
    assert.deepEqual(await stage.ids(), [1, 2, 3, 4]);
  });

  if (stage.dialect === "postgres") {
    test("nested transactions that await each other are told the cure", async (t) => {
      const { orm } = await using(t, openTypeorm(stage));
      const stalled = stage.run(async (tx) => {
        const [{ pid }] = await (await tx.join("db", orm)).query("SELECT pg_backend_pid() AS pid");
        const [first, second] = [orm.createQueryRunner(), orm.createQueryRunner()];
        await Promise.all([first.connect(), second.connect()]);
        const begun = [first.query("BEGIN"), second.query("BEGIN")];
        await begun[0];
        // As the deadline does.
        await Promise.all([...begun, stage.db.rows(`SELECT pg_terminate_backend(${pid})`)]);
      });
      await assert.rejects(stalled, because(/waited for another to end/));
    });

    test("Prisma: local settings belong to their nested transaction", async (t) => {
      const { orm } = await using(t, openPrisma(stage));
      const read = () => orm.$queryRaw`
        SELECT concat(current_setting('app.tenant', true), current_setting('lock_timeout')) AS seen`;
      // As in Prisma's example of row security.
      const readAs = (tenant) =>
        orm.$transaction([
          orm.$executeRaw`SELECT set_config('app.tenant', ${tenant}, TRUE)`,
          orm.$executeRaw`SET LOCAL lock_timeout = '9min'`,
          orm.$executeRaw`SET LOCAL transaction_read_only = on`,
          read(),
        ]);
      const { value } = await stage.run(async (tx) => {
        await tx.join("db", orm);
        await orm.$executeRaw`SET LOCAL lock_timeout = '7min'`;
        const inside = await Promise.all([readAs("a"), readAs("b")]);
        return [...inside.map((results) => results.at(-1)), await read()];
      });
      assert.deepEqual(
        value.map(([{ seen }]) => seen),
        ["a9min", "b9min", "7min"],
      );
    });
  }

  test("the result of `join` works in the transaction from any scope", async (t) => {
    for (const open of [openTypeorm, openPrisma, openDrizzle]) {
      const { orm, put, nested } = await using(t, open(stage));
      const joined = gate();
      const elsewhere = joined.opened.then(async ({ db }) => {
        await put(db, 1);
        await nested(db, (inner) => put(inner, 2));
      });
      const failing = stage.run(async (tx) => {
        joined.open({ db: await tx.join("db", orm) });
        await elsewhere.then(fail);
      });
      await assert.rejects(failing, /no credit/);
      assert.deepEqual(await stage.ids(), []);
    }
  });
});
