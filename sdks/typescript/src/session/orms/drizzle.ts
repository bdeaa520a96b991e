/** Drizzle, with node-postgres or mysql2. */

import { type Method, replaceMethod } from "../drivers/driver.js";
import { runCall } from "../scope.js";
import { type Orm, oncePerObject } from "./orm.js";

interface Database {
  constructor: new (dialect: unknown, session: object, schema: unknown, mode: unknown) => Database;
  dialect: unknown;
  session: { client: object; schema: unknown };
  mode?: unknown;
  $cache?: unknown;
  /** Set by `withReplicas`. */
  $primary?: Database;
}

function primaryOf(source: object): Database {
  return (source as Database).$primary ?? (source as Database);
}

const scopeTransactions = oncePerObject((db: object) =>
  replaceMethod(db, "transaction", (transaction, [work, ...rest]) => {
    const nested = (inner: object): unknown => {
      scopeTransactions(inner);
      return (work as Method)(inner);
    };
    return runCall("transaction", () => transaction(nested, ...rest));
  }),
);

/** `join` returns a database with the same schema and settings. */
export const drizzle: Orm = {
  recognizes: (source) => "session" in source && "dialect" in source,

  poolOf: (source) => primaryOf(source).session.client,

  handle(source, enter) {
    const db = primaryOf(source);
    const client = new Proxy(db.session.client, {
      get: (pool, name) => {
        const value: unknown = Reflect.get(pool, name);
        if (typeof value !== "function" || name === "constructor") return value;
        return (...args: unknown[]) => enter(() => (value as Method).apply(pool, args));
      },
    });
    const session = Object.assign(Object.create(db.session) as object, { client });
    const joined = new db.constructor(db.dialect, session, db.session.schema, db.mode);
    for (const one of [db, joined]) scopeTransactions(one);
    return Object.assign(joined, { $client: client, $cache: db.$cache ?? joined.$cache });
  },
};
