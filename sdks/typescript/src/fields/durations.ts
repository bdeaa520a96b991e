/** Durations. The API has two fields for each: `within` with a unit, and `within_ms`. */

const PART = /(\d+)(?:\.(\d+))?\s*([a-zµ]+)\s*/g;
const SECOND_NS = 1_000_000_000n;
const UNIT_NAMES: [string, bigint][] = [
  ["ns nsec nanos", 1n],
  ["us µs usec", 1000n],
  ["ms msec millis", 1_000_000n],
  ["s sec secs second seconds", SECOND_NS],
  ["m min mins minute minutes", 60n * SECOND_NS],
  ["h hr hrs hour hours", 3600n * SECOND_NS],
  ["d day days", 86_400n * SECOND_NS],
  ["w wk wks week weeks", 604_800n * SECOND_NS],
  ["month months", 2_630_016n * SECOND_NS],
  ["y yr yrs year years", 31_557_600n * SECOND_NS],
];
/** Exactly the node's units. */
const UNITS_NS = new Map(
  UNIT_NAMES.flatMap(([names, ns]) => names.split(" ").map((name) => [name, ns] as const)),
);

type Durations<Name extends string> = { [Field in Name]?: string | null } & {
  [Field in `${Name}_ms`]?: number | null;
};

function parsedMs(text: string): number | undefined {
  if (text === "" || text.replace(PART, "") !== "") return undefined;
  // In floating point, `1.1s` would be a little more than 1100 ms.
  let totalNs = 0n;
  for (const [, whole = "", fraction = "", unit = ""] of text.matchAll(PART)) {
    const unitNs = UNITS_NS.get(unit);
    if (unitNs === undefined) return undefined;
    totalNs += (BigInt(whole + fraction) * unitNs) / 10n ** BigInt(fraction.length);
  }
  return Number((totalNs + 999_999n) / 1_000_000n);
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
