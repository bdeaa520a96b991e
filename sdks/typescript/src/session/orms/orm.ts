/** What the SDK needs of an ORM, beyond what it does for any user of a joined pool. */

import { createRequire } from "node:module";

import type { Block, Enter } from "../block.js";
import type { DriverPool } from "../drivers/driver.js";

/** The support for one ORM. `source` is its main object. */
export interface Orm {
  recognizes(source: object): boolean;
  /** The pool that it takes its connections from, or a promise of that. */
  poolOf(source: object): unknown;
  /** An object that works in the block's transaction, wherever it is called from, or a promise. */
  handle(source: object, enter: Enter, block: Block): unknown;
  /** The isolation level that its options give to its own transactions, in lower case. */
  levelOf?(source: object): string | undefined;
  /** Prepares for its use of a pool that has joined without it. */
  watchPool?(pool: DriverPool): void;
  /** Why the code that now asks a joined pool for a connection must get none. */
  refusal?(pool: DriverPool): Error | undefined;
}

/** Returns a function that calls `change` once for each object. */
export function oncePerObject<T extends object>(change: (target: T) => void): (target: T) => void {
  const changed = new WeakSet<T>();
  return (target) => {
    if (!changed.has(target)) change(target);
    changed.add(target);
  };
}

/** The prototypes of all loaded copies of a class. A bundle or an ES module hides its copy. */
export function loadedPrototypes(files: RegExp, className: string, method: string): object[] {
  return Object.entries(createRequire(process.execPath).cache).flatMap(([path, module]) => {
    const exports = Object(module?.exports) as Record<string, { prototype?: object } | undefined>;
    // A module that is still loading warns of reads of names that it lacks.
    const prototype = files.test(path) && className in exports && exports[className]?.prototype;
    return prototype && method in prototype ? [prototype] : [];
  });
}

/** The functions and files of the running code's callers. */
export function callStack(): string {
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, "stackTraceLimit", 30);
  const { stack } = new Error();
  Reflect.set(Error, "stackTraceLimit", limit);
  return String(stack);
}
