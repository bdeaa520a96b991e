/** Writes and reads the values of a saga's functions, so that they arrive as they were. */

import { types } from "node:util";

import { UsageError } from "../errors.js";
import { Decimal, type Loss, findLoss, parseJson, stringifyJson } from "../json.js";
import { inThePast } from "./clock.js";
import { type Schema, SchemaMismatch, isStandard, parse } from "./schema.js";
import { type Path, differences, isTree, nameOf, partAt, withPart } from "./trees.js";

/** The JSON of a run's input. */
export interface WrittenInput {
  readonly json: unknown;
  /** The defaults that were made for this start, and would be others in a repeated start. */
  readonly made: Path[];
}

/** Marks an output that was too long, and of which the node has nothing or only a part. */
export const OMITTED = "handfast.omitted";

/** Whether an output, or that of one item in a list of outputs, is not whole. */
export function isOmitted(output: unknown): boolean {
  const isMarked = (one: unknown) => (Object(one) as Record<string, unknown>)[OMITTED] === true;
  return Array.isArray(output) ? output.some(isMarked) : isMarked(output);
}

/** Why such an output cannot be read, with the cure. */
export function omittedMessage(name: string): string {
  return `the output of \`${name}\` was too long to keep: return at most 64 KiB, such as an id`;
}

/** Also a query of Prisma or Drizzle, which starts only when it is awaited. */
function isThenable(value: unknown): boolean {
  return typeof (Object(value) as { then?: unknown }).then === "function";
}

/** Replaces each part that is no plain object or list. */
function mapParts(
  value: unknown,
  replace: (part: unknown, path: Path) => unknown,
  path: Path = [],
  outer: unknown[] = [],
): unknown {
  // `stringifyJson` reports a value that contains itself.
  if (outer.includes(value)) return value;
  if (!isTree(value) || typeof value.toJSON === "function" || isThenable(value)) {
    return replace(value, path);
  }
  const inner = (part: unknown, key: string) =>
    mapParts(part, replace, [...path, key], [...outer, value]);
  if (Array.isArray(value)) return value.map((part, at) => inner(part, String(at)));
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, inner(part, key)]));
}

/** Why JSON would lose this value, with the cure. */
function lossOf(value: unknown): string | undefined {
  if (typeof value === "number" && !Number.isFinite(value)) return `${value}: send a finite number`;
  if (types.isDate(value) && Number.isNaN(value.getTime())) return "an invalid Date: send null";
  if (types.isMap(value) || types.isSet(value)) return "a Map or Set: send an object or a list";
  if (isThenable(value)) return "a Promise: await it";
  if (types.isRegExp(value)) return "a RegExp: send its text";
  const isBinary = types.isAnyArrayBuffer(value) || ArrayBuffer.isView(value);
  return isBinary && !Buffer.isBuffer(value) ? "binary: send it as Base64" : undefined;
}

/** The first loss in a value or its fields, also those of a class, as JSON would write them. */
function lossIn(value: unknown, root: Path): Loss | undefined {
  return findLoss(value, root, (given, path) => {
    const part = path === root ? given : writtenCollection(given, path.at(-1));
    const why = lossOf(part);
    if (why || typeof part !== "object" || Buffer.isBuffer(part)) return why;
    const written = afterToJson(part, path.at(-1));
    if (typeof written !== "object" || written === null) return undefined;
    return hasOnlyGetters(written) ? "a class with only getters: give it `toJSON`" : written;
  });
}

/** A Map with `toJSON`, as in Mongoose, loses nothing. */
function writtenCollection(value: unknown, key?: string): unknown {
  return types.isMap(value) || types.isSet(value) ? afterToJson(value, key) : value;
}

function afterToJson(value: unknown, key = ""): unknown {
  const { toJSON } = Object(value) as { toJSON?: unknown };
  return typeof toJSON === "function" ? toJSON.call(value, key) : value;
}

/** Whether it is of an application's class that keeps all its data in private fields. */
function hasOnlyGetters(value: object): boolean {
  if (isTree(value) || Symbol.toStringTag in value || Object.keys(value).length > 0) return false;
  const members = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(value));
  return Object.values(members).some((member) => "get" in member);
}

/** The request of `node:http`, which a response of axios has. */
function isClientRequest(value: unknown): boolean {
  return typeof (Object(value) as { flushHeaders?: unknown }).flushHeaders === "function";
}

/** Without its exponent, a large `number` would be read as a `bigint`. */
function exactNumber(value: unknown): unknown {
  const isLarge = typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return isLarge ? new Decimal(value.toExponential()) : value;
}

/**
 * The output for a function's result, which is null for nothing. A result that is not `isRead` may
 * be a by-product, such as the `Map` that `set` returns.
 *
 * @throws UsageError if JSON would lose a part.
 */
export function writeOutput(value: unknown, name: string, isRead: boolean): unknown {
  return mapParts(value ?? null, (part, path) => {
    if (path.at(-1) === "request" && isClientRequest(part)) {
      const response = nameOf(name, path.slice(0, -1));
      throw new UsageError(`\`${response}\` is no JSON, but an HTTP response: return its \`data\``);
    }
    // JSON has all the bytes, as of a row of Prisma, and only a function would miss their class.
    const isLostField = path.length > 0 && lossOf(part) && !types.isUint8Array(part);
    const loss = (isRead || isLostField) && lossIn(writtenCollection(part, path.at(-1)), path);
    if (loss) throw new UsageError(`\`${nameOf(name, loss.path)}\` is no JSON, but ${loss.why}`);
    return exactNumber(part);
  });
}

/** The JSON of an input. A library's schema can ask for a Map, a Set or a long bigint again. */
function jsonOf(value: unknown, isTyped: boolean, at: Path = []): unknown {
  const written = mapParts(
    value,
    (part, path) => {
      if (isTyped && (types.isMap(part) || types.isSet(part))) return jsonOf([...part], true, path);
      if (isTyped && typeof part === "bigint" && BigInt.asIntN(64, part) !== part) {
        return BigInt.asUintN(64, part) === part ? part : String(part);
      }
      const loss = lossIn(part, path);
      if (!loss) return part;
      throw new SchemaMismatch(`${nameOf("input", loss.path)}: it is no JSON, but ${loss.why}`);
    },
    at,
  );
  return parseJson(stringifyJson(mapParts(written, exactNumber)));
}

/** The paths at which another reading of `json` would not give `parsed`. */
async function varying(schema: Schema, json: unknown, parsed: unknown): Promise<Path[]> {
  if (differences(json, parsed).length === 0) return [];
  const again = () => parse(schema, json, "");
  // A check of the time may fail in the past.
  return differences(parsed, await inThePast(again).catch(again));
}

/**
 * Makes the defaults once for the whole run. A library can also check more than its JSON Schema
 * tells the node.
 *
 * @throws SchemaMismatch if the input does not fit, or a part would arrive as another value.
 */
export async function writeInput(
  schema: Schema | undefined,
  input: unknown,
): Promise<WrittenInput> {
  if (!schema || !isStandard(schema)) return { json: jsonOf(input, false), made: [] };
  const given = jsonOf(input, true);
  const parsed = await parse(schema, given, "input");
  const made = await varying(schema, given, parsed);
  const fill = (value: unknown, write: (part: unknown) => unknown) =>
    made.reduce((whole, path) => {
      // The outermost part that is missing holds the default.
      const end = path.findIndex((_, at) => partAt(value, path.slice(0, at + 1)) === undefined);
      const outer = end < 0 ? path : path.slice(0, end + 1);
      return withPart(whole, outer, write(partAt(parsed, outer)));
    }, value);
  const json = fill(given, (part) => jsonOf(part, true));
  const arriving = made.length > 0 ? await readFixed(schema, json, "input") : parsed;
  const whole = fill(input, (part) => part);
  // An input that fits only as JSON, such as a Date for a string, is meant to be converted.
  const meant =
    differences(whole, json).length > 0
      ? await parse(schema, whole, "").catch(() => parsed)
      : parsed;
  const [changed] = [...differences(meant, arriving), ...differences(parsed, arriving)];
  if (changed) {
    const cure = "give it a schema of its own type, in no union with the type of its JSON";
    throw new SchemaMismatch(`${nameOf("input", changed)}: it would arrive changed: ${cure}`);
  }
  return { json, made };
}

/** The input for a repeated start of the run that has the input `stored`. */
export function repeatedInput({ json, made }: WrittenInput, stored: unknown): unknown {
  return made.reduce((whole, path) => withPart(whole, path, partAt(stored, path)), json);
}

/** Reads the output of a branch with a schema, which with `for_each` is that of each item. */
export function readOutput(
  { schema, isList }: { schema: Schema; isList: boolean },
  output: unknown,
  name: string,
  read: typeof parse,
): Promise<unknown> {
  const one = (item: unknown) => read(schema, item, name);
  return isList && Array.isArray(output) ? Promise.all(output.map(one)) : one(output);
}

/**
 * As `parse`, for a value that must be the same in each step and undo.
 *
 * @throws SchemaMismatch also if a function makes a part of it.
 */
export async function readFixed(
  schema: Schema | undefined,
  json: unknown,
  name: string,
): Promise<unknown> {
  const parsed = await parse(schema, json, name);
  const [path] = schema && isStandard(schema) ? await varying(schema, json, parsed) : [];
  if (!path) return parsed;
  const why = "it is made by a function, so each step and undo would get another value";
  throw new SchemaMismatch(`${nameOf(name, path)}: ${why}: send it`);
}
