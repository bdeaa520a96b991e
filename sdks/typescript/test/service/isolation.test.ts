// The isolation level of a saga's functions.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { execute } from "../../src/database.js";
import {
  type Connection,
  Handfast,
  type IsolationLevel,
  barrier,
  outsideTransaction,
  saga,
} from "../../src/index.js";
import { Refusal, steps } from "../../src/web.js";
import { DATABASES, type Database, gate, number, sagaCall } from "./support.js";

const SETTINGS = { version: 1, resource: "r" } as const;
const QUIET = { secret: false, onError: () => undefined } as const;

const total = async (db: Connection) =>
  Number((await execute(db, "SELECT sum(n) FROM counter")).rows[0]?.[0]);

async function prepared(open: () => Promise<Database>): Promise<Database> {
  const db = await open();
  await barrier.createTable(db.pool);
  await db.rows("CREATE TABLE counter (id int PRIMARY KEY, n int)");
  await db.rows("INSERT INTO counter VALUES (1, 0)");
  return db;
}

test("a level is not stored, and is refused where it cannot apply", () => {
  const declare = (isolation?: IsolationLevel) =>
    saga("s", { version: 1 }).afterCommit("a", { isolation, do: () => 1 });
  assert.deepEqual(declare("serializable").definition(), declare().definition());
  assert.throws(() => declare("snapshot" as never), /must be one of "read committed"/);
  assert.throws(() => new Handfast().worker(declare("serializable")), /give the saga a `pool`/);
  const external = { isolation: "serializable", do: () => 1 } as never;
  assert.throws(() => saga("s", { version: 1 }).external("a", external), /has no transaction/);
});

for (const { name, needs, open } of DATABASES) {
  describe(name, needs, () => {
    test("a step, its undo and a delivery have their level, and no later one does", async () => {
      await using database = await prepared(open);
      const seen: boolean[] = [];
      const work = async ({ db }: { db: Connection }) => {
        const before = await total(db);
        await outsideTransaction(() => database.rows("UPDATE counter SET n = n + 1"));
        seen.push((await total(db)) > before);
      };
      const defaultSeesCommits = name === "PostgreSQL";
      const isolation = defaultSeesCommits ? "repeatable read" : "read committed";
      const step = steps({ pool: database.pool, ...QUIET });
      const route = step.mount(
        step
          .saga("s", SETTINGS)
          .transaction("a", { isolation, do: work, undo: work })
          .transaction("plain", { do: work })
          .afterCommit("later", { isolation, do: work }),
      );
      await route(sagaCall("s/1/a"));
      await route(sagaCall("s/1/a", { kind: "undo" }));
      await route(sagaCall("s/1/later", { gid: "delivery" }));
      await route(sagaCall("s/1/plain", { gid: "plain" }));
      assert.deepEqual(seen, [
        !defaultSeesCommits,
        !defaultSeesCommits,
        !defaultSeesCommits,
        defaultSeesCommits,
      ]);
    });

    test("no refusal or result counts after a caught conflict or a ROLLBACK", async () => {
      await using database = await prepared(open);
      const conflict =
        name === "MySQL"
          ? "SIGNAL SQLSTATE '40001'"
          : "DO $$ BEGIN RAISE serialization_failure; END $$";
      const step = steps({ pool: database.pool, ...QUIET });
      let version = 0;
      const statuses = async (statement: string, end: "refuses" | "returns") => {
        const work = async ({ db }: { db: Connection }) => {
          await db.query("SAVEPOINT careful");
          await db.query(statement).catch(() => db.query("ROLLBACK TO careful").catch(String));
          if (end === "refuses") throw new Refusal("no credit");
        };
        const declared = step.saga("s", { ...SETTINGS, version: ++version });
        const handlers = [step.handler(work), step.mount(declared.transaction("a", { do: work }))];
        const call = () => sagaCall(`s/${version}/a`, { gid: crypto.randomUUID() });
        return Promise.all(handlers.map(async (handler) => (await handler(call())).status));
      };
      assert.deepEqual(await statuses(conflict, "refuses"), [500, 500]);
      assert.deepEqual(await statuses(conflict, "returns"), [500, 500]);
      assert.deepEqual(await statuses("ROLLBACK", "refuses"), [500, 500]);
      assert.deepEqual(await statuses("INSERT INTO counter VALUES (1, 0)", "refuses"), [409, 409]);
    });

    test("a conflict is retried, even if it is caught, and each step counts once", async () => {
      await using database = await prepared(open);
      const bothHaveRead = gate();
      let readers = 0;
      const step = steps({ pool: database.pool, ...QUIET });
      const route = step.mount(
        step.saga("s", SETTINGS).transaction("a", {
          isolation: "serializable",
          async do({ db }) {
            const n = await total(db);
            if (++readers === 2) bothHaveRead.open();
            await bothHaveRead.opened;
            await db.query(`UPDATE counter SET n = ${n + 1}`).catch(() => {
              throw new Refusal("the update has failed");
            });
          },
        }),
      );
      const call = async (gid: string) => (await route(sagaCall("s/1/a", { gid }))).status;
      assert.deepEqual((await Promise.all(["x", "y"].map(call))).sort(), [200, 500]);
      assert.deepEqual([await call("x"), await call("y")], [200, 200]);
      // Duplicates meet at the barrier's row, where all but one may fail.
      assert.ok((await Promise.all(["z", "z", "z"].map(call))).includes(200));
      assert.equal(await call("z"), 200);
      assert.equal(await number(database, "SELECT n FROM counter"), 3);
    });
  });
}
