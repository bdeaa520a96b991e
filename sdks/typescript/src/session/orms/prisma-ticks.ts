/**
 * Prisma runs all batched requests of one tick in the scope of the first, so a block's write could
 * commit outside it. A pool does not lead to its client, but each request makes an AsyncResource,
 * through which the requests of each scope get a tick of their own.
 */

import { createHook } from "node:async_hooks";
import { setImmediate } from "node:timers";

import { type Method, replaceMethod } from "../drivers/driver.js";
import { Scope, currentScope } from "../scope.js";
import { guardNativeEngine } from "./prisma-native.js";
import { isInBatch, scopeSpans } from "./prisma-spans.js";

const nextTicks = new Map<Scope | undefined, Promise<Scope | undefined>>();
let isTickOfBlock = false;

/** In a block, the result is the scope for the single requests of that tick. */
function nextTickOf(scope: Scope | undefined): Promise<Scope | undefined> {
  const tick =
    nextTicks.get(scope) ??
    new Promise<Scope | undefined>((resolve) => {
      // Node.js runs all promises and `nextTick` callbacks between these two.
      setImmediate(() => {
        nextTicks.delete(scope);
        isTickOfBlock = scope !== undefined;
        resolve(scope?.run(() => new Scope("tick")));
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
      if (!scope && !isTickOfBlock) return run(...args);
      const isSingle = !isInBatch();
      // The resource restores the scope in which it was made, so the tick's goes inside.
      return nextTickOf(scope).then((tick) =>
        tick && isSingle ? run(() => tick.run(args[0] as Method)) : run(...args),
      );
    });
  },
});

/** From now on, no tick has Prisma's requests of two scopes. */
export function separateTicks(): void {
  // Prisma and its adapters set this when they load. Other programs need not pay for the hook.
  if (!("DEBUG_COLORS" in globalThis)) return;
  hook.enable();
  scopeSpans();
}
