// Labels, lists, the names of functions, and runs that an operator has restarted.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { z } from "zod";

import { Handfast, Refusal, type RunFilter, barrier, saga, template } from "../../src/index.js";
import { type TestNode, startNode } from "../../src/testing.js";
import { steps } from "../../src/web.js";
import { needsPostgres, newPostgres } from "../support/databases.js";
import { type TestServer, serve } from "../support/http.js";
import { gate, sagaCall } from "./support.js";

const QUIET = { onError: () => undefined };
const ANN = "ann+a&b=100% {{gid}}@example.test";

let node: TestNode;
let shop: TestServer;
before(async () => {
  shop = await serve((_, response) => response.end());
  node = await startNode({ resources: { shop: `service+${shop.url}` } });
});
after(() => Promise.all([node.stop(), shop.close()]));

async function gidsOf(filter: RunFilter): Promise<string[]> {
  const gids = [];
  for await (const { gid } of node.client.listRuns(filter)) gids.push(gid);
  return gids.sort();
}

/** A node that answers these addresses, and knows no other transaction. */
function mockNode(bodies: Record<string, object>) {
  const missing = { status: 404, code: "no_such_transaction", title: "No", detail: "unknown" };
  return serve((request, response) => {
    const body = bodies[decodeURIComponent(request.url ?? "")];
    const type = body ? "application/json" : "application/problem+json";
    response.writeHead(body ? 200 : 404, { "content-type": type });
    response.end(JSON.stringify(body ?? missing));
  });
}

test("runs and blocks are found by their labels and times", async () => {
  const hf = node.client;
  const booking = saga("booking", {
    version: 1,
    input: z.object({ customer: z.string() }),
    onExhausted: "pause",
    labels: { customer: template("{{input.customer}}") },
  }).external("book", { do: () => 1 });
  await node.worker(booking);
  await hf.saga(booking, { gid: "ann", input: { customer: ANN }, labels: { shop: "{{gid}}" } });
  await hf.saga(booking, { gid: "bob", input: { customer: "bob" } });
  const labels = { customer: ANN };
  await hf.retry("block", () => undefined, { labels });
  const unnamed = await hf.transaction(undefined, () => undefined, { labels });

  assert.deepEqual(await gidsOf({ labels }), ["ann", "block", unnamed.gid].sort());
  assert.deepEqual(await gidsOf({ labels: { ...labels, shop: "{{gid}}" } }), ["ann"]);
  const yesterday = new Date(Date.now() - 86_400_000);
  assert.deepEqual(await gidsOf({ saga: "booking", since: yesterday }), ["ann", "bob"]);
  assert.deepEqual(await gidsOf({ until: yesterday }), []);

  const start = (shop: string) => hf.saga(booking, { input: labels, labels: { shop } });
  await assert.rejects(start("x".repeat(257)), { code: "bad_label", message: /shop/ });
  await assert.rejects(start(template("{{gid}}") as never), /`shop` is a template/);
});

test("a definition's plain label is text, and empty labels change nothing", () => {
  const labelsOf = (labels: Record<string, string>) =>
    saga("s", { version: 1, labels }).definition().labels;
  assert.deepEqual(labelsOf({ a: "{{gid}}" }), { a: "{{'{{'}}gid}}" });
  assert.equal(labelsOf({}), undefined);
});

test("a list reads on after an empty page, and fails at its end if it is incomplete", async () => {
  await using mock = await mockNode({
    "/v1/transactions?saga=s": { transactions: [], next: "7", unchecked: ["node-2 is away"] },
    "/v1/transactions?saga=s&after=7": { transactions: [{ gid: "a" }] },
  });
  const runs = new Handfast(mock.url).listRuns({ saga: "s" });
  assert.deepEqual((await runs.next()).value, { gid: "a" });
  await assert.rejects(runs.next(), /node-2 is away/);
});

test("a failure names its function, and callers follow a restart", async () => {
  const hf = node.client;
  const fixed = gate();
  function refund({ attempt }: { attempt: number }): void {
    if (attempt === 1) throw new Error("the provider is down");
  }
  const order = saga("order", { version: 1, onExhausted: "abort" }).external("charge", {
    retry: { attempts: 1 },
    async do({ gid }) {
      if (gid === "order") throw new Error("a bug");
      await fixed.opened;
      return gid;
    },
    undo: refund,
  });
  await node.worker(order, QUIET);
  const request = { gid: "order", input: {} };
  await assert.rejects(hf.saga(order, request), { outcome: "aborted" });
  const { step_failures = [] } = await node.settle("order");
  const names = Object.fromEntries(step_failures.map((one) => [one.verb, one.function]));
  assert.deepEqual(names, { do: undefined, undo: "refund" });

  await hf.transport.request("POST", "/v1/transactions/order:restart", { body: { reason: "" } });
  assert.equal((await hf.startSaga(order, request)).gid, "order:try2");
  assert.equal((await hf.wait("order", { timeoutMs: 0 })).outcome, "unknown");
  const waiting = Promise.all([hf.saga(order, request), hf.getRun(order, "order").result()]);
  fixed.open();
  for (const run of await waiting) assert.equal(run.output("charge"), "order:try2");
  assert.equal((await hf.get("order")).outcome, "aborted");
});

test("a restarted run whose next try is missing has an unknown outcome", async () => {
  const old = { gid: "a", outcome: "aborted", state: "aborted", restarted_as: "a:try2" };
  await using mock = await mockNode({ "/v1/transactions/a": old });
  assert.equal((await new Handfast(mock.url).wait("a")).outcome, "unknown");
});

test("an outbox has labels, and a route names its failed function", needsPostgres, async (t) => {
  const db = await newPostgres();
  t.after(() => db.drop());
  await barrier.createTable(db.pool);
  const labels = { kind: "outbox" };
  const ask = { resource: "shop", call: "POST /ask" };
  await node.client.outbox("mail", db.pool, { ask, labels }, () => undefined);
  assert.deepEqual(await gidsOf({ labels }), ["mail"]);

  const step = steps({ pool: db.pool, secret: false, ...QUIET });
  const zurück = () => Promise.reject(new Error("the provider is down"));
  const routed = step
    .saga("s", { version: 1, resource: "shop" })
    .external("a", { do: () => Promise.reject(new Refusal()), undo: zurück });
  const response = await step.mount(routed)(sagaCall("s/1/a"));
  assert.equal(response.headers.get("handfast-function"), "zur%C3%BCck");
});
