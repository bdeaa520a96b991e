// What a program gets without options, and the options that no longer choose anything.

import assert from "node:assert/strict";
import { syncBuiltinESMExports } from "node:module";
import { after, before, describe, test } from "node:test";
import timers from "node:timers/promises";

import {
  type ClientOptions,
  type Edition,
  Handfast,
  enforceNestedLocks,
  saga,
  template,
} from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import * as web from "../src/web.js";
import { number } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { until } from "./support/http.js";
import { echoService } from "./support/service.js";
import { gidOf } from "./support/starts.js";
import { collectWarnings } from "./support/warnings.js";

const QUIET = { onError: () => undefined };
const NOWHERE = "http://127.0.0.1:1";

test("an unknown edition is refused at once", async () => {
  for (const edition of [2026, "2027", null] as unknown as Edition[]) {
    const refusal = { name: "TypeError", message: /unknown edition .*remove `edition`/ };
    assert.throws(() => new Handfast(NOWHERE, { edition }), refusal);
    assert.throws(() => saga("s", { version: 1, edition }), refusal);
    assert.throws(() => web.steps({ edition, pool: {} as never, secret: false }), refusal);
    await assert.rejects(startNode({ edition }), refusal);
  }
});

test("an option may ask for the safe way, and not for the other", () => {
  const options = { pool: {} as never, secret: false } as const;
  web.steps({ ...options, edition: 2027, joinPool: true });
  enforceNestedLocks();
  assert.throws(() => web.steps({ ...options, joinPool: false as never }), /`outsideTransaction`/);
  assert.throws(() => enforceNestedLocks(false), /could lose an update/);
});

test("a null test of a step that may not run is refused", () => {
  const declare = (condition: string) =>
    saga("s", { version: 1 })
      .external("card", { on_refusal: "continue", do: () => undefined })
      .external("invoice", { if: condition, do: () => 1 });
  assert.throws(() => declare("card == null").definition(), /`refused\(card\)`/);
  assert.equal(declare("refused(card)").definition().branches.length, 2);
});

test("a definition has the edition, and its source text decides nothing", () => {
  const declare = (edition?: Edition) =>
    saga("s", { version: 1, edition }).external("a", { do: () => 1, undo: ({ key }) => key });
  const definition = declare().definition();
  assert.deepEqual(definition, declare(2027).definition());
  assert.deepEqual([definition.edition, definition.defaults], [2027, undefined]);
  assert.match(JSON.stringify(definition.branches[0]?.undo), /"output"/);
});

test("a definition has only the user's retries, and the output for each undo", () => {
  const [work, once] = [() => 1, { attempts: 1 }];
  const [a, b, c, d, tell] = saga("s", { version: 1, workers: "team" })
    .external("a", { do: work, undo: ({ output }) => output, timeout: "2h" })
    .external("b", { do: work, undo: ({ key }) => key, undo_timeout_ms: 5, retry: once })
    .external("c", { do: work, undo: (call) => String(call) })
    .external("d", { do: work, undo: () => "output" })
    .afterCommit("tell", { do: work, timeout: "1s" })
    .definition().branches;
  const [call, input, limit] = ["RUN /s/1/a", "{{input}}", { call_ms: 7_200_000 }];
  assert.deepEqual(a, {
    ...{ name: "a", resource: "team", kind: "step", retry: limit, undo_retry: limit },
    do: { call, body: { input } },
    undo: { call, body: { input, output: "{{a?}}" } },
  });
  assert.deepEqual([b?.retry, b?.undo_retry, c?.retry], [once, { call_ms: 5 }, undefined]);
  const hasOutput = [b, c, d].map((branch) => JSON.stringify(branch?.undo).includes("output"));
  assert.deepEqual([hasOutput, tell?.retry], [[true, true, true], { call_ms: 1000 }]);
});

test("a worker and a route start without the node", async (t) => {
  collectWarnings(t, "HANDFAST_LINT");
  const refused = Object.assign(new Error("down"), { cause: { code: "ECONNREFUSED" } });
  const client = (options: ClientOptions) =>
    new Handfast(NOWHERE, {
      ...options,
      timeoutMs: 0,
      fetch: () => Promise.reject(refused),
    });
  const step = web.steps({ pool: {} as never, secret: false });
  step.mount(step.saga("away", { version: 1, resource: "r" }).wait("a", { delay: "1s" }));
  assert.deepEqual(await step.register(client({})), { newer: [] });
  const waiting = client({ startWithoutNode: false });
  await assert.rejects(step.register(waiting), { name: "UnreachableError" });
  const away = saga("away", { version: 1 }).external("a", { do: () => 1 });
  await using worker = await client({}).worker(away).start();
  assert.ok(worker.isHealthy());
});

describe("with a node", () => {
  let node: TestNode;
  let service: Awaited<ReturnType<typeof echoService>>;
  before(async () => {
    service = await echoService();
    node = await startNode({ resources: { echo: service.resource } });
  });
  after(() => Promise.all([node.stop(), service.close()]));

  test("a step has a UUID as its key, and pauses unless it says `abort`", async () => {
    for (const onExhausted of [undefined, "abort"] as const) {
      const keys = new Set<string>();
      const declared = saga(onExhausted ?? "paused", { version: 1, onExhausted }).external("a", {
        retry: { attempts: 2, first_ms: 1 },
        do: ({ key, uuidKey }) => (keys.add(key).add(uuidKey), assert.fail("down")),
        undo: ({ key }) => void keys.add(key),
      });
      await using worker = await node.client.worker(declared, QUIET).start();
      const run = await node.settle(await gidOf(node.client.startSaga(declared, { input: {} })));
      assert.equal(run.state === "aborted", onExhausted === "abort", worker.name);
      assert.match([...keys].join(), /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/);
    }
  });

  test("strings of requests are text, and stored definitions stay the same", async (t) => {
    collectWarnings(t, "HANDFAST_LINT");
    const call = { call: "POST /a", body: ["{{gid}}", template("{{gid}}")] };
    const branches = [{ name: "a", resource: "echo", kind: "step", do: call }] as const;
    const message = { to: "late", type: "Late", data: "{{input.correlationid}}" };
    const flow = {
      ...{ flow: "f", start: "A", completed: ["B"] },
      expect: { A: { one_of: ["B"], within_ms: 1000 } },
      on_overdue: { resource: "events", message },
    };
    const cases = [{}, { literalStrings: false }] as const;
    for (const [index, options] of cases.entries()) {
      const hf = new Handfast(node.url, options);
      const run = await hf.run({ branches: [...branches] });
      assert.deepEqual(run.output("a"), [index === 0 ? "{{gid}}" : run.gid, run.gid]);
      const stored = await hf.defineSaga({ name: "file", version: 1, branches: [...branches] });
      assert.deepEqual(stored.definition.branches[0]?.do, {
        ...call,
        body: ["{{gid}}", "{{gid}}"],
      });
      assert.match(
        JSON.stringify(await hf.flows.apply(flow)),
        /"data":"\{\{input\.correlationid\}\}"/,
      );
    }
  });

  test("workers blank the barrier's outputs after three days", needsPostgres, async (t) => {
    await using db = await newPostgres();
    const declared = saga("rows", { version: 1, pool: db.pool }).transaction("a", { do: () => 1 });
    for (let runs = 0; runs < 2; runs++) {
      const options = { removeBarrierRowsAfterMs: Infinity };
      await using worker = await node.client.worker(declared, options).start();
      assert.ok(await node.client.saga(declared, { input: {} }), worker.name);
      await node.advance(2 * 86_400_000);
    }
    // The first pass over the table would come after a minute.
    const { setTimeout: delay } = timers;
    const hurried: typeof delay = (ms, ...rest) => delay(ms === 60_000 ? 0 : ms, ...rest);
    const mocked = t.mock.method(timers, "setTimeout", hurried);
    syncBuiltinESMExports();
    t.after(() => {
      mocked.mock.restore();
      syncBuiltinESMExports();
    });
    await using worker = await node.client.worker(declared).start();
    const rows = "SELECT count(*) FROM handfast_barrier";
    const blanked = () => number(db, `${rows} WHERE begun_answer <> '1'`);
    assert.ok(await until(async () => (await blanked()) === 1), worker.name);
    assert.equal(await number(db, rows), 2);
  });
});
