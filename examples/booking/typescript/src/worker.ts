// Runs the saga's functions, and keeps the read model of the free seats.

import { Handfast } from "handfast";

import { booking } from "./saga.js";
import { pool } from "./settings.js";

const hf = new Handfast();

const freeSeats = hf.events.projector(pool, {
  name: "free_seats",
  version: 1,
  tables: [],
  filter: { types: ["TicketIssued"] },
  async apply(db, events) {
    const countTicket = `UPDATE free_seats SET free = free - 1
      WHERE section = (SELECT section FROM seats WHERE id = $1)`;
    for (const event of events) {
      const { seat } = event.data as { seat: string };
      await db.query(countTicket, [seat]);
    }
  },
});

const stop = new AbortController();
// The pool has ten connections: one for each running function, and one for the read model.
const worker = hf.worker(booking, { concurrency: 9 });
await Promise.all([
  worker.run().finally(() => stop.abort()),
  freeSeats.run({ signal: stop.signal }),
]);
await pool.end();
