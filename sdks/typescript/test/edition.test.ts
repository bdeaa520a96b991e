// Each default of the edition: with it, without it, and with an explicit option against it.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { type TestContext, after, before, describe, test } from "node:test";

import express from "express";

import * as forExpress from "../src/express.js";
import {
  type ClientOptions,
  type Edition,
  Handfast,
  barrier,
  enforceNestedLocks,
  saga,
  template,
} from "../src/index.js";
import { currentScope } from "../src/session/scope.js";
import { type TestNode, startNode } from "../src/testing.js";
import * as web from "../src/web.js";
import { number, sagaCall } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { serve, until } from "./support/http.js";
import { echoService } from "./support/service.js";
import { gidOf } from "./support/starts.js";
import { collectWarnings } from "./support/warnings.js";

const EDITIONS = [2027, undefined] as const;
const QUIET = { onError: () => undefined };
const UUID = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/;

const isEnforced = () => currentScope()?.enforcesLocks;

function collectNotices(t: TestContext): string[] {
  const notices: string[] = [];
  t.mock.method(console, "warn", (line: string) => void notices.push(line));
  t.mock.method(process, "emitWarning", () => undefined);
  return notices;
}

function uuidOf(text: string): string {
  const hex = createHash("sha256").update(text).digest("hex");
  const variant = "89ab"[parseInt(hex[16]!, 16) % 4];
  const middle = `${hex.slice(8, 12)}-4${hex.slice(13, 16)}-${variant}${hex.slice(17, 20)}`;
  return `${hex.slice(0, 8)}-${middle}-${hex.slice(20, 32)}`;
}

test("an unknown edition is refused at once", async () => {
  for (const edition of [2026, "2027", null] as unknown as Edition[]) {
    const refusal = { name: "TypeError", message: /unknown edition .*write `edition: 2027`/ };
    assert.throws(() => new Handfast(undefined, { edition }), refusal);
    assert.throws(() => saga("s", { version: 1, edition }), refusal);
    assert.throws(() => web.steps({ edition, pool: {} as never, secret: false }), refusal);
    await assert.rejects(startNode({ edition }), refusal);
  }
});

test("with the edition, a null test of a step that may not run is refused", () => {
  const declare = (edition: Edition | undefined, condition: string) =>
    saga("s", { version: 1, edition })
      .external("card", { on_refusal: "continue", do: () => undefined })
      .external("invoice", { if: condition, do: () => 1 });
  assert.throws(() => declare(2027, "card == null").definition(), /`refused\(card\)`/);
  assert.equal(declare(2027, "refused(card)").definition().branches.length, 2);
  assert.equal(declare(undefined, "card == null").definition().branches.length, 2);
});

test("a saga's edition is stored, and its source text decides nothing", (t) => {
  collectWarnings(t, "HANDFAST_UNDEFINED_OUTPUT");
  for (const edition of EDITIONS) {
    const declared = saga("s", { version: 1, edition })
      .external("a", { if: "input.a", do: () => undefined, undo: ({ key }) => key })
      .external("b", { if: "ran(a) && a == null", do: () => 1 });
    const definition = declared.definition();
    assert.deepEqual([definition.edition, definition.defaults], [edition, undefined]);
    assert.equal(JSON.stringify(definition.branches[0]?.undo).includes('"output"'), !!edition);
    assert.equal(declared.declaration.outputFor("a", undefined) === null, !!edition);
    assert.equal(declared.declaration.pauses("a"), !!edition);
  }
});

test("a worker and a route start without the node", async (t) => {
  collectNotices(t);
  const refused = Object.assign(new Error("down"), { cause: { code: "ECONNREFUSED" } });
  const client = (options: ClientOptions) =>
    new Handfast("http://127.0.0.1:1", {
      ...options,
      timeoutMs: 0,
      fetch: () => Promise.reject(refused),
    });
  const step = web.steps({ pool: {} as never, secret: false });
  step.mount(step.saga("away", { version: 1, resource: "r" }).wait("a", { delay: "1s" }));
  assert.deepEqual(await step.register(client({ edition: 2027 })), { newer: [] });
  for (const options of [{}, { edition: 2027, startWithoutNode: false }] as const) {
    await assert.rejects(step.register(client(options)), { name: "UnreachableError" });
  }
  const away = saga("away", { version: 1 }).external("a", { do: () => 1 });
  await using worker = await client({ edition: 2027 }).worker(away).start();
  assert.ok(worker.isHealthy());
});

test("a handler joins its pool, enforces locks, and has a UUID", needsPostgres, async (t) => {
  collectNotices(t);
  await using db = await newPostgres();
  await barrier.createTable(db.pool);
  await db.rows("CREATE TABLE entry (gid text)");
  const cases = {
    on: { edition: 2027 },
    none: {},
    off: { edition: 2027, joinPool: false },
  } as const;
  for (const [gid, options] of Object.entries(cases)) {
    const step = web.steps({ ...options, pool: db.pool, secret: false });
    const handler = step.handler(async ({ call }) => {
      await db.pool.query("INSERT INTO entry VALUES ($1)", [gid]);
      throw new web.Refusal([isEnforced(), call.uuidKey]);
    });
    const response = await handler(sagaCall("s/1/a", { gid }));
    assert.deepEqual(await response.json(), [gid !== "none", uuidOf(`${gid}/a`)]);
    const route = step.mount(
      step
        .saga("s", { version: 1, resource: "r", edition: gid === "none" ? 2027 : undefined })
        .transaction("a", { do: ({ key }) => [isEnforced(), UUID.test(key)] }),
    );
    const output = await (await route(sagaCall("s/1/a", { gid: `saga-${gid}` }))).json();
    assert.deepEqual(output, [gid !== "none", gid === "none"]);
  }
  assert.deepEqual(await db.rows("SELECT gid FROM entry"), [{ gid: "none" }, { gid: "off" }]);
});

describe("with a node", () => {
  let node: TestNode;
  let service: Awaited<ReturnType<typeof echoService>>;
  before(async () => {
    service = await echoService();
    node = await startNode({ edition: 2027, resources: { echo: service.resource } });
  });
  after(() => Promise.all([node.stop(), service.close()]));

  test("only the saga's edition decides its keys and whether it pauses", async (t) => {
    collectNotices(t);
    const cases = [
      { name: "paused", edition: 2027 },
      { name: "older", edition: undefined },
      { name: "explicit", edition: 2027, onExhausted: "abort" },
    ] as const;
    for (const { name, ...settings } of cases) {
      const keys: [string, string][] = [];
      const declared = saga(name, { version: 1, ...settings }).external("a", {
        retry: { attempts: 2, first_ms: 1 },
        do: ({ key, uuidKey }) => (keys.push([key, uuidKey]), assert.fail("down")),
        undo: ({ key, uuidKey }) => void keys.push([key, uuidKey]),
      });
      const hf = settings.edition ? new Handfast(node.url) : node.client;
      await using worker = await hf.worker(declared, QUIET).start();
      const run = await node.settle(await gidOf(hf.startSaga(declared, { input: {} })));
      assert.equal(run.state === "aborted", name !== "paused", worker.name);
      const textKey = `${run.gid}/${run.branches?.[0]?.id}`;
      const expected = [settings.edition ? uuidOf(textKey) : textKey, uuidOf(textKey)];
      assert.deepEqual(keys, Array(name === "paused" ? 2 : 3).fill(expected));
    }
  });

  test("a worker names all that lacks an edition, in one line and once", async (t) => {
    const notices = collectNotices(t);
    const older = new Handfast(node.url);
    for (const [name, edition, hf] of [
      ["both", undefined, older],
      ["both", undefined, older],
      ["saga", undefined, node.client],
      ["client", 2027, older],
      ["neither", 2027, node.client],
    ] as const) {
      const declared = saga(name, { version: 1, edition }).external("a", { do: () => 1 });
      await (await hf.worker(declared).start()).stop({ graceMs: 0 });
    }
    const step = web.steps({ pool: {} as never, secret: false });
    const settings = { version: 1, edition: 2027, resource: "echo" } as const;
    step.mount(step.saga("route", settings).external("a", { do: () => 1, undo: () => 1 }));
    await step.register(node.client);
    const causes = [
      "both@1 and its client have no edition, so they keep",
      "saga@1 has no edition, so it keeps",
      "the client of client@1 has no edition, so it keeps",
      "the `steps` of route@1 has no edition, so it keeps",
    ];
    const line = (cause: string) =>
      `Handfast: ${cause} the older defaults: see "Editions" in the manual`;
    assert.deepEqual(notices, causes.map(line));
  });

  test("strings of requests are text, and stored definitions stay the same", async (t) => {
    collectNotices(t);
    const call = { call: "POST /a", body: ["{{gid}}", template("{{gid}}")] };
    const branches = [{ name: "a", resource: "echo", kind: "step", do: call }] as const;
    const message = { to: "late", type: "Late", data: "{{input.correlationid}}" };
    const flow = {
      ...{ flow: "f", start: "A", completed: ["B"] },
      expect: { A: { one_of: ["B"], within_ms: 1000 } },
      on_overdue: { resource: "events", message },
    };
    const cases = [{ edition: 2027 }, {}, { edition: 2027, literalStrings: false }] as const;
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

  test("blocks, outboxes and transaction steps enforce nested locks", needsPostgres, async (t) => {
    collectNotices(t);
    await using db = await newPostgres();
    const declared = saga("locks", { version: 1, pool: db.pool }).transaction("a", {
      do: isEnforced,
    });
    const ask = { resource: "echo", call: "POST /ask" };
    for (const edition of EDITIONS) {
      const hf = new Handfast(node.url, { edition });
      await using worker = await hf.worker(declared).start();
      assert.equal((await hf.saga(declared, { input: {} })).output("a"), !!edition, worker.name);
      const seen: unknown[] = [];
      await hf.outbox(undefined, db.pool, { ask }, async (_, outbox) => {
        seen.push(isEnforced());
        await outbox.deliver("tell", "echo", { do: "POST /tell" });
      });
      await hf.transaction(undefined, () => {
        seen.push(isEnforced());
        enforceNestedLocks(false);
        seen.push(isEnforced());
      });
      assert.deepEqual(seen, [!!edition, !!edition, false]);
    }
  });

  test("the middleware responds to `lock_held`, and a retry runs again", async (t) => {
    t.mock.method(console, "error", () => undefined);
    const cases = [
      [node.client, undefined, true],
      [new Handfast(node.url), undefined, false],
      [node.client, false, false],
    ] as const;
    for (const [hf, errorHandler, isHandled] of cases) {
      const options = { service: "shop", errorHandler, ...QUIET };
      const work = () => hf.withLock("order", { waitMs: 0 }, () => 201);
      const inner = express().use(forExpress.idempotency(hf, options));
      inner.post("/", (_, response, next) => {
        work().then((status) => response.sendStatus(status), next);
      });
      await using server = await serve(express().use(inner));
      const respond = async () => new Response(null, { status: await work() });
      for (const send of [fetch, web.idempotency(hf, options, respond)]) {
        const init = { method: "POST", headers: { "idempotency-key": crypto.randomUUID() } };
        const order = async () => send(new Request(server.url, init));
        const [held, again] = [await hf.withLock("order", {}, order), await order()];
        assert.equal(held.headers.has("retry-after"), isHandled);
        // Express's own handler takes the error's status, but sends a page of HTML.
        const expected = isHandled || send === fetch ? [409, 201] : [500, 500];
        assert.deepEqual([held.status, again.status], expected);
      }
    }
  });

  test("workers remove the barrier's rows after 3 days", needsPostgres, async (t) => {
    collectNotices(t);
    await using db = await newPostgres();
    const settings = { version: 1, edition: 2027, pool: db.pool } as const;
    const declared = saga("rows", settings).transaction("a", { do: () => 1 });
    const rows = () => number(db, "SELECT count(*) FROM handfast_barrier");
    const connections = t.mock.method(db.pool, "connect");
    // A pass over the table takes its connection as soon as the worker works.
    for (const [hf, options] of [
      [new Handfast(node.url), {}],
      [node.client, { removeBarrierRowsAfterMs: Infinity }],
    ] as const) {
      await using worker = await hf.worker(declared, options).start();
      connections.mock.resetCalls();
      await hf.saga(declared, { input: {} });
      assert.equal(connections.mock.callCount(), 1, worker.name);
      await node.advance(2 * 86_400_000);
    }
    assert.equal(await rows(), 2);
    await using worker = await node.client.worker(declared).start();
    assert.ok(await until(async () => (await rows()) === 1), worker.name);
  });
});

test("a retention that is too short for the default is no warning", needsPostgres, async (t) => {
  const notices = collectNotices(t);
  const warnings = collectWarnings(t, "HANDFAST_WORKER");
  await using db = await newPostgres();
  await barrier.createTable(db.pool);
  await db.rows("INSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES ('g', 'a', 0)");
  await using node = await startNode({ edition: 2027, settings: { retention_ms: 86_400_000 } });
  const settings = { version: 1, edition: 2027, pool: db.pool } as const;
  await node.worker(saga("rows", settings).transaction("a", { do: () => 1 }));
  assert.match(await until(() => notices[0]), /old rows are kept.*`removeBarrierRowsAfterMs`/);
  assert.deepEqual([notices.length, warnings], [1, []]);
});
