// The code of the manual and the README, so that tsc checks it. A test compares the texts.

import { eq } from "drizzle-orm";
import { type NodePgDatabase, drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import { Handfast, template } from "handfast";
import { startNode } from "handfast/testing";
import type pg from "pg";

declare const hf: Handfast;
declare const pool: pg.Pool;
declare const orm: NodePgDatabase;
declare const ledgerPool: pg.Pool;
declare function writeReport(options: { fence: number; signal: AbortSignal }): Promise<void>;
const accounts = pgTable("account", { id: text().primaryKey(), balance: integer().notNull() });

export function connect(): Handfast {
  const hf = new Handfast(["https://a:7400", "https://b:7400"], {
    token: process.env.TOKEN,
  });
  return hf;
}

export async function outcomes(): Promise<void> {
  const seen = await hf.wait("order-42", { timeoutMs: 60_000 });
  if (seen.outcome === "committed") console.log(seen.output("charge"));
  else if (seen.outcome === "aborted") console.log(seen.code);
  else console.log(`still unknown: ask ${seen.askAt}`);
}

export async function block(): Promise<void> {
  const order = await hf.transaction("order-42", async (tx) => {
    const db = await tx.join("ledger", orm);
    const alice = eq(accounts.id, "alice");
    const [account] = await db.select().from(accounts).where(alice).for("update");
    if (!account || account.balance < 100) throw new Error("no credit");
    const balance = account.balance - 100;
    await db.update(accounts).set({ balance }).where(alice);
    await tx.step("ship", "depot", { do: "PUT /parcels/42", undo: "DELETE /parcels/42" });
    await tx.deliver("tell", "mailer", { message: { type: "OrderPaid", data: { order: 42 } } });
    return balance;
  });
  if (order.ran) console.log(order.value);
}

export async function texts(customer: { name: string; note: string }): Promise<void> {
  await hf.transaction("order-46", async (tx) => {
    await tx.step("pay", "payments", { do: "POST /charges", undo: "POST /refunds" });
    const call = template`POST /customers/${customer.name}/receipts/{{pay.id}}`;
    const body = { note: customer.note, charge: template("{{pay.id}}") };
    await tx.deliver("receipt", "mailer", { do: { call, body } });
  });
}

export async function savepoint(): Promise<void> {
  await hf.transaction("order-47", async (tx) => {
    const db = await tx.join("ledger", pool);
    await db.query("SAVEPOINT bonus");
    try {
      await tx.deliver("congratulate", "mailer", { message: { type: "BonusGranted" } });
      await db.query("INSERT INTO bonus VALUES ($1)", ["alice"]);
      await db.query("RELEASE SAVEPOINT bonus");
    } catch {
      await db.query("ROLLBACK TO SAVEPOINT bonus"); // The message is not sent.
    }
  });
}

export async function whole(): Promise<void> {
  const debit = "UPDATE account SET balance = balance - $1 WHERE id = $2";
  await hf.run({
    gid: "order-43",
    branches: [{ name: "debit", resource: "ledger", sql: [[debit, [100, "alice"], { rows: 1 }]] }],
  });
  const trip = await hf.saga("trip", { gid: "trip-7", input: { room: 7 } });
  console.log(trip.output<{ price: number }>("book").price);
}

export async function outbox(): Promise<void> {
  const ask = { resource: "shop", call: "POST /handfast/ask" };
  await hf.outbox("order-44", pool, { ask }, async (db, outbox) => {
    await db.query("INSERT INTO orders VALUES ($1)", [44]);
    await outbox.deliver("tell", "mailer", { message: { type: "OrderPlaced" } });
  });
}

export async function lock(): Promise<void> {
  await using lease = await hf.lock("nightly-report", { ttlMs: 30_000, waitMs: 60_000 });
  await writeReport({ fence: lease.token, signal: lease.signal });
}

export async function testing(): Promise<void> {
  await using node = await startNode({ resources: { ledger: "postgres://app@127.0.0.1/test" } });
  await node.client.run({ branches: [{ name: "a", resource: "ledger", sql: [["SELECT 1"]] }] });
  await node.restart();
}

export async function readme(): Promise<void> {
  const hf = new Handfast("http://127.0.0.1:7400");

  await hf.transaction("order-42", async (tx) => {
    const ledger = await tx.join("ledger", ledgerPool);
    await ledger.query("UPDATE account SET balance = balance - 100 WHERE id = $1", ["alice"]);
    await tx.deliver("tell", "mailer", { message: { type: "OrderPaid", data: { order: 42 } } });
  });
}

export async function waiting(): Promise<void> {
  const take = "UPDATE item SET free = free - 1 WHERE id = $1 AND free > 0 RETURNING price";
  const give = "UPDATE item SET free = free + 1 WHERE id = $1";
  const { gid } = await hf.start({
    gid: "order-45",
    branches: [
      {
        name: "hold",
        resource: "ledger",
        kind: "step",
        do: { sql: [[take, [7], { rows: 1 }]] },
        undo: { sql: [[give, [7]]] },
      },
      {
        name: "review",
        kind: "wait",
        if: "hold.price > 1000",
        signal: "approved",
        within_ms: 60_000,
      },
      {
        name: "survey",
        resource: "mailer",
        kind: "deliver",
        do: "POST /ask",
        delay_ms: 86_400_000,
      },
    ],
  });
  await hf.signal(gid, "approved", { by: "ann" });
  await hf.wait(gid, { timeoutMs: 60_000 });
  await hf.cancel(gid, "survey");
}

export async function isolation(): Promise<object> {
  const sum = "SELECT sum(balance) FROM account";
  const audit = await hf.run({
    isolation: "snapshot",
    branches: [
      { name: "sum", resource: "ledger", sql: [[sum, [], { returns: true }]] },
      { name: "rich", resource: "east", keys: [{ op: "scan", prefix: "account/", above: 1000 }] },
      { name: "paid", resource: "events", read: { types: ["OrderPaid"] } },
    ],
  });
  console.log(audit.rows("sum"), audit.rows("rich"), audit.rows("paid"));
  const report = await hf.snapshot(["ledger", "events"], async (cut) => {
    const db = drizzle(await cut.join("ledger", pool));
    return { accounts: await db.select().from(accounts), position: cut.position() };
  });
  return report;
}
