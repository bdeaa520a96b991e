import assert from "node:assert/strict";
import { test } from "node:test";

import pg from "pg";

import { type DescribeError, RetryLater, saga } from "../../src/index.js";
import { startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { exceptionOf } from "../../src/workers/exception.js";

const ADDRESS = "12 Rose Lane";
const fail = (): never => {
  throw new RangeError(ADDRESS, { cause: new Error(ADDRESS) });
};
const HOOKS: [DescribeError, boolean][] = [
  [() => "replaced", true],
  [fail, false],
  [(() => Promise.reject(new Error(ADDRESS))) as never, false],
];

function check(sent: string, isWorking: boolean): void {
  const has = (text: string) => sent.includes(text);
  assert.deepEqual([has("RangeError"), has("replaced"), has(ADDRESS)], [true, isWorking, false]);
}

test("a worker's hook replaces the text of an error", async () => {
  await using node = await startNode();
  for (const [index, [describeError, isWorking]] of HOOKS.entries()) {
    const gid = `order${index}`;
    const step = { retry: { attempts: 1 }, compensation: "none", do: fail } as const;
    const order = saga(gid, { version: 1 }).external("ship", step);
    await node.worker(order, { describeError, onError: () => undefined });
    await node.client.startSaga(order, { gid, input: {} });
    check(JSON.stringify(await node.settle(gid)), isWorking);
  }
});

test("a route's hook gives the text of an error", async () => {
  const call = { transaction: "a", branch: "b", call: "do", attempt: "1" };
  const headers = new Headers({ "idempotency-key": "k" });
  for (const [name, value] of Object.entries(call)) headers.set(`handfast-${name}`, value);
  // A pool's error may quote private data too.
  const pool = Object.assign(new pg.Pool(), { connect: fail });
  for (const [describeError, isWorking] of HOOKS) {
    const route = steps({ pool, secret: false, describeError, onError: () => undefined });
    const request = new Request("http://127.0.0.1/ship", { method: "POST", headers });
    check(await (await route.handler(fail)(request)).text(), isWorking);
  }
});

test("no line of a changed message passes for a frame", () => {
  const error = new RetryLater(1, `lives\n  at ${ADDRESS}`);
  assert.ok(error.stack);
  error.message = "the ORM has changed it";
  const { signal } = new AbortController();
  assert.ok(!JSON.stringify(exceptionOf(error, signal, () => "replaced")).includes(ADDRESS));
});
