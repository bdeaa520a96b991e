// The tables, as Drizzle sees them. The files in `tables` create them.

import { boolean, integer, pgTable, text } from "drizzle-orm/pg-core";

// In the database `stock`.
export const items = pgTable("items", {
  name: text().primaryKey(),
  price: integer().notNull(),
  stock: integer().notNull(),
});

// In the database `orders`.
export const orders = pgTable("orders", {
  id: text().primaryKey(),
  item: text().notNull(),
  count: integer().notNull(),
  total: integer().notNull(),
  booked: boolean().notNull().default(false),
});
export const revenue = pgTable("revenue", { total: integer().notNull() });

// In the database `payments`.
export const cards = pgTable("cards", { name: text().primaryKey(), balance: integer().notNull() });
export const receipts = pgTable("receipts", { order: text("order_id").notNull() });
