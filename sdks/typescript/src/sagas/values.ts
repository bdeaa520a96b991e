/** Writes and reads the values of a saga's functions. Outputs travel as their JSON. */

import { types } from "node:util";

import { UsageError } from "../errors.js";
import { Decimal, type Loss, findLoss, parseJson, stringifyJson, writeJson } from "../json.js";
import { passClockTick, steadyDefaults } from "./defaults.js";
import { type Schema, SchemaMismatch, isStandard, parse } from "./schema.js";
import { type Path, differences, isTree, nameOf, partAt, withPart } from "./trees.js";

/** The JSON of a run's input. */
export interface WrittenInput {
  readonly json: unknown;
  /** The defaults that were made for this start, and would be others in a repeated start. */
  readonly made: Path[];
  /** The other defaults that were filled in. Two readings of each have agreed. */
  readonly steady: Path[];
}

/** A step's output, and a description of each part that JSON leaves out or changes. */
export interface WrittenOutput {
  readonly output: unknown;
  readonly losses: string[];
}

const LOSSES_MAX = 8;
const UNAWAITED = "a Promise: await it";

/** A value lacks a field whose default differs each time. */
export class GeneratedDefault extends SchemaMismatch {}

/** Marks an output that was too long, has no JSON, or was blanked. A part may be left. */
export const OMITTED = "handfast.omitted";

/** Whether an output, or that of one item in a list of outputs, is not whole. */
export function isOmitted(output: unknown): boolean {
  const isMarked = (one: unknown) => (Object(one) as Record<string, unknown>)[OMITTED] === true;
  return Array.isArray(output) ? output.some(isMarked) : isMarked(output);
}

/** Why such an output cannot be read, with the cure. */
export function omittedMessage(name: string): string {
  const cure = "return at most 64 KiB of plain data, such as an id";
  const blanked = "After a restore, the barrier may have blanked it";
  return `the output of \`${name}\` was too long to keep, or has no JSON: ${cure}. ${blanked}`;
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
  if (isThenable(value)) return UNAWAITED;
  if (types.isRegExp(value)) return "a RegExp: send its text";
  const isBinary = types.isAnyArrayBuffer(value) || ArrayBuffer.isView(value);
  return isBinary && !Buffer.isBuffer(value) ? "binary: send it as Base64" : undefined;
}

/** The first losses in a value or its fields, also those of a class, as JSON would write them. */
function lossesIn(value: unknown, root: Path): Loss[] {
  const losses: Loss[] = [];
  findLoss(value, root, (given, path) => {
    const key = path.at(-1);
    const found = lossOrFields(path === root ? given : writtenCollection(given, key), key);
    if (typeof found !== "string") return found;
    losses.push({ path, why: found });
    return losses.length < LOSSES_MAX ? undefined : found;
  });
  return losses;
}

function lossOrFields(part: unknown, key: string | undefined): string | object | undefined {
  const why = lossOf(part);
  if (why || typeof part !== "object" || Buffer.isBuffer(part)) return why;
  const written = afterToJson(part, key);
  if (typeof written !== "object" || written === null) return lossOf(written);
  return hasOnlyGetters(written) ? "a class with only getters: give it `toJSON`" : written;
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
  return isLarge && Number.isFinite(value) ? new Decimal(value.toExponential()) : value;
}

function describeLoss(name: string, { path, why }: Loss): string {
  return `\`${nameOf(name, path)}\` is no JSON, but ${why}`;
}

/** The loss of the whole HTTP response, if this part is its request. */
function responseAround(part: unknown, path: Path): Loss | undefined {
  if (path.at(-1) !== "request" || !isClientRequest(part)) return undefined;
  return { path: path.slice(0, -1), why: "an HTTP response: return its `data`" };
}

/**
 * The data of a signal or an event.
 *
 * @throws UsageError if JSON would lose a part.
 */
export function writeData(value: unknown, name: string): unknown {
  return mapParts(value ?? null, (part, path) => {
    const loss =
      responseAround(part, path) ?? lossesIn(writtenCollection(part, path.at(-1)), path)[0];
    if (loss) throw new UsageError(describeLoss(name, loss));
    return exactNumber(part);
  });
}

/**
 * The output for a function's result. The function has had its effect, so a loss is no error.
 *
 * @throws UsageError for a promise or a failed HTTP response, which show that work is not done.
 */
export function writeOutput(value: unknown, name: string): WrittenOutput {
  const responses: string[] = [];
  const checkPart = (part: unknown, path: Path): unknown => {
    if (isThenable(part)) throw new UsageError(describeLoss(name, { path, why: UNAWAITED }));
    const response = responseAround(part, path);
    if (!response) return exactNumber(part);
    const status = Number(partAt(value, [...response.path, "status"]));
    if (status >= 400) {
      const what = `\`${nameOf(name, response.path)}\` is a response with the status ${status}`;
      throw new UsageError(`${what}: return an output, or throw \`Refusal\` or an error`);
    }
    responses.push(describeLoss(name, response));
    return null;
  };
  try {
    const exact = mapParts(value, checkPart);
    // The rest of such a response has the request's credentials.
    if (responses.length > 0) return omittedOutput(responses);
    const text = writeJson(exact, "null");
    const losses = lossesIn(writtenCollection(exact), []).map((loss) => describeLoss(name, loss));
    const output = losses.length > 0 ? parseJson(text, (digits) => new Decimal(digits)) : exact;
    return { output, losses };
  } catch (error) {
    if (error instanceof UsageError) throw error;
    const why = "contains itself, or has a getter or `toJSON` that throws";
    return omittedOutput([`\`${name}\` ${why}: return plain data, such as an id`]);
  }
}

/** Throws for a promise also in a class, a Map or a Set, since its work may still be refused. */
export function refusePromises(value: unknown, name: string): void {
  const loss = findLoss(value, [], (part, path) => {
    const written = afterToJson(part, path.at(-1));
    const isCollection = types.isMap(written) || types.isSet(written);
    if ((isCollection ? [...written.values()] : [part]).some(isThenable)) return UNAWAITED;
    return typeof written === "object" && written !== null ? written : undefined;
  });
  if (loss) throw new UsageError(describeLoss(name, loss));
}

function omittedOutput(losses: string[]): WrittenOutput {
  return { output: { [OMITTED]: true }, losses: [...losses, "none of the output is kept"] };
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
      const [loss] = lossesIn(part, path);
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
  passClockTick();
  return differences(parsed, await parse(schema, json, ""));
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
  if (!schema || !isStandard(schema)) return { json: jsonOf(input, false), made: [], steady: [] };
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
  const steady = await steadyDefaults(schema, json, parsed, (part) => jsonOf(part, true));
  return { json: steady.json, made, steady: steady.paths };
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
 * @throws GeneratedDefault if a function makes a part of it.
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
  throw new GeneratedDefault(`${nameOf(name, path)}: ${why}: send it`);
}
