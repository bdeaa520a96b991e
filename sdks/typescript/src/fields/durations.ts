/** Durations. The API has two fields for each: `within` with a unit, and `within_ms`. */

const PART = /(\d+(?:\.\d+)?)\s*([a-z]+)\s*/g;
/** By the start of their names, since the node also reads `min` and `hours`. */
const UNITS_MS: [RegExp, number][] = [
  [/^(ms|milli)/, 1],
  [/^s/, 1000],
  [/^m/, 60_000],
  [/^h/, 3_600_000],
  [/^d/, 86_400_000],
  [/^w/, 604_800_000],
];

type Durations<Name extends string> = { [Field in Name]?: string | null } & {
  [Field in `${Name}_ms`]?: number | null;
};

function parsedMs(text: string): number | undefined {
  if (text === "" || text.replace(PART, "") !== "") return undefined;
  let total = 0;
  for (const [, count, unit = ""] of text.matchAll(PART)) {
    const [, unitMs] = UNITS_MS.find(([start]) => start.test(unit)) ?? [];
    if (unitMs === undefined) return undefined;
    total += Number(count) * unitMs;
  }
  return Math.ceil(total);
}

/** A duration in either form. Only the node can read a template, so that gives `undefined`. */
export function msOf<Name extends string>(
  fields: Durations<Name> | null | undefined,
  name: Name,
): number | undefined {
  const { [name as string]: text, [`${name}_ms`]: ms } = (fields ?? {}) as Record<string, unknown>;
  return typeof text === "string"
    ? parsedMs(text.trim())
    : ((ms ?? undefined) as number | undefined);
}
