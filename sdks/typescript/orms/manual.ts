// The manual's code for ORMs, so that tsc checks it. A test compares the texts.

import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import { integer, pgTable } from "drizzle-orm/pg-core";
import { type Handfast, migrations } from "handfast";
import type mysql from "mysql2";
import { defineConfig } from "prisma/config";
import type { DataSource } from "typeorm";

import type { PrismaClient } from "./node_modules/.generated/postgres/index.js";

declare const hf: Handfast;
declare const dataSource: DataSource;
declare const prisma: PrismaClient;
declare const db: NodePgDatabase;
declare const callbackPool: mysql.Pool;
declare class Account {
  id: string;
  balance: number;
}
const orders = pgTable("orders", { id: integer() });

await hf.transaction("order-48", async (tx) => {
  const manager = await tx.join("ledger", dataSource); // TypeORM
  const stock = await tx.join("stock", prisma); // Prisma
  const shop = await tx.join("shop", db); // Drizzle
  await manager.decrement(Account, { id: "alice" }, "balance", 100);
  await stock.item.delete({ where: { id: 7 } });
  await shop.insert(orders).values({ id: 48 });
});

await hf.transaction(undefined, async (tx) => {
  await (await tx.join("shop", callbackPool)).execute("DO ?", [1]);
});

const ask = { resource: "shop", call: "POST /ask" };
await hf.outbox(undefined, prisma, { ask }, (client) => client.item.count());
await hf.outbox(undefined, dataSource, { ask }, (manager) => manager.count(Account));

await prisma.$transaction((tx) => hf.withCommit(tx).cancel("order-48"));
await dataSource.transaction((manager) => hf.withCommit(manager).cancel("order-48"));
await db.transaction((tx) => hf.withCommit(tx).cancel("order-48"));
await hf.withCommit(dataSource.createQueryRunner()).cancel("order-48");

// prisma.config.ts
export default defineConfig({
  experimental: { externalTables: true },
  tables: { external: migrations.externalTables({ schema: "public" }) },
});
