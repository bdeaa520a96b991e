// Prisma 8, with a pool of its own and with the application's.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { Pool, openPrisma8 } from "./prisma-8/client.js";
import { because, onEachDatabase } from "./support.js";

const fail = () => assert.fail("no credit");
const put = (on, id) => on.orm.public.item.create({ id });

function suite(stage) {
  test("its writes and nested transactions end with the block", async (t) => {
    const prisma = openPrisma8({ url: stage.db.url });
    t.after(() => prisma.close());
    const failing = stage.run(async (tx) => {
      void tx.join("db", prisma);
      await put(prisma, 1);
      await prisma.transaction((inner) => put(inner, 2));
      fail();
    });
    await assert.rejects(failing, /no credit/);
    await stage.run(async (tx) => {
      const db = await tx.join("db", prisma);
      await Promise.allSettled([
        db.transaction((inner) => put(inner, 3).then(fail)),
        db.transaction((inner) => put(inner, 4)),
      ]);
    });
    const ask = { resource: "shop", call: "POST /ask" };
    await stage.node.client.outbox(undefined, prisma, { ask }, (db) => put(db, 5));
    assert.deepEqual(await stage.ids(), [4, 5]);
  });

  test("the result of `join` stays in the block after a lost context", async (t) => {
    const prisma = openPrisma8({ url: stage.db.url });
    t.after(() => prisma.close());
    const withoutContext = AsyncLocalStorage.snapshot();
    await put(prisma, 1);
    const failing = stage.run(async (tx) => {
      const db = await tx.join("db", prisma);
      const { item } = db.orm.public;
      await withoutContext(async () => {
        await put(db, 2);
        await item.createAll([{ id: 3 }]);
        for await (const row of item.createAll([{ id: 4 }])) assert.equal(row.id, 4);
        await item.where({ id: 1 }).deleteAll();
        await db.transaction((inner) => put(inner, 5));
        await db.execute(db.sql.public.item.insert([{ id: 6 }]).build());
        await db.runtime().execute(db.sql.public.item.insert([{ id: 7 }]).build());
        const ids = (await item.all()).map(({ id }) => id);
        assert.deepEqual(ids.sort(), [2, 3, 4, 5, 6, 7]);
      });
      fail();
    });
    await assert.rejects(failing, /no credit/);
    assert.deepEqual(await stage.ids(), [1]);
  });

  test("its writes are refused in a block that has not joined it", async (t) => {
    const prisma = openPrisma8({ url: stage.db.url });
    t.after(() => prisma.close());
    await assert.rejects(
      stage.run(() => put(prisma, 1)),
      because(/not part of the transaction/),
    );
    await stage.run(async () => assert.deepEqual(await prisma.orm.public.item.all(), []));
  });

  test("it keeps a block's connection after another has died", async (t) => {
    const pool = new Pool({ connectionString: stage.db.url });
    t.after(() => pool.end());
    // Prisma checks a connection that is older than its client.
    const dead = await pool.connect();
    dead.release();
    const check = t.mock.method(dead, "query", () =>
      Promise.reject(new Error("Query read timeout")),
    );
    const prisma = openPrisma8({ pg: pool });
    await put(prisma, 1);
    assert.equal(check.mock.callCount(), 1);
    await stage.run(async (tx) => {
      const client = await tx.join("db", pool);
      const listeners = client.listenerCount("end");
      await put(prisma, 2);
      assert.equal(client.listenerCount("end"), listeners);
    });
    assert.deepEqual(await stage.ids(), [1, 2]);
  });
}

onEachDatabase(suite, {}, ["postgres"]);
