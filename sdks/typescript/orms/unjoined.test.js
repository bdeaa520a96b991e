// An ORM that writes in a block, a step or a handler whose transaction it is no part of.

import assert from "node:assert/strict";
import { test } from "node:test";

import { outsideTransaction } from "handfast";
import { steps } from "handfast/web";

import { sagaCall } from "../dist/test/service/support.js";
import { because, onEachDatabase, openDrizzle, openPrisma, openTypeorm } from "./support.js";

const isRefused = because(/not part of the transaction.*`outsideTransaction`/);

onEachDatabase((stage) => {
  for (const [name, open] of Object.entries({
    Prisma: openPrisma,
    TypeORM: openTypeorm,
    Drizzle: openDrizzle,
  })) {
    test(`${name}: in a block, it reads, and writes only outside or after its join`, async (t) => {
      const { orm, put, count, nested, close } = await open(stage);
      t.after(close);
      const write = async (id) => await put(orm, id);
      // The `mariadb` driver is known only from its first join.
      await stage.run((tx) => tx.join("db", orm));
      await stage.run(async (tx) => {
        await assert.rejects(write(1), isRefused);
        await assert.rejects(
          nested(orm, async (inner) => await put(inner, 2)),
          isRefused,
        );
        await outsideTransaction(() => write(3));
        assert.equal(await count(orm), 1);
        await tx.join("db", orm);
        await write(4);
      });
      await write(5);
      assert.deepEqual(await stage.ids(), [3, 4, 5]);
    });

    test(`${name}: a handler and a step that were given another pool fail`, async (t) => {
      const { orm, put, close } = await open(stage);
      t.after(close);
      const errors = [];
      const onError = (error) => errors.push(error);
      const step = steps({ pool: stage.db.pool, secret: false, onError });
      const work = async () => void (await put(orm, 1));
      const saga = step.saga("s", { version: 1, resource: "r" }).transaction("a", { do: work });
      for (const handler of [step.handler(work), step.mount(saga)]) {
        assert.equal((await handler(sagaCall("s/1/a"))).status, 500);
      }
      assert.deepEqual(errors.map(isRefused), [true, true]);
      assert.deepEqual(await stage.ids(), []);
    });
  }
});
