// The real ORMs on real databases, behind one interface for the tests that they share.

import { createRequire } from "node:module";
import { after, before, beforeEach, describe } from "node:test";

import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import * as mysqlCore from "drizzle-orm/mysql-core";
import { drizzle as drizzleMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzlePostgres } from "drizzle-orm/node-postgres";
import * as pgCore from "drizzle-orm/pg-core";
import { barrier } from "handfast";
import { startNode } from "handfast/testing";
import pg from "pg";

import {
  needsMysql,
  needsPostgres,
  newMysql,
  newPostgres,
} from "../dist/test/support/databases.js";
import { echoService } from "../dist/test/support/service.js";

const require = createRequire(import.meta.url);
// The driver that Prisma's adapter brings along.
export const mariadb = createRequire(require.resolve("@prisma/adapter-mariadb"))("mariadb");

/** Declares a suite for each database. Its `stage` is filled before the tests run. */
export function onEachDatabase(suite, settings, dialects = ["postgres", "mysql"]) {
  for (const [dialect, needs, create] of [
    ["postgres", needsPostgres, newPostgres],
    ["mysql", needsMysql, newMysql],
  ]) {
    if (!dialects.includes(dialect)) continue;
    describe(dialect, needs, () => {
      const stage = { dialect };
      stage.run = (block, options) => stage.node.client.transaction(undefined, block, options);
      stage.ids = async () =>
        (await stage.db.rows("SELECT id FROM item ORDER BY id")).map(({ id }) => id);
      before(async () => {
        stage.db = await create();
        stage.service = await echoService();
        await stage.db.rows("CREATE TABLE item (id integer PRIMARY KEY)");
        await stage.db.rows("CREATE TABLE part (id integer PRIMARY KEY, item_id integer NOT NULL)");
        await barrier.createTable(stage.db.pool);
        const resources = { db: stage.db.url, shop: stage.service.resource };
        stage.node = await startNode({ resources, settings, literalStrings: true });
      });
      beforeEach(async () => {
        for (const table of ["part", "item"]) await stage.db.rows(`DELETE FROM ${table}`);
      });
      after(async () => {
        await Promise.all([stage.node.stop(), stage.service.close()]);
        await stage.db.drop();
      });
      suite(stage);
    });
  }
}

export async function openTypeorm({ dialect, db }, name = "typeorm", options = {}) {
  const { DataSource, EntitySchema } = require(name);
  const item = new EntitySchema({ name: "item", columns: { id: { type: "int", primary: true } } });
  const type = dialect === "mysql" ? "mariadb" : dialect;
  const orm = await new DataSource({
    type,
    url: db.url,
    entities: [item],
    ...options,
  }).initialize();
  return {
    orm,
    pool: orm.driver.master ?? orm.driver.pool,
    put: (on, id) => on.getRepository(item).save({ id }),
    count: (on) => on.getRepository(item).count(),
    nested: (on, work) => on.transaction(work),
    close: () => orm.destroy(),
  };
}

/** With `ownsPool`, the adapter gets an address, as in Prisma's manual. */
export function openPrisma({ dialect, db }, ownsPool = false, transactionOptions = {}) {
  const { PrismaClient } = require(`./node_modules/.generated/${dialect}`);
  const url = db.url.replace(/^mysql:/, "mariadb:");
  const create = () =>
    dialect === "mysql" ? mariadb.createPool(url) : new pg.Pool({ connectionString: url });
  const pool = ownsPool ? undefined : create();
  const adapter = new (dialect === "mysql" ? PrismaMariaDb : PrismaPg)(pool ?? url);
  // Prisma's own time limits are too short for a busy machine.
  const orm = new PrismaClient({
    adapter,
    transactionOptions: { maxWait: 60_000, timeout: 60_000, ...transactionOptions },
  });
  return {
    orm,
    pool,
    // A nested write, for which Prisma begins a transaction.
    put: (on, id) => on.item.create({ data: { id, parts: { create: { id } } } }),
    count: (on) => on.item.count(),
    nested: (on, work) => on.$transaction(work),
    close: () => orm.$disconnect().then(() => pool?.end()),
  };
}

export function openDrizzle({ dialect, db }) {
  const item =
    dialect === "mysql"
      ? mysqlCore.mysqlTable("item", { id: mysqlCore.int() })
      : pgCore.pgTable("item", { id: pgCore.integer() });
  const drizzle = dialect === "mysql" ? drizzleMysql : drizzlePostgres;
  const orm = drizzle(db.url, { schema: { item }, mode: "default" });
  return {
    orm,
    item,
    pool: orm.$client,
    put: (on, id) => on.insert(item).values({ id }),
    count: async (on) => (await on.query.item.findMany()).length,
    nested: (on, work) => on.transaction(work),
    close: () => new Promise((resolve) => orm.$client.end(resolve)),
  };
}

/** A promise, and the function that fulfils it. */
export function gate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}

/** Whether the error or one of its causes matches. ORMs wrap the errors of drivers. */
export const because = (pattern) => (error) =>
  error !== undefined && (pattern.test(error.message) || because(pattern)(error.cause));
