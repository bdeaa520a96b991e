/** The types of a saga's input and outputs: JSON Schemas, and libraries such as zod. */

import type { Decimal } from "../json.js";
import { type Path, nameOf, partAt, withPart } from "./trees.js";

const ISO_TIME = /^[+-]?\d{4,6}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/;

type Issue = {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
};
type Validated<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** A schema of any library that implements <https://standardschema.dev>. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    readonly jsonSchema?: { readonly input: (options: { target: string }) => object };
  };
}

/** A schema of a library, or a JSON Schema. */
export type Schema = StandardSchema | Readonly<Record<string, unknown>>;

type Scalars = { string: string; integer: number; number: number; boolean: boolean; null: null };

type FromProperties<Properties, Required> = {
  -readonly [Name in keyof Properties & Required]: FromJsonSchema<Properties[Name]>;
} & { -readonly [Name in Exclude<keyof Properties, Required>]?: FromJsonSchema<Properties[Name]> };

/** The type that the common keywords of a JSON Schema describe. */
type FromJsonSchema<S> = S extends { enum: readonly (infer Value)[] }
  ? Value
  : S extends { properties: infer Properties }
    ? FromProperties<Properties, S extends { required: readonly (infer Name)[] } ? Name : never>
    : S extends { items: infer Item }
      ? FromJsonSchema<Item>[]
      : S extends { type: infer Type extends keyof Scalars }
        ? Scalars[Type]
        : unknown;

/** The value that a schema gives to a function. */
export type Parsed<S> =
  S extends StandardSchema<unknown, infer Output> ? Output : FromJsonSchema<S>;

/** The value that a schema accepts. */
export type Accepted<S> =
  S extends StandardSchema<infer Input, unknown> ? Input : FromJsonSchema<S>;

/** A value after it was written as JSON and read again. */
export type AsJson<T> = T extends bigint | Decimal
  ? T | number
  : T extends { toJSON(): infer Json }
    ? Json
    : T extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
      ? Record<string, never>
      : T extends object
        ? { [Field in keyof T]: AsJson<T[Field]> }
        : T;

/** A value does not fit its schema. */
export class SchemaMismatch extends Error {
  override readonly name = "SchemaMismatch";
}

/** Whether it is a library's schema. */
export function isStandard(schema: Schema): schema is StandardSchema {
  return "~standard" in schema;
}

/** A library's JSON Schema. With `isLoose`, zod leaves open the types that it cannot express. */
export function describe(schema: StandardSchema, isLoose = false): object | undefined {
  const loose = isLoose && { libraryOptions: { unrepresentable: "any" } };
  try {
    return schema["~standard"].jsonSchema?.input({ target: "draft-2020-12", ...loose });
  } catch {
    // JSON Schema cannot express every type. `parse` still checks it, before the start too.
    return undefined;
  }
}

function pathOf({ path = [] }: Issue): Path {
  return path.map((part) => String(typeof part === "object" ? part.key : part));
}

/** The value that `json` stands for, if the issue asks for a type that JSON lacks. */
function revived(issue: Issue, json: unknown): unknown {
  const { expected, errors = [] } = issue as { expected?: unknown; errors?: Issue[][] };
  const isDigits = Number.isSafeInteger(json) || (typeof json === "string" && /^-?\d+$/.test(json));
  switch (String(expected).toLowerCase()) {
    case "date":
      return typeof json === "string" && ISO_TIME.test(json) ? new Date(json) : json;
    case "bigint":
      return isDigits ? BigInt(json as number | string) : json;
    case "set":
      return Array.isArray(json) ? new Set(json) : json;
    case "map":
      return Array.isArray(json) && json.every(Array.isArray) ? new Map(json as never) : json;
  }
  // zod gives the issues of each member of a union.
  const members = Array.isArray(errors) ? errors : [];
  return members.map((issues) => withRevived(json, issues)).find((one) => one !== json) ?? json;
}

function withRevived(value: unknown, issues: readonly Issue[]): unknown {
  return issues.reduce((whole, issue) => revivedAt(whole, pathOf(issue), issue), value);
}

/** Returns `value` itself if nothing changes. The path of an issue has no place within a Set. */
function revivedAt(value: unknown, path: Path, issue: Issue): unknown {
  if (value instanceof Set) {
    const items = [...value].map((item) => revivedAt(item, path, issue));
    return items.every((item) => value.has(item)) ? value : new Set(items);
  }
  const [name, ...rest] = path;
  if (name === undefined) return revived(issue, value);
  const map = value instanceof Map ? (value as Map<unknown, unknown>) : undefined;
  const key = map && [...map.keys()].find((one) => String(one) === name);
  const part = map ? map.get(key) : partAt(value, [name]);
  const typed = revivedAt(part, rest, issue);
  if (Object.is(typed, part)) return value;
  return map ? new Map(map).set(key, typed) : withPart(value, [name], typed);
}

/**
 * The value as a library's schema gives it. Only the node checks a JSON Schema.
 *
 * @throws SchemaMismatch, whose message calls the value `name`.
 */
export async function parse(
  schema: Schema | undefined,
  value: unknown,
  name: string,
): Promise<unknown> {
  if (!schema || !isStandard(schema)) return value;
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  const typed = withRevived(value, result.issues);
  if (typed !== value) return parse(schema, typed, name);
  const faults = result.issues.slice(0, 20);
  const texts = faults.map((issue) => `${nameOf(name, pathOf(issue))}: ${issue.message}`);
  throw new SchemaMismatch(texts.join("; "));
}
