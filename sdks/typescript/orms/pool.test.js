// A block joins only the pool, in a process where no block has joined an ORM.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";

import { outsideTransaction } from "handfast";

import { gate, onEachDatabase, openPrisma, openTypeorm } from "./support.js";

const fail = () => assert.fail("no credit");

onEachDatabase((stage) => {
  test("Prisma: batches of the same tick stay apart", async (t) => {
    const { orm, pool, close } = openPrisma(stage);
    t.after(close);
    const create = (id) => orm.item.create({ data: { id } });
    const batch = (id) => orm.$transaction([create(id), create(id + 10)]);
    const find = async (id) => (await orm.item.findUnique({ where: { id } }))?.id;
    const failing = stage.run(async (tx) => {
      await tx.join("db", pool);
      await Promise.all([outsideTransaction(() => batch(1)), batch(2)]);
      await Promise.all([batch(3), outsideTransaction(() => batch(4))]);
      const found = await Promise.all([outsideTransaction(() => find(2)), find(2), find(3)]);
      assert.deepEqual(found, [undefined, 2, 3]);
      fail();
    });
    await assert.rejects(failing, /no credit/);
    assert.deepEqual(await stage.ids(), [1, 4, 11, 14]);

    const [joined, start] = [[gate(), gate()], gate()];
    const block = (at, end) =>
      stage.run(async (tx) => {
        await tx.join("db", pool);
        joined[at].open();
        await start.opened;
        await batch(5 + at).then(end);
      });
    const ends = Promise.allSettled([block(0), block(1, fail)]);
    await Promise.all(joined.map(({ opened }) => opened));
    start.open();
    await ends;
    assert.deepEqual(await stage.ids(), [1, 4, 5, 11, 14, 15]);
  });

  test("Prisma: a transaction that another task begins later waits for its turn", async (t) => {
    const { orm, pool, put, close } = openPrisma(stage);
    t.after(close);
    const increment = (afterRead) =>
      orm.$transaction(async (db) => {
        const [{ id }] = await db.$queryRaw`SELECT id FROM item FOR UPDATE`;
        await afterRead?.();
        await db.item.updateMany({ data: { id: id + 1 } });
      });
    const batch = () =>
      orm.$transaction([orm.$executeRaw`UPDATE item SET id = id + 1`, orm.item.count()]);
    await orm.item.create({ data: { id: 0 } });
    await stage.run(async (tx) => {
      await tx.join("db", pool);
      const read = gate();
      const letOthersRun = async () => {
        read.open();
        // More statements than the other tasks have, on the connection that they share.
        for (let count = 0; count < 15; count++) await orm.item.count();
      };
      const later = [read.opened.then(increment), read.opened.then(batch)];
      await Promise.all([increment(letOthersRun), ...later]);
      // One that the open one awaits does not wait.
      await orm.$transaction(() =>
        increment()
          .then(batch)
          .then(() => put(orm, 9)),
      );
    });
    assert.deepEqual(await stage.ids(), [5, 9]);
  });

  test("Prisma: the application's tracing sees the calls in a block", async (t) => {
    const { orm, pool, close } = openPrisma(stage);
    t.after(close);
    for (const name of ["PRISMA_INSTRUMENTATION", "V7_PRISMA_INSTRUMENTATION"]) {
      const spans = [];
      const helper = {
        isEnabled: () => false,
        getTraceParent() {},
        getActiveContext() {},
        runInChildSpan: (span, work) => (spans.push(span.name), work()),
      };
      globalThis[name] = { helper };
      const count = () => orm.$transaction((db) => db.item.count());
      await stage.run((tx) => tx.join("db", pool).then(count));
      assert.equal(globalThis[name].helper, helper);
      Reflect.deleteProperty(globalThis, name);
      assert.ok(spans.includes("transaction") && spans.includes("operation"));
    }
  });

  if (stage.dialect === "postgres") {
    test("Prisma 6: the native engine's calls on a joined pool are refused", async (t) => {
      const require = createRequire(new URL("prisma-6/", import.meta.url));
      const { PrismaClient } = require("./node_modules/.generated");
      const { PrismaPg } = require("@prisma/adapter-pg");
      const { Pool } = require("pg");
      const [pool, other] = [0, 1].map(() => new Pool({ connectionString: stage.db.url }));
      const transactionOptions = { maxWait: 60_000, timeout: 60_000 };
      const open = (on) => new PrismaClient({ adapter: new PrismaPg(on), transactionOptions });
      const [orm, unrelated] = [open(pool), open(other)];
      t.after(async () => {
        await Promise.all([orm.$disconnect(), unrelated.$disconnect()]);
        await Promise.all([pool.end(), other.end()]);
      });
      const create = (on, id) => on.item.create({ data: { id } });
      const inBlock = (call) => stage.run((tx) => tx.join("db", pool).then(call));
      for (const call of [
        () => create(orm, 1),
        () => orm.$executeRaw`INSERT INTO item VALUES (1)`,
        () => orm.$transaction([create(orm, 1)]),
        () => orm.$transaction((inner) => create(inner, 1)),
      ]) {
        await assert.rejects(inBlock(call), /set `engineType = "client"`/);
      }
      await inBlock(() => outsideTransaction(() => create(orm, 2)));
      assert.equal((await inBlock(() => unrelated.item.count())).value, 1);
      await create(orm, 4);
      assert.deepEqual(await stage.ids(), [2, 4]);
    });
  }

  // Only once, because the SDK remembers a class that it has found.
  if (stage.dialect === "mysql") return;

  test("TypeORM: a DataSource that cannot be found is refused, until it joins", async (t) => {
    const { orm, pool, put, close } = await openTypeorm(stage);
    // As in a bundle.
    const require = createRequire(import.meta.url);
    const paths = Object.keys(require.cache).filter((path) => path.endsWith("/DataSource.js"));
    const hidden = Object.fromEntries(paths.map((path) => [path, require.cache[path]]));
    for (const path of paths) Reflect.deleteProperty(require.cache, path);
    t.after(() => (Object.assign(require.cache, hidden), close()));
    const write = (source) => stage.run((tx) => tx.join("db", source).then(() => put(orm, 1)));
    await assert.rejects(write(pool), /join the DataSource instead of its pool/);
    await stage.run(async (tx) => (await tx.join("db", pool)).query("INSERT INTO item VALUES (2)"));
    assert.deepEqual(await stage.ids(), [2]);
    await write(orm);
    assert.deepEqual(await stage.ids(), [1, 2]);
  });
});
