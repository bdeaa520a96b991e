/** The defaults of a library's schema. Those that vary are made once for each run. */

import { FROM_CLOCK, hasCurrentDate, markClockDefaults } from "../guesses/index.js";
import { stringifyJson } from "../json.js";
import { type Schema, type StandardSchema, describe, isStandard, parse } from "./schema.js";
import { type Path, differences, isTree, partAt, withPart } from "./trees.js";

/** So many that a default with two random values shows both, except once in 2³² starts. */
const SAMPLES = 32;
const DATE_TEXT = /^(?:\d{4}-\d\d(?!\d)|\d\d?[./]\d\d?[./]\d{4}|\d\d?:\d\d)/;
/** Stands for the field of a default that belongs to a type, as in `$defs`. */
const UNNAMED = "input.*";
const YEAR_MS = 366 * 86_400_000;

const namesToFill = new WeakMap<StandardSchema, Set<string> | undefined>();

/** Lets a millisecond end, so that two readings of the time differ. A test's clock may not run. */
export function passClockTick(): void {
  const began = performance.now();
  for (const tick = Date.now(); Date.now() === tick && performance.now() - began < 2;);
}

/** Whether a JSON value looks like a date or a time. That is never a reason to refuse it. */
export function isTime(value: unknown): boolean {
  if (typeof value === "string") return DATE_TEXT.test(value);
  if (typeof value !== "number") return false;
  const isNear = (ms: number) => Math.abs(ms - Date.now()) < YEAR_MS;
  return value === new Date().getFullYear() || isNear(value) || isNear(value * 1000);
}

/**
 * The schema that the node checks, if there is one. A library writes one result of a default's
 * function into it, which all runs would share. Such a field is required instead.
 */
export function jsonSchemaOf(schema: Schema | undefined): object | undefined {
  if (!schema || !isStandard(schema)) return schema;
  const first = describe(schema);
  if (!first || !stringifyJson(first).includes('"default":')) return first;
  passClockTick();
  const others = Array.from({ length: SAMPLES }, () => describe(schema));
  others.push(markClockDefaults(schema));
  const paths = others.flatMap((other) => differences(first, other ?? first));
  return paths.reduce<unknown>(withoutDefault, first) as object;
}

function withoutDefault(schema: unknown, path: Path): unknown {
  const end = indexOfDefault(path);
  if (end < 0) return schema;
  const rest = withPart(schema, path.slice(0, end + 1), undefined);
  const name = path[end - 1];
  if (path[end - 2] !== "properties" || name === undefined) return rest;
  const required = [...path.slice(0, end - 2), "required"];
  const names = (partAt(rest, required) ?? []) as string[];
  return withPart(rest, required, [...new Set([...names, name])].sort());
}

function indexOfDefault(path: Path): number {
  return path.findIndex((key, at) => key === "default" && path[at - 1] !== "properties");
}

/** The name of the field to which a path in a JSON Schema leads. */
function fieldAt(path: Path): string {
  const at = path.lastIndexOf("properties");
  return (at < 0 ? undefined : path[at + 1]) ?? UNNAMED;
}

/** Each default of a JSON Schema, with the name of its field. */
export function defaultsIn(schema: unknown, path: Path = []): { field: string; value: unknown }[] {
  if (indexOfDefault(path) >= 0) return [{ field: fieldAt(path), value: schema }];
  if (!isTree(schema)) return [];
  return Object.entries(schema).flatMap(([key, part]) => defaultsIn(part, [...path, key]));
}

/**
 * The fields whose stored default is outdated, or `undefined` if more than defaults differ. A field
 * that is stored as required has no default to be outdated.
 */
export function outdatedDefaults(own: unknown, stored: unknown): string[] | undefined {
  const paths = differences(own, stored)
    .filter((path) => indexOfDefault(path) >= 0)
    .map((path) => path.slice(0, indexOfDefault(path) + 1));
  const presentIn = (schema: unknown) => paths.filter((path) => partAt(schema, path) !== undefined);
  const rest = (schema: unknown) => presentIn(schema).reduce(withoutDefault, schema);
  return differences(rest(own), rest(stored)).length > 0
    ? undefined
    : presentIn(stored).map(fieldAt);
}

/** Without a JSON Schema constants are not sent, so that a start by name finds the same run. */
function fieldsToFill(schema: StandardSchema): Set<string> | undefined {
  const checked = describe(schema);
  const marked = markClockDefaults(schema);
  if (!checked && !marked) return undefined;
  const named = defaultsIn(checked).filter(({ field }) => field !== UNNAMED);
  const fromClock = defaultsIn(marked).filter(({ value }) => value === FROM_CLOCK);
  return new Set([...named, ...fromClock].map(({ field }) => field));
}

/** Whether a start fills in this field. One that a transform adds to the result is no input. */
async function isFilled(
  schema: StandardSchema,
  json: unknown,
  path: Path,
  value: unknown,
): Promise<boolean> {
  if (!namesToFill.has(schema)) namesToFill.set(schema, fieldsToFill(schema));
  const names = namesToFill.get(schema);
  if (names?.has(path.at(-1) ?? "")) return true;
  if ((names && !names.has(UNNAMED)) || !hasCurrentDate(value)) return false;
  // A library without JSON Schema shows that it reads a field by refusing a value of no type.
  return parse(schema, withPart(json, path, Symbol()), "").then(
    () => false,
    () => true,
  );
}

/** The paths that only `parsed` has. Those of one field in all items of a list are one group. */
function missingFields(json: unknown, parsed: unknown): [Path, ...Path[]][] {
  const groups = new Map<string, [Path, ...Path[]]>();
  for (const path of differences(json, parsed)) {
    if (partAt(json, path) !== undefined) continue;
    const field = path.filter((key) => !/^\d+$/.test(key)).join(".");
    const group = groups.get(field);
    if (group) group.push(path);
    else groups.set(field, [path]);
  }
  return [...groups.values()];
}

/**
 * Fills in the defaults that `json` still lacks: two readings of today's date agree, but a later
 * step would read another. It leaves out a default that the schema would refuse or change as input.
 */
export async function steadyDefaults(
  schema: StandardSchema,
  json: unknown,
  parsed: unknown,
  write: (part: unknown) => unknown,
): Promise<{ json: unknown; paths: Path[] }> {
  const fill = (whole: unknown, path: Path) => withPart(whole, path, write(partAt(parsed, path)));
  let result = { json, paths: [] as Path[] };
  for (const paths of missingFields(json, parsed)) {
    try {
      if (!(await isFilled(schema, json, paths[0], write(partAt(parsed, paths[0]))))) continue;
      const filled = paths.reduce(fill, result.json);
      const arriving = await parse(schema, filled, "");
      const isKept = (path: Path) =>
        differences(partAt(parsed, path), partAt(arriving, path)).length === 0;
      if (paths.every(isKept)) result = { json: filled, paths: [...result.paths, ...paths] };
    } catch {
      // A library does not check its own defaults, so each function still gets this one.
    }
  }
  return result;
}
