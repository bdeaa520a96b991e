// The ticket office's HTTP API.

import express from "express";
import { Handfast, type KeyRule, localTransaction } from "handfast";
import { idempotency, keepBody } from "handfast/express";
import { z } from "zod";

import { booking } from "./saga.js";
import { pool, setting } from "./settings.js";

const hf = new Handfast(undefined, { failFast: true });
const app = express();

// The handler is safe to run again, so it may run after a failure, and while the node is down.
const rule: KeyRule = {
  route: "POST /bookings",
  keyRequired: true,
  ifUnknown: "run",
  runWithoutStore: true,
  retry: [500, 503],
  leaseMs: 5000,
};
app.use(express.json({ verify: keepBody }));
app.use(idempotency(hf, { service: "booking", caller: ["nobody"], rules: [rule] }));

const Id = z.guid().toLowerCase();
const Text = z.string().regex(/^[ -\u{10ffff}]{1,64}$/u, "must be 1 to 64 printable characters");
const NewBooking = z.object({ customer: Text, seat: Text, card: Text });
const NewPayment = z.object({ charge: Text });

app.post("/bookings", async (request, response) => {
  const id = Id.parse(request.get("Idempotency-Key"));
  const { customer, seat, card } = NewBooking.parse(request.body);
  const seats = await pool.query("SELECT FROM seats WHERE id = $1", [seat]);
  if (!seats.rowCount) {
    response.status(422).json({ error: "`seat`: there is no such seat" });
    return;
  }
  await localTransaction(pool, async (db) => {
    const saved = await db.query(
      "INSERT INTO bookings (id, customer, seat) VALUES ($1, $2, $3) ON CONFLICT (id) DO NOTHING",
      [id, customer, seat],
    );
    if (saved.rowCount) {
      const input = { id, customer, seat, card };
      await hf.withCommit(db).startSaga(booking, { gid: `booking-${id}`, input });
    }
  });
  response.status(202).json({ id });
});

app.post("/bookings/:id/cancel", async (request, response) => {
  const id = Id.parse(request.params.id);
  const mark = `UPDATE bookings SET status = 'cancelling'
    WHERE id = $1 AND status IN ('pending', 'cancelling')`;
  const isOpen = await localTransaction(pool, async (db) => {
    if (!(await db.query(mark, [id])).rowCount) return false;
    await hf.withCommit(db).cancel(`booking-${id}`, { reason: "the customer has cancelled" });
    return true;
  });
  if (isOpen) response.status(202).json({ id });
  else response.status(409).json({ error: "no open booking has this id" });
});

app.post("/bookings/:id/payments", async (request, response) => {
  const id = Id.parse(request.params.id);
  const payment = NewPayment.parse(request.body);
  const exists = await localTransaction(pool, async (db) => {
    if (!(await db.query("SELECT FROM bookings WHERE id = $1", [id])).rowCount) return false;
    await hf.withCommit(db).signal(`booking-${id}`, "payment", payment);
    return true;
  });
  if (exists) response.status(202).json({ id });
  else response.status(404).json({ error: "there is no such booking" });
});

app.get("/bookings/:id", async (request, response) => {
  const select = "SELECT id, customer, seat, status, reason FROM bookings WHERE id = $1";
  const { rows } = await pool.query(select, [Id.parse(request.params.id)]);
  if (rows[0]) response.json(rows[0]);
  else response.status(404).json({ error: "there is no such booking" });
});

app.get("/free-seats", async (_request, response) => {
  const { rows } = await pool.query<{ section: string; free: number }>("SELECT * FROM free_seats");
  response.json(Object.fromEntries(rows.map((row) => [row.section, row.free])));
});

const refuseBadInput: express.ErrorRequestHandler = (error: unknown, _request, response, next) => {
  if (error instanceof z.ZodError) response.status(422).json({ error: z.prettifyError(error) });
  else next(error);
};
app.use(refuseBadInput);

app.listen(Number(setting("BOOKING_PORT")), "127.0.0.1", (error) => {
  if (error) throw error;
});
