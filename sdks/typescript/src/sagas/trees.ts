/** Walks over values that are made of objects and lists. */

import { isDeepStrictEqual } from "node:util";

/** The keys that lead to a part of a value. */
export type Path = readonly string[];

/** Whether it is an array, or an object of no class. */
export function isTree(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  // The plain objects of another realm, as in Jest, have another `Object.prototype`.
  return Array.isArray(value) || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** The part at a path, or `undefined`. */
export function partAt(value: unknown, path: Path): unknown {
  return path.reduce(
    (outer, key) => (isTree(outer) && Object.hasOwn(outer, key) ? outer[key] : undefined),
    value,
  );
}

/** A copy with another part. It is the value itself if the path leads through no tree. */
export function withPart(value: unknown, [key, ...rest]: Path, part: unknown): unknown {
  if (key === undefined) return part;
  if (!isTree(value)) return value;
  const inner = withPart(partAt(value, [key]), rest, part);
  return Array.isArray(value) ? value.with(Number(key), inner) : { ...value, [key]: inner };
}

/** The innermost paths at which two values differ. A missing field counts as `undefined`. */
export function differences(one: unknown, other: unknown, path: Path = []): Path[] {
  // A schema's transform may add methods, which are new functions each time.
  const areMethods = typeof one === "function" && typeof other === "function";
  if (one === other || areMethods || isDeepStrictEqual(one, other)) return [];
  if (!isTree(one) || !isTree(other)) return [path];
  const keys = [...new Set([...Object.keys(one), ...Object.keys(other)])];
  return keys.flatMap((key) => differences(one[key], other[key], [...path, key]));
}

/** Such as `input.lines.0`. */
export function nameOf(root: string, path: Path): string {
  return [root, ...path].join(".");
}
