// Saves each order and starts its saga in one commit. It needs the SDK and PostgreSQL.

import express, { type ErrorRequestHandler } from "express";
import { Handfast, localTransaction, Refusal, saga } from "handfast";
import pg from "pg";
import { z } from "zod";

const SAVE_ORDER = "INSERT INTO orders VALUES ($1, 'pending') ON CONFLICT DO NOTHING";
const CONFIRM = "UPDATE orders SET status = 'confirmed' WHERE gid = $1";
const REJECT = "UPDATE orders SET status = 'rejected' WHERE gid = $1";
const TAKE = "UPDATE stock SET free = free - 1 WHERE item = $1 AND free > 0";
const PUT_BACK = "UPDATE stock SET free = free + 1 WHERE item = $1";
const FIND = "SELECT 1 FROM stock WHERE item = $1";
const SAVE_RETURN = "INSERT INTO returns VALUES ($1) ON CONFLICT DO NOTHING";

const hf = new Handfast();
const pool = new pg.Pool({ connectionString: process.env.DATABASE }).on("error", console.error);
const Order = z.object({
  card: z.string().min(1),
  amount: z.int().positive(),
  item: z.string().min(1),
  address: z.string().min(1),
});

const checkout = saga("checkout", {
  version: 1,
  input: Order,
  deadline: "1d",
  pool,
})
  .transaction("reserve", {
    async do({ input, db }) {
      const { rowCount } = await db.query(TAKE, [input.item]);
      if (rowCount === 0) throw new Refusal("sold out");
    },
    undo: ({ input, db }) => db.query(PUT_BACK, [input.item]),
  })
  // These two print what a real shop would ask its payment provider for.
  .external("charge", {
    do({ input, key }) {
      if (input.card === "declined") throw new Refusal("the card is declined");
      console.log(`charge ${input.amount} with the key ${key}`);
    },
    undo: ({ key }) => console.log(`refund any charge with the key ${key}`),
  })
  .afterCommit("confirm", {
    async do({ gid, db }) {
      await db.query(CONFIRM, [gid]);
    },
  })
  .afterAbort("reject", {
    async do({ gid, db }) {
      await db.query(REJECT, [gid]);
    },
  });

const app = express();

// After any other error, the client gets 500, and can safely repeat its request.
app.put("/orders/:gid", express.json(), async ({ params: { gid }, body }, response) => {
  const input = Order.parse(body);
  const isNew = await localTransaction(pool, async (db) => {
    if ((await db.query(SAVE_ORDER, [gid])).rowCount === 0) return false;
    await hf.withCommit(db).startSaga(checkout, { gid, input });
    return true;
  });
  response.send(isNew ? "accepted\n" : "accepted before\n");
});

app.put("/returns/:gid", express.json(), async ({ params, body }, response) => {
  const gid = `return-${params.gid}`; // Under the order's own gid, the return would be refused.
  const { item } = Order.pick({ item: true }).parse(body);
  if ((await pool.query(FIND, [item])).rowCount === 0) {
    response.status(404).type("text").send("no such item\n");
    return;
  }
  const isNew = await localTransaction(pool, async (db) => {
    if ((await db.query(SAVE_RETURN, [gid])).rowCount === 0) return false;
    await db.query(PUT_BACK, [item]);
    const message = { type: "ItemReturned", data: { item } };
    await hf.withCommit(db).deliver("mailer", { gid, message });
    return true;
  });
  response.send(isNew ? "returned\n" : "returned before\n");
});

const rejectBadInput: ErrorRequestHandler = (error, _request, response, next) => {
  const reject = (cause: string) => response.status(400).type("text").send(`${cause}\n`);
  if (error instanceof z.ZodError) reject(z.prettifyError(error));
  else if (error.type === "entity.parse.failed") reject("the body is not a JSON object");
  else next(error);
};
app.use(rejectBadInput);

await hf.worker(checkout).start();
app.listen(8080, "127.0.0.1");
