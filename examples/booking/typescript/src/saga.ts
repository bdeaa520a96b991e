// The saga of a booking. The application starts its runs, and the worker runs its functions.

import { Refusal, saga, template } from "handfast";
import { z } from "zod";

import { chargeCard, refundCharge, refundTransfer } from "./provider.js";
import { pool } from "./settings.js";

const BookingInput = z.object({
  id: z.string(),
  customer: z.string(),
  seat: z.string(),
  card: z.string(),
});

export const booking = saga("booking", {
  version: 1,
  input: BookingInput,
  pool,
  // One run at a time has the seat, so nobody pays for a seat that another customer gets.
  locks: [template("seat/{{input.seat}}")],
  releaseLocks: "before_deliveries",
  labels: { customer: template("{{input.customer}}") },
  deadline: "1d",
})
  .transaction("quote", {
    compensation: "easy",
    async do({ input, db }) {
      const { rows } = await db.query<{ price: number }>(
        "SELECT price FROM seats WHERE id = $1 AND NOT EXISTS (SELECT FROM tickets WHERE seat = $1)",
        [input.seat],
      );
      if (!rows[0]) throw new Refusal("seat taken");
      return rows[0].price;
    },
  })
  .external("charge", {
    if: "input.card != 'transfer'",
    needs: ["quote"],
    do: ({ input, outputs, key, signal }) => chargeCard(input.card, outputs.quote, key, signal),
    // By the key, because the charge's id is unknown if the provider's response was lost.
    undo: ({ key, signal }) => refundCharge(key, signal),
  })
  .wait("paid", {
    if: "input.card == 'transfer'",
    signal: "payment",
    within: "15m",
    id: "data.charge",
    output: z.object({ charge: z.string() }),
    undo: ({ outputs, key, signal }) => refundTransfer(outputs.paid.charge, key, signal),
  })
  .transaction("issue", {
    needs: ["charge", "paid"],
    retry: { attempts: 3 },
    async do({ input, outputs, db }) {
      const insert = "INSERT INTO tickets (booking, seat, charge) VALUES ($1, $2, $3)";
      await db.query(insert, [input.id, input.seat, outputs.paid?.charge ?? outputs.charge]);
    },
    async undo({ input, db }) {
      await db.query("DELETE FROM tickets WHERE booking = $1", [input.id]);
    },
  })
  .branch("record", {
    resource: "events",
    kind: "deliver",
    message: {
      type: "TicketIssued",
      to: template("booking-{{input.id}}"),
      data: {
        booking: template("{{input.id}}"),
        seat: template("{{input.seat}}"),
        customer: template("{{input.customer}}"),
      },
    },
  })
  .afterCommit("confirm", {
    async do({ input, db }) {
      const update = "UPDATE bookings SET status = 'confirmed', reason = NULL WHERE id = $1";
      await db.query(update, [input.id]);
    },
  })
  .afterAbort("reject", {
    async do({ input, reason, db }) {
      const update = `UPDATE bookings SET status = 'rejected',
        reason = CASE status WHEN 'cancelling' THEN 'cancelled' ELSE $2 END WHERE id = $1`;
      await db.query(update, [input.id, reason.body ?? reason.code]);
    },
  });
