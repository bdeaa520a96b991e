// What holds for every ORM, whether the block joins the ORM or only its pool.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";

import { AbortedError, Refusal } from "handfast";
import { steps } from "handfast/web";

import { sagaCall } from "../dist/test/service/support.js";
import { because, gate, onEachDatabase, openDrizzle, openPrisma, openTypeorm } from "./support.js";

const fail = () => assert.fail("no credit");
const tell = (tx, name) => tx.deliver(name, "shop", { do: `POST /${name}` });
const branchesOf = ({ transaction }) => transaction.branches.map(({ name }) => name);

onEachDatabase((stage) => {
  for (const [name, open] of Object.entries({
    "TypeORM 1": () => openTypeorm(stage),
    "TypeORM 0.3": () => openTypeorm(stage, "typeorm-0.3"),
    Prisma: (joins) => openPrisma(stage, joins === "orm"),
    Drizzle: () => openDrizzle(stage),
  })) {
    for (const joins of ["pool", "orm"]) {
      describe(`${name}, joined by its ${joins}`, () => suite(stage, open, joins));
    }
  }
});

function suite(stage, open, joins) {
  let app;
  before(async () => (app = await open(joins)));
  after(() => app.close());
  // With only its pool joined, the application goes on using the ORM's main object.
  const run = (block) =>
    stage.run(async (tx) => {
      const joined = await tx.join("db", app[joins]);
      return block(joins === "orm" ? joined : app.orm, tx);
    });

  test("its writes commit or abort with the block", async () => {
    const write = async (db) => {
      await app.put(db, 1);
      await app.put(app.orm, 2);
      await app.nested(app.orm, (inner) => app.put(inner, 3));
      await Promise.all([4, 5, 6].map((id) => app.put(app.orm, id)));
      assert.deepEqual([await app.count(db), await stage.ids()], [6, []]);
    };
    await assert.rejects(
      run((db) => write(db).then(fail)),
      /no credit/,
    );
    assert.deepEqual(await stage.ids(), []);
    await run(write);
    assert.deepEqual(await stage.ids(), [1, 2, 3, 4, 5, 6]);
  });

  test("a nested transaction that fails takes its writes and messages along", async () => {
    const done = await run(async (db, tx) => {
      await app.nested(db, async (outer) => {
        await app.put(outer, 1);
        await tell(tx, "kept");
        const failing = app.nested(outer, async (inner) => {
          await app.put(inner, 2);
          await tell(tx, "inner");
          await app.put(inner, 3);
          await (inner.query?.call
            ? inner.query("INSERT INTO item VALUES (1)")
            : app.put(inner, 1));
        });
        await assert.rejects(failing, because(/duplicate|unique/i));
      });
      const failing = app.nested(db, async (outer) => {
        await app.nested(outer, (inner) => app.put(inner, 4).then(() => tell(tx, "released")));
        fail();
      });
      await assert.rejects(failing, /no credit/);
      await app.put(db, 5);
    });
    assert.deepEqual(
      [await stage.ids(), branchesOf(done)],
      [
        [1, 5],
        ["db", "kept"],
      ],
    );
  });

  test("a rollback that would lose work beside it aborts", async () => {
    const failing = run(async (db) => {
      const [begun, written] = [gate(), gate()];
      const nested = app.nested(db, async () => (begun.open(), written.opened.then(fail)));
      await begun.opened.then(() => app.put(app.orm, 1)).finally(written.open);
      await nested.catch(() => null);
    });
    await assert.rejects(failing, (e) => e instanceof AbortedError && because(/would be lost/)(e));
    assert.deepEqual(await stage.ids(), []);
  });

  test("nested transactions that start together take turns", async () => {
    const append = () =>
      app.nested(app.orm, async (db) => {
        const count = await app.count(db);
        await app.nested(app.orm, (inner) => app.put(inner, count + 1));
      });
    const failing = () => app.nested(app.orm, (db) => app.put(db, 9).then(fail));
    await run(() => Promise.all([append(), assert.rejects(failing(), /no credit/), append()]));
    assert.deepEqual(await stage.ids(), [1, 2]);
  });

  test("a write after the block raises", async () => {
    const ended = gate();
    let late, leaked;
    await run((db) => {
      leaked = db;
      late = ended.opened.then(() => app.put(app.orm, 1));
    });
    ended.open();
    await assert.rejects(late, because(/has ended/));
    if (joins === "orm") {
      await assert.rejects(async () => app.put(leaked, 2), because(/has ended|released/));
      await assert.rejects(app.nested(leaked, (inner) => app.put(inner, 3)));
    }
    await app.put(app.orm, 4);
    assert.deepEqual(await stage.ids(), [4]);
  });

  test("blocks and other code that run at the same time stay apart", async () => {
    const [joined, start] = [[gate(), gate()], gate()];
    const block = (id, end) =>
      run(async () => {
        joined[id].open();
        await start.opened;
        await app.put(app.orm, id).then(end);
      });
    const ends = Promise.allSettled([block(0, fail), block(1)]);
    await Promise.all(joined.map(({ opened }) => opened));
    start.open();
    await Promise.all([app.put(app.orm, 2), ends]);
    assert.deepEqual(await stage.ids(), [1, 2]);
  });

  test("an outbox has the ORM's writes too", async () => {
    const deliver = [{ name: "tell", resource: "shop", do: "POST /tell" }];
    const options = { ask: { resource: "shop", call: "GET /ask" }, deliver };
    const outbox = (work) => stage.node.client.outbox(undefined, app[joins], options, work);
    await assert.rejects(
      outbox(() => app.put(app.orm, 1).then(fail)),
      /no credit/,
    );
    await outbox(() => app.put(app.orm, 2));
    assert.deepEqual(await stage.ids(), [2]);
  });

  test("a write does not overtake a `join` that is not awaited", async () => {
    const fresh = await open(joins);
    const failing = stage.run(async (tx) => {
      void tx.join("db", fresh[joins]);
      await Promise.all([
        fresh.put(fresh.orm, 1),
        fresh.nested(fresh.orm, (db) => fresh.put(db, 2)),
      ]);
      fail();
    });
    await assert.rejects(failing.finally(fresh.close), /no credit/);
    assert.deepEqual(await stage.ids(), []);
  });

  test("a message beside a nested transaction survives its rollback, or aborts", async () => {
    const running = run(async (db, tx) => {
      const [begun, told] = [gate(), gate()];
      const nested = app.nested(db, async () => {
        await app.put(app.orm, 1);
        begun.open();
        await told.opened.then(fail);
      });
      await begun.opened.then(() => tell(tx, "beside")).finally(told.open);
      await assert.rejects(nested, because(/no credit|would be lost/));
    });
    // With only its pool joined, the SDK does not see the calls of Prisma and Drizzle.
    const isExact = joins === "orm" || "createQueryRunner" in app.orm;
    if (isExact) assert.deepEqual(branchesOf(await running), ["db", "beside"]);
    else await assert.rejects(running, because(/would be lost/));
    assert.deepEqual(await stage.ids(), []);
  });

  if (joins === "orm") return;

  test("in a saga's step, a transaction that another task begins later waits", async () => {
    const step = steps({ pool: app.pool.promise?.() ?? app.pool, secret: false, onError() {} });
    const read = gate();
    const append = (afterRead) =>
      app.nested(app.orm, async (db) => {
        const count = await app.count(db);
        await afterRead?.(db);
        await app.put(db, count + 1);
      });
    const letOtherRun = async (db) => {
      read.open();
      // More statements than the other task has, on the connection that they share.
      for (let count = 0; count < 10; count++) await app.count(db);
    };
    const saga = step.saga("s", { version: 1, resource: "shop" }).transaction("a", {
      do: async () => void (await Promise.all([append(letOtherRun), read.opened.then(append)])),
    });
    const { status } = await step.mount(saga)(sagaCall("s/1/a", { gid: randomUUID() }));
    assert.deepEqual([status, await stage.ids()], [200, [1, 2]]);
  });

  test("its writes in a saga's transaction step commit only with the step", async () => {
    const step = steps({ pool: app.pool.promise?.() ?? app.pool, secret: false, onError() {} });
    const ends = [fail, () => Promise.reject(new Refusal()), () => undefined];
    const saga = step.saga("s", { version: 1, resource: "shop" }).transaction("a", {
      async do({ input }) {
        await app.put(app.orm, 1);
        await app.nested(app.orm, (inner) => app.put(inner, 2));
        await ends[input]();
      },
    });
    const [handler, seen] = [step.mount(saga), []];
    for (const input of ends.keys()) {
      const { status } = await handler(sagaCall("s/1/a", { gid: randomUUID(), input }));
      seen.push(`${status}: ${await stage.ids()}`);
    }
    assert.deepEqual(seen, ["500: ", "409: ", "200: 1,2"]);
  });
}
