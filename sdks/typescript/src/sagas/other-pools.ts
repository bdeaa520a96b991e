/**
 * Warns if a transaction step uses a second pool on its database, such as one that an ORM has made
 * for itself. Its connections can have other users and settings, so they cannot be replaced.
 */

import { warn } from "../log.js";
import { Block } from "../session/block.js";
import { type DriverPool, replaceMethod } from "../session/drivers/driver.js";
import { currentScope } from "../session/scope.js";

const OTHER_POOL =
  "a transaction step uses another pool on its database. Writes there commit by themselves, and " +
  "again in each attempt: give `steps` the pool that the ORM uses, or use `outsideTransaction`";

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

const poolsOfSteps = new WeakMap<object, PoolCore>();
const watchedClasses = new WeakSet<object>();
/** For each pool of steps, the other pools that it has been compared with. */
const compared = new WeakMap<object, WeakSet<object>>();

function addressOf({ Client, options, config }: PoolCore): string {
  // A client parses the address without connecting.
  const address = Client ? new Client(options) : config?.connectionConfig;
  return [address?.host, address?.port, address?.database].join(" ");
}

function check(other: PoolCore): void {
  let scope = currentScope();
  while (scope && !poolsOfSteps.has(scope)) scope = scope.parent;
  const own = scope && poolsOfSteps.get(scope);
  if (!own || Block.joined(other) || compared.get(own)?.has(other)) return;
  compared.set(own, (compared.get(own) ?? new WeakSet()).add(other));
  if (addressOf(own) === addressOf(other)) warn("HANDFAST_OTHER_POOL", OTHER_POOL);
}

/** Watches all pools of the same driver while code runs in the block of a step. */
export function watchOtherPools(block: Block, { core, dialect }: DriverPool): void {
  // The `mariadb` driver hides its address.
  if (!("Client" in core || "config" in core)) return;
  poolsOfSteps.set(block, core as PoolCore);
  const method = dialect === "postgres" ? "connect" : "getConnection";
  let poolClass = Object.getPrototypeOf(core) as object | null;
  while (poolClass && !Object.hasOwn(poolClass, method)) {
    poolClass = Object.getPrototypeOf(poolClass) as object | null;
  }
  if (!poolClass || watchedClasses.has(poolClass)) return;
  watchedClasses.add(poolClass);
  replaceMethod(poolClass, method, (take, args, self) => (check(self as PoolCore), take(...args)));
}
