/** Shows the SDK the statements on all connections of a driver, also those it was never given. */

import { createRequire } from "node:module";

import {
  type DriverConnection,
  type DriverPool,
  type Loan,
  type Method,
  replaceMethod,
  sqlOf,
} from "./drivers/driver.js";
import { Mysql2Connection } from "./drivers/mysql2.js";
import { PostgresConnection } from "./drivers/postgres.js";
import { currentScope, inCallersContext, reportOtherPool, withoutScope } from "./scope.js";
import type { Dialect } from "./statements.js";
import { ownConnections, refusalOfWrite } from "./unjoined.js";

type Class = { prototype?: object } | undefined;
/** Calls a method of a connection, so that it reports `error` in the form that is expected. */
type Fail = (connection: object, method: string, args: unknown[], error: Error) => unknown;

const PG_FILE = /[\\/]pg[\\/]lib[\\/]index\.js$/;
const MYSQL2_FILE = /[\\/]mysql2[\\/]lib[\\/](pool|connection)\.js$/;

/** The names of the replaced methods of each prototype. */
const replaced = new WeakMap<object, Set<string>>();
let hasSearchedModules = false;

/** Replaces a method once, in the prototype that defines it. */
function replaceInClass(
  instance: object | null | undefined,
  method: string,
  replacement: Parameters<typeof replaceMethod>[2],
): void {
  while (instance && !Object.hasOwn(instance, method)) {
    instance = Object.getPrototypeOf(instance) as object | null;
  }
  if (!instance || replaced.get(instance)?.has(method)) return;
  replaced.set(instance, (replaced.get(instance) ?? new Set<string>()).add(method));
  replaceMethod(instance, method, replacement);
}

/**
 * A pool calls back in the context of whoever frees a connection, and a new socket keeps that of
 * its maker. Either would make one caller's statements pass for those of another's block.
 */
function watchPoolClass(poolClass: object | undefined, method: string): void {
  replaceInClass(poolClass, method, (take, [callback], pool) => {
    reportOtherPool(pool as object);
    if (typeof callback !== "function") return withoutScope(take);
    // Its result may be a query of mysql2, whose `then` throws.
    const bound = inCallersContext((...args) => void (callback as Method)(...args));
    return withoutScope(() => take(bound));
  });
}

function watchStatements(of: object | undefined, methods: string[], dialect: Dialect, fail: Fail) {
  for (const method of methods) {
    replaceInClass(of, method, (send, args, self) => {
      const isExempt = !currentScope() || ownConnections.has(self as object);
      const refusal = isExempt ? undefined : refusalOfWrite(sqlOf(args[0]), dialect);
      return refusal ? fail(self as object, method, args, refusal) : send(...args);
    });
  }
}

/** A guarded connection knows each form of a call: with a promise, a callback or a stream. */
function failThrough(driverOf: (connection: object) => DriverConnection): Fail {
  return (connection, method, args, error) => {
    const loan: Loan = { run: () => Promise.reject(error), release: undefined };
    return (Reflect.get(driverOf(connection).lent(loan), method) as Method)(...args);
  };
}

function watchPostgres(pool: object | undefined, client: object | undefined): void {
  watchPoolClass(pool, "connect");
  watchStatements(
    client,
    ["query"],
    "postgres",
    failThrough((one) => new PostgresConnection(one)),
  );
}

function watchMysql2(pool: object | undefined, connection: object | undefined): void {
  watchPoolClass(pool, "getConnection");
  const fail = failThrough((one) => new Mysql2Connection({ connection: one }));
  watchStatements(connection, ["query", "execute", "prepare"], "mysql", fail);
}

/** Its pool sends statements without a connection of this class. */
function watchMariadb(pool: object, connection: object): void {
  const fail: Fail = (_connection, _method, _args, error) => Promise.reject(error);
  for (const one of [pool, connection]) {
    watchStatements(one, ["query", "execute", "batch", "prepare"], "mysql", fail);
  }
}

/** Watches the driver of a pool and of one of its connections. */
export function watchDriver({ core, dialect }: DriverPool, { real }: DriverConnection): void {
  const poolClass = Object.getPrototypeOf(core) as object;
  const connectionClass = Object.getPrototypeOf(real) as object;
  if (dialect === "postgres") watchPostgres(poolClass, connectionClass);
  else if ("batch" in real) watchMariadb(poolClass, connectionClass);
  else watchMysql2(poolClass, connectionClass);
}

/** Watches each loaded copy of `pg` and `mysql2`. A bundle hides its copy until a pool joins. */
export function searchLoadedDrivers(): void {
  hasSearchedModules = true;
  for (const [path, module] of Object.entries(createRequire(process.execPath).cache)) {
    if (!module?.loaded) continue;
    if (PG_FILE.test(path)) {
      const { Pool, Client } = module.exports as Record<string, Class>;
      watchPostgres(Pool?.prototype, Client?.prototype);
    }
    const [, part] = MYSQL2_FILE.exec(path) ?? [];
    if (part === "pool") watchMysql2((module.exports as Class)?.prototype, undefined);
    if (part === "connection") watchMysql2(undefined, (module.exports as Class)?.prototype);
  }
}

/** As {@link searchLoadedDrivers}, once for the process, because there are thousands of modules. */
export function watchLoadedDrivers(): void {
  if (!hasSearchedModules) searchLoadedDrivers();
}
