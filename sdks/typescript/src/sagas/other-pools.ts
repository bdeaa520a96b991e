/** Warns if work behind the barrier takes a connection to its database from a second pool. */

import { warn } from "../log.js";
import { Block } from "../session/block.js";
import type { DriverPool } from "../session/drivers/driver.js";
import { watchPoolClass } from "../session/pool-classes.js";
import type { Scope } from "../session/scope.js";

const OTHER_POOL =
  "a step or handler uses another pool on its database. Writes there commit by themselves, and " +
  "again in each attempt: give `steps` the pool that the ORM uses, or use `outsideTransaction`";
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

function check(own: PoolCore, other: PoolCore): void {
  if (Block.joined(other) || compared.get(own)?.has(other)) return;
  compared.set(own, (compared.get(own) ?? new WeakSet()).add(other));
  if (addressOf(own) !== addressOf(other)) return;
  warn("HANDFAST_OTHER_POOL", OTHER_POOL);
}

/** Watches all pools of the same driver while code runs in the scope. */
export function watchOtherPools(scope: Scope, { core, dialect }: DriverPool): void {
  // The `mariadb` driver hides its address.
  if (!("Client" in core || "config" in core)) return;
  scope.onOtherPool = (other) => check(core as PoolCore, other);
  const method = dialect === "postgres" ? "connect" : "getConnection";
  watchPoolClass(Object.getPrototypeOf(core) as object | null, method);
}
