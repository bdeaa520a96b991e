// The shop: an order changes two databases, charges a card, and sends a receipt. All or nothing.
// A reservation does the same as a saga, and waits for the customer in between.

import { readFileSync } from "node:fs";
import { eq } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import express from "express";
import {
  AbortedError,
  barrier,
  Handfast,
  ProblemError,
  type Transaction,
  UnknownError,
} from "handfast";

import { pool, reservation, step } from "./reservations.js";
import { connect, setting } from "./settings.js";
import { items, orders } from "./tables.js";

const hf = new Handfast(setting("SHOP_NODE"), { literalStrings: true });
const databases = { stock: drizzle(pool), orders: drizzle(connect("ORDERS")) };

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

const checkOrder: express.RequestHandler = (request, response, next) => {
  if (isOrder(request.body as Partial<Order> | undefined)) return next();
  const error = "`id`, `item` and `card` must be names, and `count` a whole number from 1";
  response.status(400).json({ error });
};

// New runs get the first version. The others are kept for the runs that are still open.
const versions = readFileSync(setting("SHOP_VERSIONS_FILE"), "utf8");
const [version = 1, ...kept] = versions.split(",").map(Number);
const current = reservation(version);
const app = express().use(step.mount(current, ...kept.map(reservation)));

app.post("/orders", express.json(), checkOrder, async (request, response) => {
  const order = request.body as Order;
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

app.post("/reservations", express.json(), checkOrder, async (request, response) => {
  const { id, item, count, card } = request.body as Order;
  try {
    await hf.startSaga(current, { gid: `order-${id}`, input: { id, item, count, card } });
    response.status(202).json({ outcome: "unknown" });
  } catch (error) {
    if (!(error instanceof AbortedError)) throw error;
    response.status(409).json({ outcome: "aborted", why: error.body ?? error.code });
  }
});

app.post("/reservations/:id/confirm", async (request, response) => {
  const gid = `order-${request.params.id}`;
  try {
    await hf.signal(gid, "confirmed");
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    // After `too_late`, the outcome says more.
    if (error.code !== "too_late") return void response.status(error.status).json(error.problem);
  }
  const { outcome } = await hf.wait(gid, { timeoutMs: 5000 });
  response.status({ committed: 201, aborted: 409, unknown: 202 }[outcome]).json({ outcome });
});

const refuseUsedId: express.ErrorRequestHandler = (error: unknown, _request, response, next) => {
  if (error instanceof ProblemError && error.code === "other_content")
    response.status(422).json({ why: "another order has this id" });
  else next(error);
};
app.use(refuseUsedId);

await barrier.createTable(pool);
await step.register(hf);
app.listen(Number(setting("SHOP_APP_PORT")), "127.0.0.1", (error) => {
  if (error) throw error;
  console.log("app is ready");
});
