// A single statement of one task, beside the nested transaction of another that has locked a row.

import assert from "node:assert/strict";
import process from "node:process";
import { after, before, describe, test } from "node:test";

import { because, gate, onEachDatabase, openPrisma, openTypeorm } from "./support.js";

const prisma = {
  open: openPrisma,
  read: (on, ...args) => on.$queryRawUnsafe(...args),
  write: (on, sql) => on.$executeRawUnsafe(sql),
};
const typeorm = {
  open: openTypeorm,
  read: (on, sql, ...values) => on.query(sql, values),
  write: (on, sql) => on.query(sql),
};

onEachDatabase((stage) => {
  // The pool comes first, because joining an ORM changes its class.
  for (const joined of ["pool", "orm"]) {
    describe(`Prisma's ${joined}`, () => suite(stage, joined, prisma));
    describe(`TypeORM's ${joined}`, () => suite(stage, joined, typeorm));
  }
});

function suite(stage, joined, { open, read, write }) {
  let app;
  before(async () => (app = await open(stage)));
  after(() => app.close());

  const add = (id) => write(app.orm, `UPDATE part SET item_id = item_id + 10 WHERE id = ${id}`);
  const values = async () =>
    (await stage.db.rows("SELECT item_id FROM part ORDER BY id")).map((row) => row.item_id);

  /** Runs `beside` or `inside` between the lock of row 1 and its update. Counts the warnings. */
  async function run(t, { beside, inside, value = "1", key = "id" }) {
    const { mock } = t.mock.method(process, "emitWarning", () => undefined);
    await stage.db.rows("INSERT INTO part VALUES (1, 0), (2, 0)");
    await stage.run(async (tx) => {
      await tx.join("db", app[joined]);
      const locked = gate();
      const other = locked.opened.then(beside);
      await app.nested(app.orm, async (db) => {
        const mark = stage.dialect === "mysql" ? "?" : "$1";
        await read(db, `SELECT id FROM part WHERE ${key} = ${mark} FOR UPDATE`, 1);
        locked.open();
        await other;
        await inside?.();
        await write(db, `UPDATE part SET item_id = ${value} WHERE id = 1`);
      });
    });
    return mock.calls.filter((call) => call.arguments[1]?.code === "HANDFAST_LOCKED_ROW").length;
  }

  const losses = { statement: () => add(1) };
  if (open === openPrisma) losses["list of one"] = () => app.orm.$transaction([add(1)]);
  for (const [name, beside] of Object.entries(losses)) {
    test(`a ${name} that would be lost aborts`, async (t) => {
      await assert.rejects(run(t, { beside }), because(/would overwrite/));
      assert.deepEqual(await values(), [0, 0]);
    });
  }

  for (const [name, options, warnings, expected] of [
    ["a write to another row passes", { beside: () => add(2) }, 0, [1, 10]],
    ["a write of the transaction's own code passes", { inside: () => add(1) }, 0, [1, 0]],
    ["a write that is kept warns", { beside: () => add(1), value: "item_id + 1" }, 1, [11, 0]],
    ["a read that cannot be repeated warns", { beside: () => add(2), key: "abs(id)" }, 1, [1, 10]],
  ]) {
    test(name, async (t) => {
      assert.equal(await run(t, options), warnings);
      assert.deepEqual(await values(), expected);
    });
  }
}
