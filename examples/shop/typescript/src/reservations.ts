// A reservation holds books until the customer confirms it. It is a saga in code.

import { and, eq, gte, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { template } from "handfast";
import { Refusal, steps } from "handfast/express";

import { connect, setting } from "./settings.js";
import { items } from "./tables.js";

export const pool = connect("STOCK");
// Inside a step, the pool gives out the connection of the step's transaction.
const db = drizzle(pool);
export const step = steps({ pool, secret: setting("SHOP_SECRET") });

const name = { type: "string" } as const;
const input = {
  type: "object",
  required: ["id", "item", "count", "card"],
  properties: { id: name, item: name, count: { type: "integer", minimum: 1 }, card: name },
} as const;

const charge = { card: template("{{input.card}}"), amount: template("{{hold.total}}") };
const values = ["input.id", "input.item", "input.count", "hold.total"].map((output) => ({
  output,
}));
const confirmed = { signal: "confirmed", within: "1d" };

/** Version 1 charges the card after the confirmation, and version 2 before it. */
export function reservation(version: number) {
  const saga = step
    .saga("reservation", {
      version,
      resource: "shop",
      input,
      deadline: "2d",
      timeout: "30s",
      onExhausted: "pause",
    })
    .transaction("hold", {
      async do({ input: { item, count } }) {
        const [held] = await db
          .update(items)
          .set({ stock: sql`${items.stock} - ${count}` })
          .where(and(eq(items.name, item), gte(items.stock, count)))
          .returning();
        if (!held) throw new Refusal("sold out");
        return { total: held.price * count };
      },
      async undo({ input: { item, count } }) {
        const stock = sql`${items.stock} + ${count}`;
        await db.update(items).set({ stock }).where(eq(items.name, item));
      },
    });
  if (version === 1) saga.wait("confirmed", confirmed);
  saga.branch("pay", {
    resource: "payments",
    kind: "step",
    do: { call: "POST /charges", body: charge },
    undo: { call: "POST /refunds", body: charge },
  });
  if (version > 1) saga.wait("confirmed", confirmed);
  return saga
    .branch("book", {
      resource: "orders",
      sql: [["INSERT INTO orders (id, item, count, total) VALUES ($1, $2, $3, $4)", values]],
    })
    .branch("receipt", {
      resource: "payments",
      kind: "deliver",
      do: { call: "POST /receipts", body: { order: template("{{input.id}}") } },
    });
}
