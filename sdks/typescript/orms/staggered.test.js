// Transactions without a callback, which tasks of one block begin at different times.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate } from "node:timers";

import { because, gate, onEachDatabase, openTypeorm } from "./support.js";

onEachDatabase((stage) => {
  for (const name of ["typeorm", "typeorm-0.3"]) describe(name, () => suite(stage, name));
});

function suite(stage, name) {
  let app;
  before(async () => (app = await openTypeorm(stage, name)));
  after(() => app.close());

  const run = (block) =>
    stage.run(async (tx) => {
      await app.put(await tx.join("db", app.orm), 0);
      await block();
    });
  const begin = async () => {
    const runner = app.orm.createQueryRunner();
    await runner.startTransaction();
    return runner;
  };
  const lock = async (runner) => (await runner.query("SELECT id FROM item FOR UPDATE"))[0].id;
  const increment = async (runner, whileLocked) => {
    const id = await lock(runner);
    await whileLocked?.();
    await runner.query(`UPDATE item SET id = ${id + 1}`);
    await runner.commitTransaction();
  };

  test("one that another task begins later waits for its turn", async () => {
    const locked = gate();
    const letOtherRun = async () => {
      locked.open();
      // More statements than the other task has, on the connection that they share.
      for (let count = 0; count < 10; count++) await app.count(app.orm);
    };
    await run(() =>
      Promise.all([
        begin().then((runner) => increment(runner, letOtherRun)),
        locked.opened.then(begin).then(increment),
      ]),
    );
    assert.deepEqual(await stage.ids(), [2]);
  });

  test("two that one task begins, and that lock side by side, abort", async () => {
    const failing = run(async () => {
      const runners = [await begin(), await begin()];
      await Promise.allSettled(runners.map((runner) => increment(runner)));
    });
    await assert.rejects(failing, because(/end one before you begin the other/));
    assert.deepEqual(await stage.ids(), []);
  });

  test("one that the open one awaits does not wait", async () => {
    await run(async () => {
      const outer = await begin();
      await lock(outer);
      await increment(await begin());
      await increment(outer);
    });
    assert.deepEqual(await stage.ids(), [2]);
  });

  test("one that a callback begins does not wait, and aborts if both lock", async () => {
    const inCallback = (work) => new Promise((resolve) => setImmediate(() => resolve(work())));
    const around = (first) =>
      run(async () => {
        const outer = await begin();
        await first(outer);
        await inCallback(() => begin().then(increment));
        await outer.commitTransaction();
      });
    await assert.rejects(around(lock), because(/end one before you begin the other/));
    await around(({ manager }) => app.count(manager));
    assert.deepEqual(await stage.ids(), [1]);
  });

  test("two that take no locks can be interleaved", async () => {
    await run(async () => {
      const runners = [await begin(), await begin()];
      for (const [at, { manager }] of runners.entries()) await app.put(manager, at + 1);
      for (const runner of runners) await runner.commitTransaction();
    });
    assert.deepEqual(await stage.ids(), [0, 1, 2]);
  });
}
