import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import type pg from "pg";

import { Handfast, UnreachableError } from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import { type TestDatabase, needsPostgres, newPostgres } from "./support/databases.js";
import { serve } from "./support/http.js";

const READ = { isolation: "snapshot" as const, branches: [] };

test("a snapshot read is never unknown, and its refusal is final", async () => {
  let requests = 0;
  await using busy = await serve((_, response) => {
    requests += 1;
    const problem = { code: "no_snapshot", title: "no snapshot", detail: "in doubt", status: 503 };
    response.writeHead(503).end(JSON.stringify(problem));
  });
  await assert.rejects(new Handfast(busy.url).run(READ), { code: "no_snapshot" });
  assert.equal(requests, 1);
  await using lossy = await serve((request) => request.socket.destroy());
  const hf = new Handfast(lossy.url, { timeoutMs: 0 });
  await assert.rejects(hf.run(READ), UnreachableError);
  await assert.rejects(hf.snapshot(["a"], assert.ifError), UnreachableError);
});

describe("cuts", needsPostgres, () => {
  let checking: TestDatabase<pg.Pool>, savings: TestDatabase<pg.Pool>, node: TestNode;
  before(async () => {
    [checking, savings] = [await newPostgres(0), await newPostgres(1)];
    for (const db of [checking, savings]) await db.rows("CREATE TABLE account AS SELECT 100 AS v");
    node = await startNode({ resources: { checking: checking.url, savings: savings.url } });
  });
  after(async () => {
    await node.stop();
    await Promise.all([checking.drop(), savings.drop()]);
  });
  const balance = async (db: pg.PoolClient | pg.Pool): Promise<number> =>
    (await db.query("SELECT v FROM account")).rows[0].v;
  const transfer = () =>
    node.client.transaction(
      undefined,
      async (tx) => {
        await (await tx.join("checking", checking.pool)).query("UPDATE account SET v = v - 1");
        await (await tx.join("savings", savings.pool)).query("UPDATE account SET v = v + 1");
      },
      { isolation: "serializable" },
    );

  test("connections read the cut until the block ends", async () => {
    const kept = await node.client.snapshot(["checking", "savings", "events"], async (cut) => {
      const one = await cut.join("checking", checking.pool);
      await transfer();
      const other = await cut.join("savings", savings.pool);
      assert.deepEqual([await balance(one), await balance(other), cut.position()], [100, 100, 0]);
      await assert.rejects(one.query("COMMIT"), /not allowed/);
      await assert.rejects(one.query("DELETE FROM account"), /read-only/);
      return other;
    });
    await assert.rejects(balance(kept), /has ended/);
    assert.deepEqual([await balance(checking.pool), await balance(savings.pool)], [99, 101]);
  });

  test("a block that throws returns its connections, and releases its cut", async () => {
    // More blocks than a resource may have cuts.
    for (let round = 0; round < 5; round++) {
      const run = node.client.snapshot(["checking"], async (cut) => {
        await assert.rejects(cut.join("savings", savings.pool), /`savings` is not in the cut/);
        await assert.rejects(cut.join("checking", savings.pool), /snapshot/);
        void cut.join("checking", checking.pool);
        throw new RangeError();
      });
      await assert.rejects(run, RangeError);
      for (const { pool } of [checking, savings]) assert.equal(pool.idleCount, pool.totalCount);
    }
  });
});
