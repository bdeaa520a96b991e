/** The form for a JSON Schema. What has no fitting control is typed as JSON. */
import { Decimal, stringifyJson } from "../../api/json";

/** A schema may refer to itself, and references may multiply its size. */
const DEPTH_MAX = 6;
const SHAPES_MAX = 300;

/** Keywords that add fields or alternatives, which a fixed set of controls would hide. */
const CHOOSING = ["allOf", "anyOf", "oneOf", "prefixItems", "patternProperties", "$ref"];

const LIMITS: Record<string, string> = {
  minimum: "at least _",
  exclusiveMinimum: "more than _",
  maximum: "at most _",
  exclusiveMaximum: "less than _",
  multipleOf: "in steps of _",
  maxLength: "at most _ characters",
  minItems: "at least _",
  maxItems: "at most _",
  pattern: "matches _",
  format: "_",
};

type Schema = Record<string, unknown>;

/** A property of an object. */
export interface Member {
  name: string;
  required: boolean;
  shape: Shape;
}

type Control =
  | { kind: "text" | "number" | "json" }
  /** Each option is JSON. */
  | { kind: "choice"; options: string[] }
  | { kind: "object"; members: Member[] }
  | { kind: "list"; item: Shape };

/** A value's control, with the words and the default that the schema gives it. */
export type Shape = Control & { title?: string; hint: string; preset?: unknown };

/** Whether this is a JSON object. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return (
    typeof value === "object" &&
    value !== null &&
    !Array.isArray(value) &&
    !(value instanceof Decimal)
  );
}

function followed(schema: unknown, root: unknown): Schema {
  let found = isObject(schema) ? schema : {};
  for (let hops = 0; hops < DEPTH_MAX; hops++) {
    const { $ref, ...own } = found;
    if (typeof $ref !== "string" || !/^#(\/|$)/.test($ref)) break;
    const keys = $ref
      .split("/")
      .slice(1)
      .map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));
    const target = keys.reduce((at, key) => (isObject(at) ? at[key] : undefined), root);
    if (!isObject(target) || (own.properties && target.properties)) break;
    found = { ...target, ...own };
  }
  return found;
}

function optionsOf(schema: Schema, type: unknown): unknown[] | undefined {
  if ("const" in schema) return [schema.const];
  if (Array.isArray(schema.enum)) return schema.enum as unknown[];
  const cases: unknown = schema.oneOf ?? schema.anyOf;
  if (Array.isArray(cases) && cases.every((one) => isObject(one) && "const" in one)) {
    return cases.map((one: Schema) => one.const);
  }
  return type === "boolean" ? [true, false] : undefined;
}

function hintOf(schema: Schema, type: unknown, kind: Shape["kind"]): string {
  const words = Object.entries(LIMITS).flatMap(([keyword, text]) => {
    const limit = schema[keyword];
    if (limit === undefined || typeof limit === "boolean") return [];
    return [text.replace("_", () => (typeof limit === "string" ? limit : stringifyJson(limit)))];
  });
  if (kind === "number") words.unshift(type === "integer" ? "whole number" : "number");
  if (kind === "json") words.unshift("JSON");
  const said = typeof schema.description === "string" ? schema.description : "";
  return [said, words.join(", ")].filter(Boolean).join(" · ");
}

/** Required ones first, in the author's order: the node sorts the keys of `properties`. */
function membersOf(schema: Schema, inner: (schema: unknown) => Shape): Member[] {
  const properties = new Map(Object.entries(schema.properties as Schema));
  const required = Array.isArray(schema.required) ? schema.required.map(String) : [];
  const names = [...new Set([...required, ...properties.keys()])].filter(
    (name) => properties.get(name) !== false,
  );
  return names.map((name) => ({
    name,
    required: required.includes(name),
    shape: inner(properties.get(name)),
  }));
}

function controlOf(schema: Schema, type: unknown, inner?: (schema: unknown) => Shape): Control {
  const options = optionsOf(schema, type);
  if (options) return { kind: "choice", options: options.map((option) => stringifyJson(option)) };
  if (CHOOSING.some((keyword) => keyword in schema)) return { kind: "json" };
  if (type === "string") return { kind: "text" };
  if (type === "number" || type === "integer") return { kind: "number" };
  if (inner && type === "array" && isObject(schema.items))
    return { kind: "list", item: inner(schema.items) };
  const hasMembers = isObject(schema.properties) && Object.keys(schema.properties).length > 0;
  if (inner && hasMembers && (type ?? "object") === "object")
    return { kind: "object", members: membersOf(schema, inner) };
  return { kind: "json" };
}

/** The form for the schema of an input. */
export function shapeOf(root: unknown): Shape {
  let left = SHAPES_MAX;
  const shape = (given: unknown, depth: number): Shape => {
    const schema = followed(given, root);
    const types = [schema.type].flat().filter((type) => type !== "null");
    const type = types.length === 1 ? types[0] : "several";
    const goesOn = depth < DEPTH_MAX && left-- > 0;
    const control = controlOf(
      schema,
      type,
      goesOn ? (inner) => shape(inner, depth + 1) : undefined,
    );
    const title = typeof schema.title === "string" ? schema.title : undefined;
    return { ...control, title, hint: hintOf(schema, type, control.kind), preset: schema.default };
  };
  return shape(root, 0);
}
