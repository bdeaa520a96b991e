/**
 * Warns if work behind the barrier takes a connection to its database that is not the barrier's:
 * from a second pool, whose users and settings can differ, or in a plain handler from any pool.
 */

import { warn } from "../log.js";
import { Block } from "../session/block.js";
import { driverPoolOf } from "../session/borrowed.js";
import type { DriverPool } from "../session/drivers/driver.js";
import { watchPoolClass } from "../session/pool-classes.js";
import { Scope } from "../session/scope.js";

const OTHER_POOL =
  "a step or handler uses another pool on its database. Writes there commit by themselves, and " +
  "again in each attempt: give `steps` the pool that the ORM uses, or use `outsideTransaction`";
const POOL_IN_HANDLER =
  "a handler uses a pool on its database. Writes there commit by themselves, and again in each " +
  "attempt: use `db`, or `outsideTransaction`, or give `steps` that pool and `joinPool: true`";
const LOOPBACK = new Set(["localhost", "127.0.0.1", "::1", "[::1]"]);

interface Address {
  host?: string;
  port?: number;
  database?: string;
}

/** A pool of node-postgres or mysql2. */
interface PoolCore {
  Client?: new (options: unknown) => Address;
  options?: unknown;
  config?: { connectionConfig?: Address };
}

/** For each pool of steps, the other pools that it has been compared with. */
const compared = new WeakMap<object, WeakSet<object>>();

function addressOf({ Client, options, config }: PoolCore): string {
  // A client parses the address without connecting.
  const address = Client ? new Client(options) : config?.connectionConfig;
  const host = LOOPBACK.has(address?.host ?? "") ? "localhost" : address?.host;
  return [host, address?.port, address?.database].join(" ");
}

function check(scope: Scope, own: PoolCore, other: PoolCore): void {
  if (Block.joined(other) || compared.get(own)?.has(other)) return;
  compared.set(own, (compared.get(own) ?? new WeakSet()).add(other));
  if (addressOf(own) !== addressOf(other)) return;
  warn("HANDFAST_OTHER_POOL", scope instanceof Block ? OTHER_POOL : POOL_IN_HANDLER);
}

/** Runs the work of a plain handler, whose pool gives out ordinary connections. */
export function watchPools(pool: object, work: () => unknown): Promise<unknown> {
  const scope = new Scope("block");
  try {
    watchOtherPools(scope, driverPoolOf(pool));
  } catch {
    // A handler also takes an application's own wrapper of a pool, which cannot be watched.
  }
  // The queries of Prisma and Drizzle start only when they are awaited.
  return scope.run(async () => await work());
}

/** Watches all pools of the same driver while code runs in the scope. */
export function watchOtherPools(scope: Scope, { core, dialect }: DriverPool): void {
  // The `mariadb` driver hides its address.
  if (!("Client" in core || "config" in core)) return;
  scope.onOtherPool = (other) => check(scope, core as PoolCore, other);
  const method = dialect === "postgres" ? "connect" : "getConnection";
  watchPoolClass(Object.getPrototypeOf(core) as object | null, method);
}
