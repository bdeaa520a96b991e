// The trace and the hook of a function's call.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";

import { type CallHook, type CallInfo, Refusal, barrier, saga } from "../../src/index.js";
import { startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { needsPostgres, newPostgres } from "../support/databases.js";
import { collectWarnings } from "../support/warnings.js";
import { sagaCall } from "./support.js";

const TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736";
const TRACE = { traceparent: `00-${TRACE_ID}-00f067aa0ba902b7-01`, tracestate: "shop=1" };

test("a worker's function has the caller's trace, and the hook's context", async () => {
  const context = new AsyncLocalStorage<CallInfo>();
  const traced = saga("traced", { version: 1 }).external("a", {
    do: ({ traceparent, tracestate }) => ({ traceparent, tracestate, info: context.getStore() }),
  });
  await using node = await startNode();
  await node.worker(traced, { aroundCall: (call, next) => context.run(call, next) });
  const { info, ...trace } = (
    await node.client.saga(traced, { gid: "g", input: {} }, TRACE)
  ).output("a");
  assert.deepEqual([trace.traceparent?.split("-")[1], trace.tracestate], [TRACE_ID, "shop=1"]);
  assert.deepEqual(info, { gid: "g", saga: "traced", step: "a", verb: "do", attempt: 1, ...trace });
});

test("a hook cannot change the result on a route", needsPostgres, async (t) => {
  await using db = await newPostgres();
  await barrier.createTable(db.pool);
  const warnings = collectWarnings(t, "HANDFAST_HOOK");
  const thrown = new Error("down");
  const seen: unknown[] = [];
  const cases: [CallHook, Error | undefined, { status: number; runs: number }][] = [
    [(_, next) => next().catch((error) => seen.push(error)), thrown, { status: 500, runs: 1 }],
    [(_, next) => void next(), new Refusal(), { status: 409, runs: 1 }],
    [() => Promise.reject(new Refusal()), undefined, { status: 500, runs: 0 }],
    [(_, next) => next().then(next), undefined, { status: 200, runs: 1 }],
  ];
  for (const [aroundCall, error, expected] of cases) {
    let runs: number;
    const work = ({ traceparent }: { traceparent?: string }) => {
      runs += 1;
      assert.equal(traceparent, TRACE.traceparent);
      if (error) throw error;
    };
    const step = steps({ pool: db.pool, secret: false, onError: () => undefined, aroundCall });
    const routed = step.saga("s", { version: 1, resource: "shop" }).transaction("a", { do: work });
    for (const handler of [step.mount(routed), step.handler(({ call }) => work(call))]) {
      const request = sagaCall("s/1/a", { gid: crypto.randomUUID() });
      request.headers.set("traceparent", TRACE.traceparent);
      runs = 0;
      assert.deepEqual({ status: (await handler(request)).status, runs }, expected);
    }
  }
  assert.deepEqual([seen, warnings.length], [[thrown, thrown], 2]);
});
