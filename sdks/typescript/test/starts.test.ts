// Sagas that start with a commit, and definitions that are replaced.

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";

import { type StartsSagas, barrier, outsideTransaction, saga, template } from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import { steps } from "../src/web.js";
import { listener } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { type TestServer, serve } from "./support/http.js";
import { collectWarnings } from "./support/warnings.js";

const Booking = z.object({ note: z.string(), id: z.bigint(), seats: z.int().default(2) });
const input = { note: '{"a": "{{input.x}} \\ {{{"}', id: 1234567890123456789n };
const booking = saga("booking", { version: 1, input: Booking }).external("book", {
  do: (call) => call.input,
});
const trip = saga("trip", { version: 1 })
  .external("plan", { do: () => "north" })
  .startSaga("next", booking, {
    gid: template("of-{{gid}}"),
    input: { note: template("{{plan}}"), id: 1 },
  });

describe("a start with the commit", needsPostgres, () => {
  let node: TestNode;
  let db: Awaited<ReturnType<typeof newPostgres>>;
  let shop: TestServer;
  let route: (request: Request) => Promise<Response>;
  before(async () => {
    db = await newPostgres();
    await barrier.createTable(db.pool);
    shop = await serve(listener((request) => route(request)));
    node = await startNode({ resources: { db: db.url, shop: `service+${shop.url}` } });
    await node.worker([booking, trip]);
  });
  after(async () => {
    await Promise.all([node.stop(), shop.close()]);
    await db.drop();
  });
  const outputOf = async (parent: string, gid: string) => {
    assert.equal((await node.settle(parent)).state, "committed");
    return (await node.client.getRun(booking, gid).result()).output("book");
  };
  const isMissing = (gid: string) =>
    assert.rejects(node.client.get(gid), { code: "no_such_transaction" });

  test("keeps its text and digits, and is the run of a direct start", async () => {
    const run = { gid: "kept", input, labels: { note: "{{gid}}" } };
    await node.client.transaction("block", (tx) => void tx.startSaga(booking, run));
    assert.deepEqual(await outputOf("block", "kept"), { ...input, seats: 2 });
    assert.equal((await node.client.startSaga(booking, run)).gid, "kept");
    assert.deepEqual((await node.client.get("kept")).labels, run.labels);
  });

  test("is dropped with its block or savepoint", async () => {
    const failing = async (tx: StartsSagas) => {
      await tx.startSaga(booking, { gid: "dropped", input });
      throw new Error("no seat");
    };
    await assert.rejects(node.client.transaction("failing", failing), /no seat/);
    await assert.rejects(node.client.transaction("failing", failing), /earlier answer.*`hf.retry`/);
    await node.client.transaction("nested", async (tx) => {
      const client = await tx.join("db", db.pool);
      await client.query("SAVEPOINT a");
      void tx.startSaga(booking, { gid: "dropped", input });
      await client.query("ROLLBACK TO SAVEPOINT a");
    });
    for (const gid of ["failing", "nested"]) await node.settle(gid);
    await isMissing("dropped");
  });

  test("works in an outbox, a called service and a definition", async () => {
    const hf = node.client;
    const ask = { resource: "shop", call: "POST /ask" };
    await hf.outbox("outbox", db.pool, { ask }, (_, outbox) =>
      outbox.startSaga("booking", { gid: "by-name", input }),
    );
    assert.equal((await outputOf("outbox", "by-name")).note, input.note);
    await hf.transaction("caller", async (tx) => {
      await tx.startSaga(booking, { gid: "own", input: { ...input, note: template("{{gid}}") } });
      const called = await hf.join(tx.headers(), (inner) =>
        inner.startSaga(booking, { gid: "called", input }),
      );
      tx.joined(called.headers);
    });
    assert.equal((await outputOf("caller", "own")).note, "caller");
    assert.equal((await outputOf("caller", "called")).note, input.note);
    await hf.saga(trip, { gid: "trip", input: {} });
    assert.equal((await outputOf("trip", "of-trip")).note, "north");
  });

  test("starts a saga on a route, without the defaults that the node has", async () => {
    const step = steps({ pool: db.pool, secret: false });
    const settings = { version: 1, resource: "shop", input: Booking.pick({ seats: true }) };
    const routed = step.saga("routed", settings).external("a", { do: (call) => call.input.seats });
    route = step.mount(routed);
    await step.register(node.client);
    const run = { gid: "routed", input: {} };
    await node.client.transaction("router", (tx) => tx.startSaga(routed, run));
    await node.settle("router");
    assert.equal((await node.client.getRun(routed, run.gid).result()).output("a"), 2);
    assert.equal((await node.client.saga(routed, run)).output("a"), 2);
  });

  test("aborts its block after a mistake, even one that is caught", async () => {
    for (const [target, run, expected] of [
      ["missing", { gid: "g" }, { code: "no_such_saga" }],
      [booking, { gid: "g", input: {} }, { code: "bad_input" }],
      [booking, { input }, /needs a `gid`/],
      [booking, { gid: "g", input, wait: "none" }, /has no `wait`/],
    ] as const) {
      const block = (tx: StartsSagas) => tx.startSaga(target as never, run as never).catch(String);
      await assert.rejects(node.client.transaction(undefined, block), expected);
    }
  });

  test("is named by the error of a direct start inside a block", async () => {
    const hf = node.client;
    const run = { gid: "direct", input };
    const ask = { resource: "shop", call: "POST /ask" };
    const refusal = /`tx\.startSaga` or `hf\.withCommit`.*`outsideTransaction`/;
    for (const start of [() => hf.startSaga(booking, run), () => hf.saga("booking", run)]) {
      await assert.rejects(hf.transaction(undefined, start as () => unknown), refusal);
      await assert.rejects(hf.outbox(undefined, db.pool, { ask }, start as () => unknown), refusal);
    }
    await assert.rejects(hf.get(run.gid), { code: "no_such_transaction" });
    await hf.transaction(undefined, () => outsideTransaction(() => hf.startSaga(booking, run)));
    assert.equal((await node.settle(run.gid)).state, "committed");
  });
});

test("a node for development replaces an edited saga, and another names the flag", async (t) => {
  const warnings = collectWarnings(t, "HANDFAST_LINT");
  const edited = (timeout: string) =>
    saga("edited", { version: 1 }).external("a", { timeout, do: () => 1 });
  for (const dev of [false, true]) {
    await using node = await startNode({ dev });
    await node.client.defineSaga(edited("1m").definition());
    const starting = node.worker(edited("2m"));
    await (dev ? starting : assert.rejects(starting, /serve --dev/));
    assert.equal(
      warnings.some((text) => text.includes("replaced")),
      dev,
    );
  }
});

test("a wrong keyword names the right one", (t) => {
  const declare = (fields: object) => () =>
    saga("s", { version: 1 }).external("a", { do: () => 1, ...fields });
  assert.throws(declare({ retries: 3 }), /`retries`: write `retry`/);
  assert.throws(declare({ retry: { maxAttempts: 3 } }), /write `attempts`/);
  assert.throws(declare({ undoTimeout: "1m" }), /write `undo_timeout`/);
  assert.throws(() => saga("s", { version: 1, on_exhausted: "pause" } as never), /`onExhausted`/);
  const warnings = collectWarnings(t, "HANDFAST_OPTION");
  steps({ secret: false, root_path: "/api" } as never);
  assert.deepEqual(warnings, ["`steps` has no option `root_path`: write `rootPath`"]);
});
