// The manual's application for NestJS, compiled to CommonJS with decorators.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { compileFunction } from "node:vm";

import { barrier } from "handfast";
import { startNode } from "handfast/testing";

import { serve } from "../dist/test/support/http.js";
import { needsPostgres, newPostgres } from "../dist/test/support/databases.js";

const require = createRequire(import.meta.url);
const { DataSource, EntitySchema } = require("typeorm");
const SIGNING_SECRET = "0123456789abcdef";

function createApp(dataSource) {
  const source = readFileSync(new URL("nestjs.ts", import.meta.url), "utf8");
  const options = {
    module: "CommonJS",
    target: "ES2022",
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
  };
  const page = {};
  compileFunction(require("typescript").transpile(source, options), ["exports", "require"])(
    page,
    require,
  );
  require("@nestjs/common").Logger.overrideLogger(["error"]);
  const providers = [{ provide: DataSource, useValue: dataSource }];
  return page.createApp({ module: page.OrdersModule, providers });
}

test("an order waits for its lock, and its step writes once", needsPostgres, async (t) => {
  const cleanups = [];
  t.after(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
  });
  const db = await newPostgres();
  cleanups.push(db.drop);
  const id = { type: "int", primary: true };
  const entities = [
    new EntitySchema({ name: "item", columns: { id } }),
    new EntitySchema({
      name: "parcel",
      columns: { id: { ...id, generated: true }, item: { type: "int" } },
    }),
  ];
  const dataSource = await new DataSource({
    type: "postgres",
    url: db.url,
    entities,
    synchronize: true,
  }).initialize();
  cleanups.push(() => dataSource.destroy());
  await barrier.createTable(db.pool);
  const shop = await serve((...args) => app.getHttpAdapter().getInstance()(...args));
  cleanups.push(shop.close);
  const node = await startNode({
    resources: { db: db.url, shop: `service+${shop.url}` },
    settings: { "resources.shop.signing_secret_env": "SIGNING_SECRET" },
    env: { SIGNING_SECRET },
  });
  cleanups.push(() => node.stop());
  Object.assign(process.env, { HANDFAST_SERVER: node.url, SIGNING_SECRET });
  const app = await (await createApp(dataSource)).init();
  cleanups.push(() => app.close());
  const call = { call: "POST /parcels", body: "{{input}}" };
  const branches = [{ name: "pack", resource: "shop", kind: "step", do: call }];
  await node.client.defineSaga({ name: "shipping", version: 1, branches });

  const parcels = dataSource.getRepository("parcel");
  const save = parcels.save.bind(parcels);
  t.mock.method(parcels, "save", (row) => save(row).then(() => assert.fail("down")), { times: 2 });
  t.mock.method(console, "error", () => undefined);
  const headers = { "content-type": "application/json", "idempotency-key": "k" };
  const order = () => fetch(`${shop.url}/orders`, { method: "POST", headers, body: '{"id": 7}' });
  const held = await node.client.withLock("order/7", {}, order);
  assert.deepEqual(
    [held.status, held.headers.get("retry-after"), (await held.json()).code],
    [409, "1", "lock_held"],
  );
  assert.deepEqual(await (await order()).json(), { id: 7 });
  for (const gid of ["order-7", "shipping-7"])
    assert.equal((await node.settle(gid)).state, "committed");
  assert.deepEqual(await db.rows("SELECT id, item FROM parcel"), [{ id: 3, item: 7 }]);
});
