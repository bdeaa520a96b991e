// The shop: an order changes two databases, charges a card, and sends a receipt. All or nothing.

import { eq } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import express from "express";
import { AbortedError, Handfast, type Transaction, UnknownError } from "handfast";

import { connect, setting } from "./settings.js";
import { items, orders } from "./tables.js";

const hf = new Handfast(setting("HANDFAST_URL"), { literalStrings: true });
const databases = { stock: drizzle(connect("STOCK")), orders: drizzle(connect("ORDERS")) };

type Order = { id: string; item: string; count: number; card: string };

class SoldOut extends Error {}

async function place(tx: Transaction, { id, item: name, count, card }: Order): Promise<void> {
  const stock = await tx.join("stock", databases.stock);
  const [item] = await stock.select().from(items).where(eq(items.name, name)).for("update");
  if (!item || item.stock < count) throw new SoldOut();
  await stock
    .update(items)
    .set({ stock: item.stock - count })
    .where(eq(items.name, name));

  const total = item.price * count;
  const books = await tx.join("orders", databases.orders);
  await books.insert(orders).values({ id, item: name, count, total });

  const body = { card, amount: total };
  await tx.step("pay", "payments", {
    do: { call: "POST /charges", body },
    undo: { call: "POST /refunds", body },
  });
  await tx.deliver("receipt", "payments", { do: { call: "POST /receipts", body: { order: id } } });
}

function isOrder(body: Partial<Order> = {}): body is Order {
  const isName = (name: unknown): boolean => typeof name === "string" && /^[\w-]{1,50}$/.test(name);
  const { id, item, card, count = 0 } = body;
  return [id, item, card].every(isName) && Number.isInteger(count) && count > 0;
}

const app = express();

app.post("/orders", express.json(), async (request, response) => {
  const order = request.body as Partial<Order> | undefined;
  if (!isOrder(order)) {
    const error = "`id`, `item` and `card` must be names, and `count` a whole number from 1";
    return void response.status(400).json({ error });
  }
  try {
    // The gid makes it safe to send the order again: it gets the outcome of the first time.
    await hf.transaction(`order-${order.id}`, (tx) => place(tx, order), { deadlineMs: 5000 });
    response.status(201).json({ outcome: "committed" });
  } catch (error) {
    if (error instanceof UnknownError) response.status(202).json({ outcome: "unknown" });
    else if (error instanceof SoldOut)
      response.status(409).json({ outcome: "aborted", why: "sold out" });
    else if (error instanceof AbortedError)
      response.status(409).json({ outcome: "aborted", why: error.body ?? error.code });
    else throw error;
  }
});

app.listen(Number(setting("SHOP_PORT")), "127.0.0.1", (error) => {
  if (error) throw error;
  console.log("ready");
});
