/** Finds unions whose library would take a value for the wrong member, and drop its fields. */

import { isDeepStrictEqual } from "node:util";

import { type Path, isTree } from "./trees.js";

interface ObjectSchema {
  properties?: Record<string, unknown>;
  required?: string[];
  additionalProperties?: unknown;
}

/** A field of `later` that is lost, because `earlier` accepts all its values without that field. */
function droppedField(earlier: ObjectSchema, later: ObjectSchema): string | undefined {
  const { properties: own, required = [], additionalProperties } = earlier;
  const { properties: other = {} } = later;
  if (!own || additionalProperties !== undefined) return undefined;
  const acceptsAll = Object.entries(own).every(([name, schema]) =>
    name in other ? isDeepStrictEqual(schema, other[name]) : !required.includes(name),
  );
  return acceptsAll ? Object.keys(other).find((name) => !(name in own)) : undefined;
}

/** The path of the first field that a union in this JSON Schema would drop. */
export function fieldLostInUnion(schema: unknown): Path | undefined {
  if (!isTree(schema)) return undefined;
  const members = (Array.isArray(schema.anyOf) ? schema.anyOf : []).filter(isTree);
  for (const [at, later] of members.entries()) {
    const dropped = members.slice(0, at).flatMap((earlier) => droppedField(earlier, later) ?? []);
    if (dropped.length > 0) return dropped.slice(0, 1);
  }
  for (const [word, inner] of Object.entries(schema)) {
    const isFields = word === "properties" && isTree(inner);
    for (const [name, part] of isFields ? Object.entries(inner) : [[undefined, inner] as const]) {
      const path = fieldLostInUnion(part);
      if (path) return name === undefined ? path : [name, ...path];
    }
  }
  return undefined;
}
