/**
 * Prisma's native engine, up to version 6, calls its adapter from threads that know no block. So a
 * call on a joined pool would commit by itself, and is refused before it starts.
 */

import { Block } from "../block.js";
import { driverPoolOf } from "../borrowed.js";
import { replaceMethod } from "../drivers/driver.js";
import { currentScope } from "../scope.js";
import { callStack, loadedPrototypes, oncePerObject } from "./orm.js";

interface Client {
  _engine?: { name?: string };
  _engineConfig?: { adapter?: { adapterName?: string; externalPool?: object | null } };
}

const NATIVE_RUNTIME = /[^\s(]*runtime[\\/]library\.m?js/;
const ADAPTERS = ["@prisma/adapter-pg", "@prisma/adapter-mariadb"];
const REFUSAL =
  "Prisma's native engine would run this call outside the transaction: " +
  'set `engineType = "client"` in the schema, or wrap the call in `outsideTransaction`';

/** For each file of a native runtime, whether its clients check their own calls. */
const guardedRuntimes = new Map<string, boolean>();

function usesJoinedPool({ _engine, _engineConfig }: Client): boolean {
  const { adapterName = "", externalPool } = _engineConfig?.adapter ?? {};
  if (_engine?.name === "ClientEngine" || !ADAPTERS.includes(adapterName)) return false;
  // Old adapters hide their pool.
  if (externalPool === undefined) return currentScope() !== undefined;
  return externalPool !== null && Block.joined(driverPoolOf(externalPool).core) !== undefined;
}

const guardCalls = oncePerObject((clientClass: object) =>
  replaceMethod(clientClass, "_executeRequest", (execute, args, self) =>
    usesJoinedPool(self as Client) ? Promise.reject(new TypeError(REFUSAL)) : execute(...args),
  ),
);

/**
 * Call it when Prisma starts a request in a block. A native client then checks the request itself.
 * @returns The refusal, if the client's class cannot be found.
 */
export function guardNativeEngine(): Error | undefined {
  const runtime = NATIVE_RUNTIME.exec(callStack())?.[0];
  if (!runtime) return undefined;
  if (!guardedRuntimes.has(runtime)) {
    const classes = loadedPrototypes(/\.c?js$/, "PrismaClient", "_executeRequest");
    classes.forEach(guardCalls);
    guardedRuntimes.set(runtime, classes.length > 0);
  }
  return guardedRuntimes.get(runtime) ? undefined : new TypeError(REFUSAL);
}
