import { int, mysqlTable } from "drizzle-orm/mysql-core";
import { integer, pgTable } from "drizzle-orm/pg-core";

export const postgresItem = pgTable("item", { id: integer().primaryKey() });
export const mysqlItem = mysqlTable("item", { id: int().primaryKey() });
