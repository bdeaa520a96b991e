/**
 * Prisma runs all batched requests of one tick in the scope of the first, so a block's write could
 * commit outside it. A pool does not lead to its client, but each request makes an AsyncResource,
 * through which the requests of each scope get a tick of their own.
 */

import { createHook } from "node:async_hooks";
import { setImmediate } from "node:timers";

import { replaceMethod } from "../drivers/driver.js";
import { type Scope, currentScope } from "../scope.js";
import { guardNativeEngine } from "./prisma-native.js";

const nextTicks = new Map<Scope | undefined, Promise<void>>();
let isTickOfBlock = false;

function nextTickOf(scope: Scope | undefined): Promise<void> {
  const tick =
    nextTicks.get(scope) ??
    new Promise<void>((resolve) => {
      // Node.js runs all promises and `nextTick` callbacks between these two.
      setImmediate(() => {
        nextTicks.delete(scope);
        isTickOfBlock = scope !== undefined;
        resolve();
      });
      setImmediate(() => (isTickOfBlock = false));
    });
  nextTicks.set(scope, tick);
  return tick;
}

const hook = createHook({
  init(_id, type, _trigger, resource) {
    if (type !== "prisma-client-request") return;
    replaceMethod(resource, "runInAsyncScope", (run, args) => {
      const scope = currentScope();
      const refusal = scope && guardNativeEngine();
      if (refusal) return Promise.reject(refusal);
      return scope || isTickOfBlock ? nextTickOf(scope).then(() => run(...args)) : run(...args);
    });
  },
});

/** From now on, no tick has Prisma's requests of two scopes. */
export function separateTicks(): void {
  // Prisma and its adapters set this when they load. Other programs need not pay for the hook.
  if ("DEBUG_COLORS" in globalThis) hook.enable();
}
