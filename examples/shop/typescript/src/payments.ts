// The payment service. Its handlers run once for each call, and never after their undo.

import { and, eq, gte, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import express from "express";
import { barrier } from "handfast";
import { Refusal, steps } from "handfast/express";

import { connect, setting } from "./settings.js";
import { cards, receipts } from "./tables.js";

type Charge = { card: string; amount: number };

const pool = connect("PAYMENTS");
await barrier.createTable(pool);
const step = steps({ pool, secret: setting("SHOP_SECRET") });

const charge = step.handler<Charge>(async ({ db, body: { card, amount } }) => {
  const { rowCount } = await drizzle(db)
    .update(cards)
    .set({ balance: sql`${cards.balance} - ${amount}` })
    .where(and(eq(cards.name, card), gte(cards.balance, amount)));
  if (rowCount === 0) throw new Refusal("the card is declined");
});

const refund = step.handler<Charge>(async ({ db, body: { card, amount } }) => {
  const balance = sql`${cards.balance} + ${amount}`;
  await drizzle(db).update(cards).set({ balance }).where(eq(cards.name, card));
});

const receipt = step.handler<{ order: string }>(async ({ db, body }) => {
  await drizzle(db).insert(receipts).values(body);
});

express()
  .post("/charges", charge)
  .post("/refunds", refund)
  .post("/receipts", receipt)
  .listen(Number(setting("SHOP_PAYMENTS_PORT")), "127.0.0.1", (error) => {
    if (error) throw error;
    console.log("payments is ready");
  });
