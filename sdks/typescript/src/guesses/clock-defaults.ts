/**
 * Stored definitions and repeated starts depend on which defaults come from the clock. Two readings
 * of today's date agree, so the declaration decides, and a constant never counts.
 */

import type { StandardSchema } from "../sagas/schema.js";
import { isTree } from "../sagas/trees.js";
import { defaultSource } from "./default-source.js";

/** Stands in a JSON Schema for a default that comes from the clock. */
export const FROM_CLOCK = "handfast.clock";

const READS_CLOCK = /\bnew Date\b(?!\s*\(\s*[^\s)])|\bDate\.now\b/;
const YEAR_IN_DATE = /^\d{4}(?=-\d\d(?!\d)|\/\d|\d{4}$)|(?<=\d[./-]|\d,? )\d{4}\b/;

type ZodPart = { zodSchema: { _zod: { def: object } }; jsonSchema: { default?: unknown } };

/** Whether a JSON value has a date of last year, this year or the next. */
export function hasCurrentDate(value: unknown): boolean {
  const isCurrent = (year: number) => Math.abs(year - new Date().getFullYear()) <= 1;
  if (typeof value === "string") return isCurrent(Number(YEAR_IN_DATE.exec(value)?.[0]));
  if (typeof value !== "number") return isTree(value) && Object.values(value).some(hasCurrentDate);
  const years = [value, new Date(value).getFullYear(), new Date(value * 1000).getFullYear()];
  return years.some(isCurrent);
}

/** The JSON Schema with {@link FROM_CLOCK}, or `undefined` if its declarations cannot be read. */
export function markClockDefaults(schema: StandardSchema): object | undefined {
  if (!("_zod" in schema)) return undefined;
  const libraryOptions = { unrepresentable: "any", override: mark };
  const options = { target: "draft-2020-12", libraryOptions };
  try {
    return schema["~standard"].jsonSchema?.input(options);
  } catch {
    // The warning about a default that looks like a time remains.
    return undefined;
  }
}

function mark({ zodSchema, jsonSchema }: ZodPart): void {
  const declared: { get?: unknown } =
    Object.getOwnPropertyDescriptor(zodSchema._zod.def, "defaultValue") ?? {};
  if (!declared.get || jsonSchema.default === undefined) return;
  const source = defaultSource(declared.get);
  if (source && (READS_CLOCK.test(source) || hasCurrentDate(jsonSchema.default))) {
    jsonSchema.default = FROM_CLOCK;
  }
}
