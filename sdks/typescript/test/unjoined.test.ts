// Writes on connections that are no part of the block, step or handler in which they are sent.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, beforeEach, describe, test } from "node:test";
import mysql2 from "mysql2";
import pg from "pg";

import { borrow } from "../src/database.js";
import {
  type Connection,
  Participant,
  type Pool,
  Refusal,
  barrier,
  outsideTransaction,
} from "../src/index.js";
import { surelyWrites } from "../src/session/statements.js";
import { type TestNode, startNode } from "../src/testing.js";
import { steps } from "../src/web.js";
import { DATABASES, type Database, gate, number, sagaCall } from "./service/support.js";

const INSERT = "INSERT INTO entry VALUES (1)";
const REFUSED = /not part of the transaction.*`outsideTransaction`/;

test("only a statement that is meant to change data counts as a write", () => {
  for (const code of [
    ...["insert into t values (1)", "UPDATE t SET n = 1", "DELETE FROM t", "TRUNCATE t"],
    ...["CALL pay()", "DROP TABLE t", "COPY t FROM STDIN", "DO ''"],
    "WITH gone AS (DELETE FROM t RETURNING n) SELECT * FROM gone",
    "WITH one AS (SELECT 1) UPDATE t SET n = 1",
  ]) {
    assert.ok(surelyWrites(code, "postgres"), code);
  }
  for (const code of [
    ...["SELECT version()", "BEGIN", "COMMIT", "SET x = 1", "SHOW x", "SELECT updated FROM t"],
    ...["WITH one AS (SELECT n FROM t FOR UPDATE ) SELECT 1", "COPY (SELECT n FROM t) TO STDOUT"],
    "CREATE TEMP TABLE t (n int)",
  ]) {
    assert.ok(!surelyWrites(code, "postgres"), code);
  }
  assert.ok(!surelyWrites("DO 0", "mysql"));
});

for (const { name, needs, open } of DATABASES) {
  describe(name, needs, () => {
    let db: Database;
    let node: TestNode;
    /** A second pool, with one connection. */
    let other: Pool & Connection & { end(): Promise<void> };
    before(async () => {
      db = await open();
      await barrier.createTable(db.pool);
      await db.rows("CREATE TABLE entry (n int)");
      node = await startNode({ resources: { db: db.url } });
      other =
        name === "MySQL"
          ? mysql2.createPool({ uri: db.url, connectionLimit: 1 }).promise()
          : new pg.Pool({ connectionString: db.url, max: 1 });
    });
    beforeEach(() => db.rows("DELETE FROM entry"));
    after(async () => {
      await Promise.all([node.stop(), other.end()]);
      await db.drop();
    });
    const entries = () => number(db, "SELECT count(*) FROM entry");
    const inBlock = (work: () => unknown) => node.client.transaction(undefined, work);

    test("a block may read through any pool, and write only outside", async () => {
      await node.client.transaction(undefined, async (tx) => {
        await assert.rejects(db.rows(INSERT), REFUSED);
        await tx.join("db", db.pool);
        await assert.rejects(other.query(`/* a note */ ${INSERT}`), REFUSED);
        await other.query("SELECT 'insert', version() FROM entry");
        await outsideTransaction(() => other.query(INSERT));
      });
      assert.equal(await entries(), 1);
    });

    test("a connection that was taken before the block is refused too", async () => {
      await borrow(other, async (taken) => {
        await assert.rejects(
          inBlock(() => taken.query(INSERT)),
          REFUSED,
        );
        await taken.query(INSERT);
      });
      assert.equal(await entries(), 1);
    });

    test("each form of a call reports the refusal", async () => {
      const single = name === "MySQL" ? mysql2.createConnection(db.url) : new pg.Client(db.url);
      if (single instanceof pg.Client) await single.connect();
      await inBlock(async () => {
        const errors: unknown[] = [];
        if (single instanceof pg.Client) {
          errors.push(await new Promise((done) => single.query(INSERT, done)));
          errors.push(await once(single.query(new pg.Query(INSERT)), "error"));
        } else {
          errors.push(await new Promise((done) => single.query(INSERT, done)));
          errors.push(await new Promise((done) => single.execute(INSERT, done)));
          errors.push(await new Promise((done) => single.prepare(INSERT, done)));
          errors.push(await once(single.query(INSERT), "error"));
        }
        for (const error of errors) assert.match(String(error), REFUSED);
      }).finally(() => single.end());
      assert.equal(await entries(), 0);
    });

    test("another request's write passes, though a block hands it the connection", async () => {
      const [taken, waiting] = [gate(), gate()];
      const beside = taken.opened.then(() => {
        const writing = other.query(INSERT);
        waiting.open();
        return writing;
      });
      await inBlock(async () => {
        await borrow(other, () => (taken.open(), waiting.opened));
        await beside;
      });
      assert.equal(await entries(), 1);
    });

    test("a block inside another writes on its own connection", async () => {
      await inBlock(() =>
        node.client.transaction(undefined, async (tx) =>
          (await tx.join("db", other)).query(INSERT),
        ),
      );
      await assert.rejects(
        inBlock(() => other.query(INSERT)),
        REFUSED,
      );
      assert.equal(await entries(), 1);
    });

    test("a step or handler fails, also if it turns the error into a refusal", async () => {
      const errors: unknown[] = [];
      const step = steps({ pool: db.pool, secret: false, onError: (error) => errors.push(error) });
      const write = async () => void (await other.query(INSERT));
      const route = step.mount(
        step
          .saga("s", { version: 1, resource: "r" })
          .transaction("plain", { do: write })
          .transaction("refusing", { do: () => write().catch(() => Promise.reject(new Refusal())) })
          .afterCommit("elsewhere", { do: write }),
      );
      await route(sagaCall("s/1/plain"));
      await route(sagaCall("s/1/refusing"));
      await step.handler(write)(sagaCall("a"));
      assert.deepEqual(
        errors.map((error) => REFUSED.test(String(error))),
        [true, true, true],
      );
      assert.equal(await entries(), 0);
      // A delivery runs at least once, so it may have any effect.
      assert.equal((await route(sagaCall("s/1/elsewhere"))).status, 200);
      assert.equal(await entries(), 1);
    });

    test("a participant's pool joins its transaction, and another is refused", async () => {
      const participant = new Participant(node.client, "p", db.pool);
      const event = { id: "1", source: "s", type: "T", data: null } as never;
      const handle = (work: () => Promise<unknown>) =>
        participant.handle(event, () => work().then(() => []));
      await assert.rejects(
        handle(() => db.rows(INSERT).then(() => assert.fail("down"))),
        /down/,
      );
      await assert.rejects(
        handle(() => other.query(INSERT)),
        REFUSED,
      );
      await handle(() => db.rows(INSERT));
      assert.equal(await entries(), 1);
    });
  });
}
