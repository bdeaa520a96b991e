import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import {
  Handfast,
  type Transaction,
  type TransactionOptions,
  outsideTransaction,
} from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import { needsMysql, needsPostgres, newMysql, newPostgres } from "./support/databases.js";
import { until } from "./support/http.js";

for (const [dialect, needs, create] of [
  ["postgres", needsPostgres, newPostgres],
  ["mysql", needsMysql, newMysql],
] as const) {
  describe(dialect, needs, () => {
    let db: Awaited<ReturnType<typeof create>>;
    let node: TestNode;
    before(async () => {
      db = await create();
      await db.rows("CREATE TABLE item (id integer PRIMARY KEY, n integer)");
      await db.rows("INSERT INTO item VALUES (1, 0), (2, 0), (3, 0), (4, 0)");
      node = await startNode({ resources: { db: db.url } });
    });
    after(async () => {
      await node.stop();
      await db.drop();
    });
    const add = async (tx: Transaction, id: number) =>
      (await tx.join("db", db.pool)).query(`UPDATE item SET n = n + 1 WHERE id = ${id}`);
    const count = async (id: number) =>
      (await db.rows(`SELECT n FROM item WHERE id = ${id}`))[0]!.n;
    const conflict = () =>
      db.rows(
        dialect === "mysql"
          ? "SIGNAL SQLSTATE '40001'"
          : "DO $$ BEGIN RAISE serialization_failure; END $$",
      );

    test("named sessions need no request, and must be joined", async () => {
      const paths: string[] = [];
      const hf = new Handfast(node.url, {
        fetch: (url, init) => (paths.push(String(url).slice(node.url.length)), fetch(url, init)),
      });
      await hf.transaction("named", (tx) => add(tx, 4), { sessions: ["db"] });
      assert.deepEqual(paths, ["/v1/transactions", "/v1/transactions/named:commit"]);
      const cases: [RegExp, TransactionOptions["sessions"], string][] = [
        [/`other` was named, but never joined/, { db: "db", other: "db" }, "db"],
        [/`sessions` has `db` at `db`/, ["db"], "elsewhere"],
      ];
      for (const [why, sessions, resource] of cases) {
        const block = async (tx: Transaction) => {
          await tx.join(resource, db.pool, "db").catch(() => null);
          await db.rows("UPDATE item SET n = n + 1 WHERE id = 4");
        };
        await assert.rejects(hf.transaction(undefined, block, { sessions }), why);
      }
      assert.equal(await count(4), 1);
    });

    test("the victim of a deadlock runs again", async () => {
      let holding = 0;
      const cross = (first: number, second: number) =>
        node.client.retry(`cross-${first}`, async (tx) => {
          await add(tx, first);
          holding += 1;
          await until(() => holding >= 2);
          await add(tx, second);
        });
      const done = await Promise.all([cross(1, 2), cross(2, 1)]);
      assert.ok(done.some(({ gid }) => gid.includes(":try")));
      assert.deepEqual([await count(1), await count(2)], [2, 2]);
    });

    test("`wait` follows the tries, and a block gets the outcome of its own", async () => {
      const hf = node.client;
      await hf.retry("followed", async (tx) => {
        if (tx.gid === "followed") await outsideTransaction(conflict);
      });
      const { outcome, gid } = await hf.wait("followed");
      assert.deepEqual([outcome, gid], ["committed", "followed:try2"]);
      await assert.rejects(hf.transaction("followed", String), { name: "AbortedError" });
    });

    if (dialect === "mysql") {
      test("a block runs again after MariaDB's serialization failure", async () => {
        const { gid } = await node.client.retry("changed", async (tx) => {
          if (tx.gid === "changed") await db.rows("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1020");
        });
        assert.equal(gid, "changed:try2");
      });
    }

    test("retries end at an abort that is not confirmed", async () => {
      const gids: string[] = [];
      const deaf = new Handfast(node.url, {
        timeoutMs: 0,
        fetch: (url, init) =>
          String(url).endsWith(":abort") ? Promise.reject(new Error("lost")) : fetch(url, init),
      });
      const block = async (tx: Transaction) => {
        gids.push(tx.gid);
        await tx.join("db", db.pool);
        await conflict();
      };
      await assert.rejects(deaf.retry("lost", block));
      assert.deepEqual(gids, ["lost"]);
    });
  });
}
