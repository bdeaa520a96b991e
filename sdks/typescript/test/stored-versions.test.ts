// Versions that were stored without an edition, as the SDK of 0.6.0 stores them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Handfast, Refusal, barrier, saga, type wire } from "../src/index.js";
import { type TestNode, startNode } from "../src/testing.js";
import { steps } from "../src/web.js";
import { listener } from "./service/support.js";
import { needsPostgres, newPostgres } from "./support/databases.js";
import { storeEarlier } from "./support/earlier.js";
import { type TestServer, serve, until } from "./support/http.js";
import { gidOf } from "./support/starts.js";
import { collectWarnings } from "./support/warnings.js";

let node: TestNode;
let shop: TestServer;
let route: (request: Request) => Promise<Response>;
before(async () => {
  shop = await serve(listener((request) => route(request)));
  node = await startNode({ resources: { shop: `service+${shop.url}` } });
});
after(() => Promise.all([node.stop(), shop.close()]));

const refuse = (): never => {
  throw new Refusal("no");
};
const plainKeyOf = ({ gid, branches }: wire.Transaction) => `${gid}/${branches?.[0]?.id}`;

test("an unchanged worker starts, and an open run keeps its plain keys", async () => {
  const keys: string[] = [];
  const declared = saga("open", { version: 1 })
    .external("charge", { do: ({ key }) => keys.push(key), undo: ({ key }) => keys.push(key) })
    .external("ship", { do: refuse });
  await storeEarlier(node, declared);
  const { gid } = await node.client.startSaga(declared, { input: {} });
  await node.worker(declared);
  const run = await node.settle(gid);
  assert.deepEqual([run.state, keys], ["aborted", [plainKeyOf(run), plainKeyOf(run)]]);
});

test("so does an unchanged route, and a new version gets UUIDs", needsPostgres, async () => {
  await using db = await newPostgres();
  await barrier.createTable(db.pool);
  const step = steps({ pool: db.pool, secret: false });
  const declare = (version: number) =>
    step.saga("routed", { version, resource: "shop" }).external("a", { do: ({ key }) => key });
  const [earlier, later] = [declare(1), declare(2)];
  await storeEarlier(node, earlier);
  route = step.mount(earlier, later);
  await step.register(node.client);
  const run = await node.client.saga(earlier, { input: {} });
  assert.equal(run.output("a"), plainKeyOf(run.transaction!));
  assert.match((await node.client.saga(later, { input: {} })).output("a"), /^[\da-f-]{36}$/);
});

test("an undo that is stored without its output fails if it reads that", async () => {
  const [outputs, errors]: [unknown[], unknown[]] = [[], []];
  const declared = saga("unread", { version: 1 })
    .external("charge", { do: () => 7, undo: (call) => outputs.push(call.output) })
    .external("ship", { do: refuse });
  await storeEarlier(node, declared);
  const onError = (error: unknown) => errors.push(error);
  const worker = await node.client.worker(declared, { onError }).start();
  await gidOf(node.client.startSaga(declared, { input: {} }));
  assert.match(String(await until(() => errors[0])), /undo of `charge` that gets no `output`/);
  await worker.stop({ graceMs: 0 });
  assert.deepEqual(outputs, []);
});

test("an undo that is stored with its output gets null after a refusal", async () => {
  const outputs: unknown[] = [];
  const declared = saga("read", { version: 1 }).external("charge", {
    do: refuse,
    undo: ({ output }) => outputs.push(output),
  });
  const body = { ...declared.definition(), edition: undefined };
  await node.client.transport.request("PUT", "/v1/sagas/read", { body });
  await node.worker(declared);
  const run = await node.settle(await gidOf(node.client.startSaga(declared, { input: {} })));
  assert.deepEqual([run.state, outputs], ["aborted", [null]]);
});

test("a null test still takes a step without a result for one that has run", async (t) => {
  collectWarnings(t, "HANDFAST_UNDEFINED_OUTPUT");
  const declare = (version: number) =>
    saga("nothing", { version })
      .external("card", { on_refusal: "continue", compensation: "none", do: () => undefined })
      .external("invoice", { if: "card == null", do: () => "sent" });
  await using developing = await startNode({ dev: true });
  for (const one of [node, developing]) {
    const declared = declare(1);
    await storeEarlier(one, declared);
    await using worker = await one.client.worker(declared).start();
    const run = await one.client.saga(declared, { input: {} });
    assert.deepEqual([run.output("card"), run.output("invoice")], [null, null], worker.name);
    await assert.rejects(one.client.worker(declare(2)).start(), /`refused\(card\)`/);
  }
});

test("a changed version is still refused", async () => {
  const declare = (timeout: string) =>
    saga("changed", { version: 1 }).external("a", { timeout, do: () => 1, undo: () => 1 });
  await storeEarlier(node, declare("1m"));
  await assert.rejects(node.client.worker(declare("2m")).start(), { code: "saga_version_taken" });
});

test("a call without a key runs nothing", async () => {
  const errors: unknown[] = [];
  const declared = saga("keyless", { version: 1 }).external("a", { do: () => errors.push("ran") });
  const hf = new Handfast(node.url, {
    async fetch(...args) {
      const response = await fetch(...args);
      const text = (await response.text()).replace(/"key":"[^"]*"/g, '"other":0');
      return new Response(text || null, response);
    },
  });
  const worker = await hf.worker(declared, { onError: (error) => errors.push(error) }).start();
  await node.client.startSaga(declared, { input: {} });
  assert.match(String(await until(() => errors[0])), /upgrade the node/);
  await worker.stop({ graceMs: 0 });
});
