// The manual's code for sagas in code, so that tsc checks it. A test compares the texts.

import assert from "node:assert/strict";
import type express from "express";
import { type AnySaga, type Handfast, type Steps, template } from "handfast";
import type { Handler, Request } from "handfast/express";
import { failStep, startNode } from "handfast/testing";
import type pg from "pg";
import { z } from "zod";

declare const hf: Handfast;
declare const app: express.Express;
declare const step: Steps<pg.Pool, Request, Handler>;
declare const order: AnySaga;
declare const orderV1: AnySaga;
declare const input: object;
declare const port: number;
declare const SECRET: string;
declare function reserve(db: pg.PoolClient, sku: string): Promise<{ price: number }>;
declare function release(db: pg.PoolClient, sku: string): Promise<void>;
declare function charge(amount: number, key: string): Promise<{ id: string }>;
declare function refund(key: string): Promise<void>;
declare function tell(gid: string, why: string): Promise<void>;

export function formsExample(): AnySaga {
  const Cart = z.object({ skus: z.array(z.string()) });
  const cart = step
    .saga("cart", { version: 1, resource: "shop", input: Cart, deadline: "7d" })
    .transaction("stock", {
      for_each: "input.skus",
      do: ({ item, db }) => reserve(db, item),
      undo: ({ item, db }) => release(db, item),
    })
    .external("card", {
      needs: ["stock"],
      on_refusal: "continue",
      do({ outputs, key }) {
        const total = outputs.stock.reduce((sum, line) => sum + line.price, 0);
        return charge(total, key);
      },
      undo: ({ key }) => refund(key),
    })
    .branch("invoice", {
      resource: "billing",
      kind: "step",
      if: "refused(card)",
      do: { call: template("PUT /invoices/{{gid}}"), body: { lines: template("{{stock}}") } },
      undo: template("DELETE /invoices/{{gid}}"),
    })
    .afterAbort("sorry", { do: ({ gid, reason }) => tell(gid, reason.code) });
  return cart;
}

export async function callerExample(): Promise<void> {
  const run = await hf.startSaga(order, { gid: "order-2", input });
  await run.signal("approved", { by: "ann" });

  // In any process:
  const again = hf.getRun(order, "order-2");
  await again.cancel("the customer has called");
  await again.result({ timeoutMs: 60_000 }); // Throws `AbortedError`.
}

export async function workerTestExample(): Promise<void> {
  await using node = await startNode();
  await node.worker(order);
  failStep(order, "charge", { times: 5 });
  await node.client.startSaga(order, { gid: "o1", input });
  assert.equal((await node.settle("o1")).state, "committed"); // It skips the five pauses.
}

export async function deploymentExample(): Promise<void> {
  app.use(step.mount(order, orderV1));
  await step.register(hf);
}

export async function testExample(): Promise<void> {
  await using node = await startNode({
    resources: { shop: `service+http://127.0.0.1:${port}` }, // your application, in this process
    settings: { "resources.shop.signing_secret_env": "SECRET" },
    env: { SECRET },
  });
  await step.register(node.client);

  failStep(order, "invoice", { times: 2 });
  await node.client.startSaga(order, { gid: "o1", input: { item: "book", count: 1 } });
  await node.settle("o1"); // The third attempt has succeeded, and the run waits for the payment.
  await node.advance(3 * 86_400_000);
  assert.equal((await node.settle("o1")).reason?.code, "wait_timeout");
}
