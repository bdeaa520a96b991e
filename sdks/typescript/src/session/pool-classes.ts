/** Shows which pools the running code uses, also those that the SDK was never given. */

import { replaceMethod } from "./drivers/driver.js";
import { reportOtherPool } from "./scope.js";

const watchedClasses = new WeakSet<object>();

/** Makes all pools with this prototype report each call of `method` to the caller's scope. */
export function watchPoolClass(poolClass: object | null, method: string): void {
  while (poolClass && !Object.hasOwn(poolClass, method)) {
    poolClass = Object.getPrototypeOf(poolClass) as object | null;
  }
  if (!poolClass || watchedClasses.has(poolClass)) return;
  watchedClasses.add(poolClass);
  replaceMethod(poolClass, method, (take, args, self) => {
    reportOtherPool(self as object);
    return take(...args);
  });
}
