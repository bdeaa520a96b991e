import assert from "node:assert/strict";
import { after, test } from "node:test";

import { Handfast, LeaseLostError, type wire } from "../src/index.js";
import { startNode } from "../src/testing.js";
import { until } from "./support/http.js";

const node = await startNode();
const hf = node.client;
after(() => node.stop());

const takeAway = (name: string) =>
  hf.transport.request("POST", `/v1/locks/${name}:release`, { body: { reason: "test" } });

test("`await using` releases, and the next token is higher", async () => {
  let first: number;
  {
    await using lease = await hf.lock("orders/42");
    first = lease.token;
    assert.ok(lease.held);
    assert.equal(await hf.tryLock("orders/42"), undefined);
  }
  const next = (await hf.tryLock("orders/42"))!;
  assert.ok(next.token > first);
  assert.deepEqual([await next.release(), next.held, next.signal.aborted], [true, false, false]);
});

test("a renewal notices that the lock was taken away", async () => {
  const lease = await hf.lock("taken", { ttlMs: 2000 });
  const lost = new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
  await takeAway("taken");
  await lost;
  assert.ok(lease.signal.reason instanceof LeaseLostError);
  assert.equal(await lease.release(), false);
});

test("work under a lock fails if only the release shows the loss", async () => {
  assert.equal(await hf.withLock("work", {}, (lease) => lease.lock), "work");
  await assert.rejects(
    hf.withLock("work", {}, () => takeAway("work")),
    LeaseLostError,
  );
});

test("`await using` throws after a loss, and keeps the block's own error", async () => {
  const own = new RangeError();
  const work = async (isLost: boolean, fails: boolean) => {
    await using lease = await hf.lock("using");
    if (isLost) await takeAway(lease.lock);
    if (fails) throw own;
  };
  await assert.rejects(work(true, false), LeaseLostError);
  await assert.rejects(work(false, true), own);
  await assert.rejects(work(true, true), { name: "SuppressedError", suppressed: own });
});

test("a blocked process knows of its loss before any timer runs", async () => {
  const lease = await hf.lock("blocked", { ttlMs: 1000 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);
  assert.equal(lease.held, false);
});

test("a grant that comes as the caller gives up is released", async () => {
  const stop = new AbortController();
  const late = new Handfast(node.url, {
    fetch: async (...args) => {
      const response = await fetch(...args);
      if (stop.signal.aborted) return response;
      stop.abort(new Error("enough"));
      throw stop.signal.reason;
    },
  });
  await assert.rejects(late.lock("given-up", { ttlMs: 100_000, signal: stop.signal }), /enough/);
  const look = () => hf.transport.request<wire.Lock>("GET", "/v1/locks/given-up");
  await until(async () => !(await look()).holders?.length);
});
