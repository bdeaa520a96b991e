// The nightly job: it adds new orders to the revenue. Any number of copies may run.

import { setTimeout as sleep } from "node:timers/promises";
import { eq } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { createFenceTable, guard, Handfast, localTransaction } from "handfast";

import { connect, setting } from "./settings.js";
import { orders, revenue } from "./tables.js";

const hf = new Handfast(setting("SHOP_NODE"), { literalStrings: true });
const pool = connect("ORDERS");
await createFenceTable(pool);

async function book(): Promise<void> {
  await using lease = await hf.lock("nightly", { ttlMs: 2000 });
  await localTransaction(pool, async (client) => {
    // A copy that was paused, and has lost the lock, is stopped here.
    await guard(client, lease);
    const db = drizzle(client);
    const [before] = await db.select().from(revenue);
    const fresh = await db
      .update(orders)
      .set({ booked: true })
      .where(eq(orders.booked, false))
      .returning();
    const total = fresh.reduce((sum, order) => sum + order.total, before?.total ?? 0);
    await db.update(revenue).set({ total });
  });
}

console.log("job is ready");
for (;;) {
  await book().catch(console.error);
  await sleep(Number(setting("SHOP_JOB_SECONDS")) * 1000);
}
