import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import { saga, template } from "../../src/index.js";
import { failStep, startNode } from "../../src/testing.js";
import { serve, until } from "../support/http.js";

const PAID = { signal: "payment", within: "1h", id: "data.charge" };

test("a wait's undo gets typed data, and the test tools reach it", async () => {
  const refunds: [string, number][] = [];
  const order = saga("order", { version: 1, deadline: "1d" })
    .wait("paid", {
      ...PAID,
      if: "true",
      output: z.object({ charge: z.string(), cents: z.coerce.number() }),
      undo: ({ outputs }) => refunds.push([outputs.paid.charge, outputs.paid.cents]),
      undo_timeout: "1m",
    })
    .wait("never", { require: "paid == null" });
  await using node = await startNode();
  await node.worker(order, { onError: () => undefined });
  const run = await node.client.startSaga(order, { gid: "o1", input: {} });
  await node.settle("o1");
  failStep(order, "paid", { undo: true, retryLater: "1h", times: 1 });
  await run.signal("payment", { charge: "a", cents: "5" });
  assert.equal((await node.settle("o1")).state, "aborted");
  assert.deepEqual(refunds, [["a", 5]]);
  assert.equal(order.definition().branches[0]?.undo_retry?.call_ms, 60_000);
});

test("a mistake in a wait's undo is found at its declaration", () => {
  const declare = (wait: object) => () => saga("order", { version: 1 }).wait("paid", wait);
  const undo = () => undefined;
  assert.throws(declare({ signal: "payment", undo }), /give it an `id`/);
  assert.throws(declare({ ...PAID, undo, needs: ["quote"] }), /remove `needs`/);
  assert.throws(declare({ ...PAID, undo, resource: "bank" }), /remove the wait's `resource`/);
  assert.throws(declare({ ...PAID, undo: "POST /refunds" }), /name its receiver in `resource`/);
});

test("a wait of a plain transaction has a call as its undo", async () => {
  const paths: unknown[] = [];
  await using bank = await serve(({ url }, response) => (paths.push(url), response.end()));
  await using node = await startNode({ resources: { bank: `service+${bank.url}` } });
  const undo = template("POST /refunds/{{paid.charge}}");
  const waiting = node.client.transaction("o1", async (tx) => {
    await tx.wait("paid", { signal: "payment", id: "data.charge", resource: "bank", undo });
  });
  await until(async () => (await node.client.get("o1").catch(() => undefined))?.waiting?.length);
  await node.client.signal("o1", "payment", { charge: "a" });
  await waiting;
  const { status, unused_as = "" } = await node.client.signal("o1", "payment", { charge: "b" });
  assert.deepEqual([status, (await node.settle(unused_as)).state], ["ignored", "committed"]);
  assert.deepEqual(paths, ["/refunds/b"]);
});
