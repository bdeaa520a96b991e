// The manual's code for services and events, so that tsc checks it. A test compares the texts.

import express from "express";
import { guard, type Handfast, LATER, localTransaction, type ServiceCall } from "handfast";
import { Participant } from "handfast";
import { idempotency, keepBody, Refusal, runOf, steps } from "handfast/express";
import type pg from "pg";

declare const hf: Handfast;
declare const pool: pg.Pool;
declare const app: express.Express;
declare const signal: AbortSignal;
declare const job: ServiceCall;
declare const position: number;
declare function chargeCard(order: unknown, key: string): Promise<string>;
declare function sendInvoice(order: unknown, signal: AbortSignal): Promise<void>;

export async function stepsExample(): Promise<void> {
  const step = steps({ pool, secret: process.env.SIGNING_SECRET ?? "" });
  const charge = step.handler<{ card: string; amount: string }>(async ({ db, body }) => {
    const sql = "UPDATE card SET balance = balance - $1 WHERE id = $2 AND balance >= $1";
    const { rowCount } = await db.query(sql, [body.amount, body.card]);
    if (rowCount === 0) throw new Refusal({ why: "declined" });
    return { charged: body.amount };
  });
  app.post("/charges", charge);
  app.post("/handfast/ask", step.ask);
  const accept = step.handler(async ({ db, call }) => {
    await db.query("INSERT INTO job VALUES ($1)", [JSON.stringify(call)]);
    return LATER;
  });
  app.post("/parcels", accept);

  // In a worker, which deletes the job afterwards:
  await step.finish(hf, job, () => ({ parcel: 7 }));
}

export async function fenceExample(): Promise<void> {
  await using lease = await hf.lock("orders/42");
  await localTransaction(pool, async (db) => {
    await guard(db, lease);
    await db.query("UPDATE orders SET state = 'paid' WHERE id = 42");
  });
}

export async function keysExample(): Promise<void> {
  const rules = [{ route: "POST /payments", keyRequired: true }];
  app.use(express.json({ verify: keepBody }));
  app.use(
    idempotency(hf, {
      service: "payments",
      rules,
      user: (request: express.Request & { user?: { id: string } }) => request.user?.id,
      exempt: ["POST /login"],
    }),
  );
  app.post("/payments", async (request, response) => {
    const charge = await runOf(request)?.step("charge", (key) => chargeCard(request.body, key));
    response.status(201).json({ charge });
  });
}

export async function eventsExample(): Promise<void> {
  const paid = { stream: "order-42", type: "OrderPaid", data: { amount: 100 } };
  await hf.events.append([paid], { expect: 7 });
  for await (const event of hf.events.follow({ after: position, types: ["OrderPaid"], signal })) {
    console.log(event.position, event.data);
  }
}

export async function groupExample(): Promise<void> {
  const billing = hf.events.group("billing");
  await billing.create({ types: ["OrderPaid"], retry: { attempts: 60 } });
  await billing.work((event, lease) => sendInvoice(event.data, lease.signal), { signal });
}

export async function modelExample(): Promise<void> {
  const paid = hf.events.projector(pool, {
    name: "paid",
    version: 1,
    tables: ["paid"],
    filter: { types: ["OrderPaid"] },
    create: (db, sql) => db.query(sql("CREATE TABLE {paid} (stream text)")),
    async apply(db, events, sql) {
      const streams = events.map((event) => event.stream);
      await db.query(sql("INSERT INTO {paid} SELECT unnest($1::text[])"), [streams]);
    },
  });
  await paid.run({ signal });
}

export async function participantExample(): Promise<void> {
  const payment = new Participant(hf, "payment", pool);
  await payment.createGroup({ types: ["OrderPlaced"] });
  await payment.work<{ card: string; amount: string }>(
    async ({ data }, db) => {
      const sql = "UPDATE card SET balance = balance - $1 WHERE id = $2";
      await db.query(sql, [data.amount, data.card]);
      return [{ stream: `card-${data.card}`, type: "PaymentCompleted", data }];
    },
    { signal },
  );
}

export async function flowsExample(): Promise<void> {
  const expect = { OrderPlaced: { one_of: ["OrderShipped"], within_ms: 3_600_000 } };
  await hf.flows.apply({
    flow: "order",
    start: "OrderPlaced",
    expect,
    completed: ["OrderShipped"],
  });
  for await (const run of hf.flows.runs("order", { state: "overdue" })) {
    console.log(run.correlationid, "waits for", run.missing);
  }
}
