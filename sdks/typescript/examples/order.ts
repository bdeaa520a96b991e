import express from "express";
import { barrier, Handfast } from "handfast";
import { Refusal, steps } from "handfast/express";
import pg from "pg";
import { z } from "zod";

import { sendInvoice, voidInvoice } from "./billing.js"; // your provider's library

const { DATABASE, HANDFAST_SERVER = "", PORT, SIGNING_SECRET = "" } = process.env;
const pool = new pg.Pool({ connectionString: DATABASE }).on("error", console.error);
const step = steps({ pool, secret: SIGNING_SECRET });
const Order = z.object({ item: z.string(), count: z.int().min(1) });

export const order = step
  .saga("order", {
    version: 1,
    resource: "shop",
    input: Order,
    deadline: "4d",
  })
  .transaction("reserve", {
    async do({ input: { item, count }, db }) {
      const take = "UPDATE item SET free = free - $1 WHERE id = $2 AND free >= $1 RETURNING price";
      const [row] = (await db.query<{ price: number }>(take, [count, item])).rows;
      if (!row) throw new Refusal("sold out");
      return row.price * count;
    },
    undo: ({ input: { item, count }, db }) =>
      db.query("UPDATE item SET free = free + $1 WHERE id = $2", [count, item]),
  })
  .external("invoice", {
    needs: ["reserve"],
    do: ({ outputs, key }) => sendInvoice(outputs.reserve, key),
    undo: ({ key }) => voidInvoice(key),
  })
  .wait("payment", { signal: "paid", within: "3d" })
  .transaction("ship", {
    async do({ gid, db }) {
      await db.query("INSERT INTO parcel VALUES ($1)", [gid]);
    },
    undo: ({ gid, db }) => db.query("DELETE FROM parcel WHERE id = $1", [gid]),
  });

const app = express().use(step.mount(order));

if (process.argv[1] === import.meta.filename) {
  const hf = new Handfast(HANDFAST_SERVER);
  app.put("/orders/:gid", express.json(), async ({ params: { gid }, body }, response) => {
    await hf.startSaga(order, { gid, input: body });
    response.sendStatus(202);
  });
  app.put("/orders/:gid/payment", async ({ params: { gid } }, response) => {
    response.json(await hf.signal(gid, "paid"));
  });
  await barrier.createTable(pool);
  await step.register(hf);
  app.listen(Number(PORT), "127.0.0.1");
}
