import assert from "node:assert/strict";
import { after, before, beforeEach, describe, test } from "node:test";

import { borrow } from "../../src/database.js";
import type { CallKind } from "../../src/index.js";
import { barrier, createFenceTable, FencedOff, guard, localTransaction } from "../../src/index.js";
import { DATABASES, type Database, gate, number } from "./support.js";

for (const { name, needs, open } of DATABASES) {
  describe(`the barrier and the fence in ${name}`, needs, () => {
    let db: Database;
    before(async () => {
      db = await open();
      await Promise.all([1, 2, 3].map(() => barrier.createTable(db.pool)));
      await createFenceTable(db.pool);
      await db.rows("CREATE TABLE work (n int)");
    });
    beforeEach(() => db.rows("DELETE FROM work"));
    after(() => db.drop());

    const runs = () => number(db, "SELECT count(*) FROM work");
    const answer = Uint8Array.of(0, 255, 39, 92);
    const call = (gid: string, kind: CallKind, result: "done" | "refused" = "done") =>
      localTransaction(db.pool, (tx) =>
        barrier.run(tx, { gid, branch: "b", kind }, async () => {
          await tx.query("INSERT INTO work VALUES (1)");
          return { result, answer };
        }),
      );

    // The work of a call with `!` refuses.
    for (const [index, [calls, results, count]] of (
      [
        ["do do undo undo do", "done done done done late", 2],
        ["undo do undo", "empty late empty", 0],
        ["do! do undo do", "refused refused empty refused", 0],
        ["do undo! undo", "done refused done", 2],
        ["confirm try confirm confirm cancel", "missing done done done contradicted", 2],
        ["try cancel confirm", "done done contradicted", 2],
      ] as const
    ).entries()) {
      test(calls, async () => {
        const seen = [];
        for (const one of calls.split(" ")) {
          const kind = one.replace("!", "") as CallKind;
          seen.push((await call(`g${index}`, kind, one === kind ? "done" : "refused")).result);
        }
        assert.equal(seen.join(" "), results);
        assert.equal(await runs(), count);
      });
    }

    test("concurrent duplicates run once, and get the same bytes", async () => {
      const all = await Promise.all([1, 2, 3, 4, 5, 6].map(() => call("race", "do")));
      for (const one of all) assert.deepEqual("answer" in one && [...one.answer], [...answer]);
      assert.equal(await runs(), 1);
    });

    test("nothing of a failed work remains, even if the caller commits", async () => {
      await localTransaction(db.pool, async (tx) => {
        const run = barrier.run(tx, { gid: "long", branch: "b", kind: "do" }, async () => {
          await tx.query("INSERT INTO work VALUES (1)");
          return { result: "done", answer: new Uint8Array(65537) };
        });
        await assert.rejects(run, { code: "answer_too_long" });
      });
      assert.equal(await runs(), 0);
      await call("long", "do");
      assert.equal(await runs(), 1);
    });

    test("an ask waits for a mark, and bars one that comes later", async () => {
      const [marked, end] = [gate(), gate()];
      const local = localTransaction(db.pool, async (tx) => {
        await barrier.mark(tx, "sent");
        marked.open();
        await end.opened;
      });
      await marked.opened;
      const asked = barrier.committed(db.pool, "sent");
      assert.equal(await barrier.committed(db.pool, "dropped"), false);
      end.open();
      await local;
      assert.equal(await asked, true);
      const mark = (gid: string) => localTransaction(db.pool, (tx) => barrier.mark(tx, gid));
      await assert.rejects(mark("sent"), { code: "marked" });
      await assert.rejects(mark("dropped"), { code: "late" });
    });

    test("a mark or a fence outside a transaction is refused", async () => {
      await borrow(db.pool, async (tx) => {
        await assert.rejects(barrier.mark(tx, "bare"), /needs an open transaction/);
        await assert.rejects(guard(tx, { lock: "l", token: 1 }), /needs an open transaction/);
      });
      assert.equal(await barrier.committed(db.pool, "bare"), false);
    });

    test("pruning forgets only old branches", async () => {
      await Promise.all([call("old", "do"), call("new", "do")]);
      await db.rows("UPDATE handfast_barrier SET seen_ms = 1 WHERE gid = 'old'");
      assert.equal(await localTransaction(db.pool, (tx) => barrier.prune(tx, 3_600_000)), 1);
      await Promise.all([call("old", "do"), call("new", "do")]);
      assert.equal(await runs(), 3);
    });

    test("the fence refuses an older token, by its last digit", async () => {
      const write = (lock: string, token: number) =>
        localTransaction(db.pool, async (tx) => {
          await tx.query("INSERT INTO work VALUES (1)");
          await guard(tx, { lock, token });
        });
      const [lock, newest] = ["café'\\?", Number.MAX_SAFE_INTEGER];
      await write(lock, newest);
      await write(lock, newest);
      await assert.rejects(write(lock, newest - 1), FencedOff);
      await write("another", 1);
      assert.equal(await runs(), 3);
    });

    if (name === "PostgreSQL") {
      test("a swallowed error is no commit", async () => {
        const work = localTransaction(db.pool, (tx) => tx.query("SELECT 1/0").catch(() => 0));
        await assert.rejects(work, /rolled back/);
      });
    }
  });
}
