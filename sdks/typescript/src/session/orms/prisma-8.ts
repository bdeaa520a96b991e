/** Prisma 8 for PostgreSQL, whose client has nothing in common with earlier ones. */

import type { EventEmitter } from "node:events";

import type { Enter } from "../block.js";
import { searchLoadedDrivers } from "../driver-classes.js";
import { type DriverPool, type Method, replaceMethod } from "../drivers/driver.js";
import { Scope, runCall, withoutScope } from "../scope.js";
import { type Orm, oncePerObject } from "./orm.js";

interface Client {
  runtime(): { driver: { acquireConnection(): Promise<{ release(): unknown }> } };
}

const NOT_FOUND =
  "the pool of this Prisma client was not found: create the client with " +
  "`postgres({ contract, pg: pool })`, and join that pool";

const pools = new WeakMap<object, object>();

/** The driver keeps its pool private, so it is asked for a connection, and stopped at the pool. */
function findPool(client: Client): object {
  searchLoadedDrivers();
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

const MEMBERS_THAT_QUERY: unknown[] = ["orm", "query", "execute", "runtime", "transaction"];

/** A collection, a runtime, or a result that sends its statement only when it is read. */
function mayQuery(value: unknown): value is object {
  if (typeof value !== "object" || value === null) return false;
  return "ctx" in value || "execute" in value || Symbol.asyncIterator in value;
}

/**
 * Prisma has no client for one connection, so the pool must find the block in each call's context.
 * This view enters the block for each call, and so do the views of what such calls return.
 */
function boundView(real: object, enter: Enter, members?: unknown[]): object {
  return new Proxy(real, {
    get(target, name): unknown {
      const member: unknown = Reflect.get(target, name);
      if (members?.includes(name) === false || name === "constructor") return member;
      if (typeof member !== "function") {
        // `orm` and its namespaces only lead to the collections.
        const isPath = typeof member === "object" && member !== null && !mayQuery(target);
        return isPath || name === "orm" ? boundView(member as object, enter) : member;
      }
      return (...args: unknown[]) => {
        const result = enter(() => (member as Method).apply(target, args));
        const isIterator = name === Symbol.asyncIterator;
        return isIterator || mayQuery(result) ? boundView(result as object, enter) : result;
      };
    },
  });
}

/** `join` returns a view of the client. */
export const prisma8: Orm = {
  recognizes: (source) => "contract" in source && "orm" in source && "runtime" in source,

  poolOf(source) {
    scopeTransactions(source);
    return pools.get(source) ?? withoutScope(() => findPool(source as Client));
  },

  handle: (source, enter) => boundView(source, enter, MEMBERS_THAT_QUERY),
};
