// The manual's code for starts with the commit, hooks and recordings.

import assert from "node:assert/strict";
import type pg from "pg";

import { type AnySaga, type CallHook, Handfast, localTransaction } from "../src/index.js";
import { recording } from "../src/testing.js";

declare const hf: Handfast;
declare const pool: pg.Pool;
declare const booking: AnySaga;
declare function report(error: unknown, tags: object): void;

export async function placeOrder(): Promise<void> {
  await hf.transaction("order-51", async (tx) => {
    const db = await tx.join("shop", pool);
    await db.query("INSERT INTO orders VALUES ($1)", [51]);
    await tx.startSaga(booking, { gid: "booking-51", input: { seats: 2 } });
  });
}

export async function takeOrder(): Promise<void> {
  const hf = new Handfast(undefined, { failFast: true });

  const run = await localTransaction(pool, async (db) => {
    await db.query("INSERT INTO orders VALUES ($1)", [52]);
    return hf.withCommit(db).startSaga(booking, { gid: "booking-52", input: { seats: 2 } });
  });
  await run.result({ timeoutMs: 60_000 });
}

export async function work(): Promise<void> {
  const aroundCall: CallHook = async ({ gid, step, traceparent }, next) => {
    try {
      await next();
    } catch (error) {
      report(error, { gid, step, traceparent });
    }
  };
  await hf.worker(booking, { aroundCall }).run();
}

export async function testOrder(): Promise<void> {
  using recorded = recording();
  recorded.respond("pay", { id: 7 }); // The output of `tx.step("pay", …)`.
  await placeOrder();
  assert.deepEqual(recorded.started[0]?.input, { seats: 2 });
}
