// A single statement of one task, beside the nested transaction of another that has locked a row.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { after, before, describe, test } from "node:test";

import { LockedRows } from "../dist/src/guesses/index.js";
import { because, gate, onEachDatabase, openPrisma, openTypeorm } from "./support.js";

const withoutContext = AsyncLocalStorage.snapshot();

const prisma = {
  open: openPrisma,
  read: (on, ...args) => on.$queryRawUnsafe(...args),
  write: (on, ...args) => on.$executeRawUnsafe(...args),
};
const typeorm = {
  open: openTypeorm,
  read: (on, sql, ...values) => on.query(sql, values),
  write: (on, sql, ...values) => on.query(sql, values),
};

onEachDatabase((stage) => {
  before(async () => {
    const add = "UPDATE part SET item_id = item_id + 10 WHERE id = 1";
    const isMysql = stage.dialect === "mysql";
    const body = (end) =>
      isMysql ? `BEGIN ${add}; ${end} END` : `LANGUAGE plpgsql AS 'BEGIN ${add}; ${end} END'`;
    const action = isMysql ? add : "EXECUTE FUNCTION on_entry()";
    for (const sql of [
      "CREATE VIEW piece AS SELECT * FROM part",
      "CREATE TABLE entry (id integer)",
      `CREATE PROCEDURE add_ten() ${body("")}`,
      `CREATE FUNCTION added() RETURNS integer ${isMysql ? "DETERMINISTIC" : ""} ${body("RETURN 1;")}`,
      ...(isMysql ? [] : [`CREATE FUNCTION on_entry() RETURNS trigger ${body("RETURN NEW;")}`]),
      `CREATE TRIGGER on_entry AFTER INSERT ON entry FOR EACH ROW ${action}`,
    ]) {
      await stage.db.rows(sql);
    }
  });
  // The pool comes first, because joining an ORM changes its class.
  for (const joined of ["pool", "orm"]) {
    describe(`Prisma's ${joined}`, () => suite(stage, joined, prisma));
    describe(`TypeORM's ${joined}`, () => suite(stage, joined, typeorm));
  }
});

function suite(stage, joined, { open, read, write }) {
  let app;
  /** Sends a statement as the callback of a queue does. */
  let lost;
  before(async () => (app = await open(stage)));
  after(() => app.close());

  const add = (id) => write(app.orm, `UPDATE part SET item_id = item_id + 10 WHERE id = ${id}`);
  const values = async () =>
    (await stage.db.rows("SELECT item_id FROM part ORDER BY id")).map((row) => row.item_id);

  const mark = stage.dialect === "mysql" ? "?" : "$1";
  const lockBy = (key) => (db) =>
    read(db, `SELECT id FROM part WHERE ${key} = ${mark} FOR UPDATE`, 1);

  /** Runs `beside` or `inside` between the lock of row 1 and its update. */
  async function run(t, options) {
    const { beside, inside, lock = lockBy("id"), isAwaited, isOverdue = isAwaited } = options;
    const { value = "1" } = options;
    const [locked, blocked, { blockerOf }] = [gate(), gate(), LockedRows.prototype];
    t.mock.method(
      LockedRows.prototype,
      "startTimer",
      (end) => isOverdue && Promise.resolve().then(end),
    );
    t.mock.method(LockedRows.prototype, "blockerOf", function (...args) {
      const blocker = blockerOf.apply(this, args);
      if (blocker) blocked.open();
      return blocker;
    });
    await stage.db.rows("INSERT INTO part VALUES (1, 0), (2, 0)");
    await stage.run(async (tx) => {
      await tx.join("db", app[joined]);
      const connection = await tx.join("db", app.pool);
      lost = (sql) => withoutContext(() => connection.query(sql));
      const other = locked.opened.then(beside);
      await app.nested(app.orm, async (db) => {
        await lock(db);
        locked.open();
        await (isAwaited ? other : Promise.race([other, blocked.opened]));
        await inside?.();
        await write(db, `UPDATE part SET item_id = ${value} WHERE id = 1`);
      });
      await other;
    });
  }

  const writes = {
    statement: () => add(1),
    view: () => write(app.orm, "UPDATE piece SET item_id = item_id + 10 WHERE id = 1"),
    trigger: () => write(app.orm, "INSERT INTO entry VALUES (1)"),
    procedure: () => write(app.orm, "CALL add_ten()"),
    function: () => read(app.orm, "SELECT added()"),
  };
  if (open === openPrisma) writes["list of one"] = () => app.orm.$transaction([add(1)]);
  for (const [name, beside] of Object.entries(writes)) {
    test(`a write through a ${name} waits`, async (t) => {
      await run(t, { beside });
      assert.deepEqual(await values(), [11, 0]);
    });
  }

  const second = mark.replace("1", "2");
  const update = (db) => write(db, `UPDATE part SET item_id = ${mark} WHERE id = ${second}`, 5, 1);
  const skip = (db) => read(db, "SELECT id FROM part ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED");
  const comparable = { read: lockBy("id"), update, ...(stage.dialect !== "mysql" && { skip }) };
  for (const [name, lock] of Object.entries(comparable)) {
    test(`a lock outlasts a slow provider: ${name}`, async (t) => {
      const inside = () => read(app.orm, "SELECT 1");
      await run(t, { lock, beside: writes.statement, inside, isOverdue: true });
      assert.deepEqual(await values(), [11, 0]);
    });
    if (lock === update) continue;
    test(`a write without context to the row of a locking ${name} aborts`, async (t) => {
      const running = run(t, {
        lock,
        beside: () => lost("INSERT INTO entry VALUES (1)"),
        isAwaited: true,
      });
      await assert.rejects(running, because(/could overwrite/));
      assert.deepEqual(await values(), [0, 0]);
    });
  }

  test("increments of one row add up", async (t) => {
    await run(t, { lock: update, beside: writes.statement, value: "item_id + 1" });
    assert.deepEqual(await values(), [16, 0]);
  });

  const count = () => read(app.orm, "SELECT count(*), round(avg(id)) FROM part");
  for (const [name, options, expected] of [
    ["a write of the transaction's own code passes", { inside: () => add(1) }, [1, 0]],
    ["a read does not wait", { beside: count, isAwaited: true, isOverdue: false }, [1, 0]],
    ["a write waits for an update", { lock: update, beside: writes.view }, [11, 0]],
  ]) {
    test(name, async (t) => {
      await run(t, options);
      assert.deepEqual(await values(), expected);
    });
  }

  const unknown = lockBy("abs(id)");
  for (const [name, lock] of Object.entries({ ...comparable, skip, unknown })) {
    test(`work without context on other rows passes the lock "${name}"`, async (t) => {
      const { mock } = t.mock.method(process, "emitWarning", () => undefined);
      const warnings = () =>
        mock.calls.filter((call) => call.arguments[1]?.code === "HANDFAST_LOCKED_ROW").length;
      const beside = async () => {
        await lost("SELECT abs(id) FROM part");
        await lost("INSERT INTO item VALUES (1)");
        assert.equal(warnings(), 0);
        await lost("UPDATE item SET id = 2");
        await lost("UPDATE part SET item_id = item_id + 10 WHERE id = 2");
        await lost("UPDATE part SET item_id = item_id + 10 WHERE id = 2");
      };
      await run(t, { lock, beside, isAwaited: true });
      assert.deepEqual(await values(), [1, 20]);
      assert.equal(warnings(), name in comparable ? 0 : 1);
    });
  }

  if (open !== openTypeorm) return;
  test("a save that has waited can fail alone", async (t) => {
    await run(t, { beside: () => assert.rejects(app.put(app.orm, undefined)) });
    assert.deepEqual(await values(), [1, 0]);
  });

  test("a write that still waits at the block's end aborts", async (t) => {
    t.mock.method(LockedRows.prototype, "startTimer", () => undefined);
    const runner = app.orm.createQueryRunner();
    let other;
    const running = stage.run(async (tx) => {
      await tx.join("db", app[joined]);
      const locked = gate();
      other = locked.opened.then(writes.statement).catch((error) => error);
      await runner.startTransaction();
      await lockBy("abs(id)")(runner);
      locked.open();
      await count();
    });
    await assert.rejects(running, because(/a write waited/));
    assert.match((await other).message, /a write waited/);
    await runner.release();
  });
}
