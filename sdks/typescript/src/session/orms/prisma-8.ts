/** Prisma 8 for PostgreSQL, whose client has nothing in common with earlier ones. */

import type { EventEmitter } from "node:events";

import { type DriverPool, type Method, replaceMethod } from "../drivers/driver.js";
import { watchPoolClass } from "../pool-classes.js";
import { Scope, runCall, withoutScope } from "../scope.js";
import { type Orm, loadedPrototypes, oncePerObject } from "./orm.js";

interface Client {
  runtime(): { driver: { acquireConnection(): Promise<{ release(): unknown }> } };
}

const PG_FILE = /[\\/]pg[\\/]lib[\\/]index\.js$/;
const NOT_FOUND =
  "the pool of this Prisma client was not found: create the client with " +
  "`postgres({ contract, pg: pool })`, and join that pool";

const pools = new WeakMap<object, object>();

/** The driver keeps its pool private, so it is asked for a connection, and stopped at the pool. */
function findPool(client: Client): object {
  for (const poolClass of loadedPrototypes(PG_FILE, "Pool", "connect")) {
    watchPoolClass(poolClass, "connect");
  }
  const { driver } = client.runtime();
  const probe = new Scope("operation");
  probe.onOtherPool = (pool) => {
    pools.set(client, pool);
    throw new Error("Handfast has found the pool, and needs no connection");
  };
  probe
    .run(() => driver.acquireConnection())
    .then((unused) => unused.release())
    .catch(() => undefined);
  const pool = pools.get(client);
  if (!pool) throw new TypeError(NOT_FOUND);
  return pool;
}

const scopeTransactions = oncePerObject((client: object) =>
  replaceMethod(client, "transaction", (begin, args) =>
    runCall("transaction", () => begin(...args)),
  ),
);

/**
 * Once a connection has died, Prisma destroys each one whose last use it has not seen, as it would
 * every lent one. Only its own listener is told, because another may reset the connection.
 */
export function introduceToPrisma(
  { core, dialect }: DriverPool,
  lent: Promise<object>,
): Promise<object> {
  const all = dialect === "postgres" ? (core as Partial<EventEmitter>).listeners?.("release") : [];
  const listeners = all?.filter((one) => String(one).includes("#lastUsed")) ?? [];
  if (listeners.length === 0) return lent;
  return lent.then((client) => {
    // Prisma never removes its listener for `end`, so one for each loan would pile up.
    const on = (event: string, listener: Method): object => {
      if (event !== "end") (client as EventEmitter).on(event, listener);
      return known;
    };
    const known: object = new Proxy(client, {
      get: (target, name): unknown => (name === "on" ? on : Reflect.get(target, name)),
    });
    for (const listener of listeners) (listener as Method)(undefined, known);
    return known;
  });
}

/** `join` returns the client itself. */
export const prisma8: Orm = {
  recognizes: (source) => "contract" in source && "orm" in source && "runtime" in source,

  poolOf(source) {
    scopeTransactions(source);
    return pools.get(source) ?? withoutScope(() => findPool(source as Client));
  },

  handle: (source) => source,
};
