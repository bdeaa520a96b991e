/** JSON in which numbers keep their digits. `JSON.parse` rounds them to 64-bit floating point. */

const NUMBER = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;
/** A quote, which begins a string, or a number. */
const TOKEN = /"|-?\d[\d.eE+-]*/g;
/** A `number` keeps up to 15 digits without an exponent. Strings can match too. */
const MAY_ROUND = /(?:^|[:,[\s])-?\d(?:[\d.]{15}|[\d.]*[eE])/;

/** A JSON number, kept as text because a `number` would round it. */
export class Decimal {
  /** @throws TypeError if the text is not a JSON number. */
  constructor(readonly text: string) {
    if (!NUMBER.test(text)) throw new TypeError("a Decimal needs a JSON number, such as 12.50");
  }

  toString(): string {
    return this.text;
  }

  /** `JSON.stringify` cannot write the digits as a number, so it gets a string. */
  toJSON(): string {
    return this.text;
  }
}

/** The same text for all ways to write a value. */
function normal(text: string): string | undefined {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(text) ?? [];
  if (whole === undefined) return undefined;
  const digits = (whole + fraction).replace(/^0+/, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end -= 1;
  const scale = Number(exponent) - fraction.length + digits.length;
  return end === 0 ? "0" : `${sign}0.${digits.slice(0, end)}e${scale}`;
}

/** Whether a `number` gives the value of this JSON number back. */
export function fitsNumber(text: string): boolean {
  return normal(text) === normal(String(Number(text)));
}

/** The default reading of a JSON number: a `number` if that is exact. */
function exactNumber(text: string): number | bigint | Decimal {
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text);
  return fitsNumber(text) ? Number(text) : new Decimal(text);
}

function endOfString(text: string, start: number): number {
  let at = start;
  while (text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at + 1;
}

/**
 * Parses JSON. An integer beyond ±(2⁵³ − 1) becomes a `bigint`, and a fraction whose value a
 * `number` would change becomes a {@link Decimal}. `readNumber` replaces this rule.
 *
 * @throws SyntaxError if the text is not JSON.
 */
export function parseJson(
  text: string,
  readNumber: (text: string) => unknown = exactNumber,
): unknown {
  const plain: unknown = JSON.parse(text);
  if (readNumber === exactNumber && !MAY_ROUND.test(text)) return plain;
  // A reviver is slow, so it runs only if a number needs it, and finds that number by its index.
  const numbers: unknown[] = [];
  const token = new RegExp(TOKEN);
  let [indexed, copied, isPlain] = ["", 0, true];
  for (let found = token.exec(text); found; found = token.exec(text)) {
    if (found[0] === '"') {
      token.lastIndex = endOfString(text, token.lastIndex);
      continue;
    }
    const value = readNumber(found[0]);
    isPlain &&= value === Number(found[0]);
    indexed += `${text.slice(copied, found.index)}${numbers.push(value) - 1}`;
    copied = token.lastIndex;
  }
  if (isPlain) return plain;
  return JSON.parse(indexed + text.slice(copied), (_, value: unknown) =>
    typeof value === "number" ? numbers[value] : value,
  );
}

/** A part that JSON would lose. `why` has the cure too. */
export interface Loss {
  readonly path: readonly string[];
  readonly why: string;
}

/** Says why a part would be lost, or gives the object whose fields are searched next. */
export type LossRule = (part: unknown, path: readonly string[]) => string | object | undefined;

/** The first loss in a value or its fields. The value may contain itself. */
export function findLoss(
  value: unknown,
  path: readonly string[],
  rule: LossRule,
  seen = new Set<unknown>(),
): Loss | undefined {
  const found = seen.has(value) ? undefined : rule(value, path);
  if (found === undefined) return undefined;
  if (typeof found === "string") return { path, why: found };
  seen.add(value);
  for (const [key, field] of Object.entries(found)) {
    const loss = findLoss(field, [...path, key], rule, seen);
    if (loss) return loss;
  }
  return undefined;
}

const emptying: LossRule = (part) => {
  if (typeof part !== "object" || part === null || "toJSON" in part) return undefined;
  if (part instanceof Promise) return "a promise, which JSON would send as {}: await it";
  const hasEntries = (part instanceof Map || part instanceof Set) && part.size > 0;
  return hasEntries
    ? "a Map or Set, which JSON would send as {}: pass an array or a plain object"
    : part;
};

/** @throws TypeError if the value holds a promise, or a Map or Set with entries. */
export function refuseEmptying(value: unknown, field: string): void {
  const loss = findLoss(value, [field], emptying);
  if (loss) throw new TypeError(`\`${loss.path.join(".")}\` is ${loss.why}`);
}

/**
 * As `JSON.stringify`, but writes a `bigint` and a {@link Decimal} as numbers with all digits.
 *
 * @throws TypeError for `NaN` and `Infinity`, which would silently become `null`.
 */
export function stringifyJson(value: unknown): string {
  return writeJson(value, "throw");
}

/** As {@link stringifyJson}, with a choice for `NaN` and `Infinity`. */
export function writeJson(value: unknown, nonFinite: "throw" | "null"): string {
  let mark: string | undefined;
  const text = JSON.stringify(value, function (this: Record<string, unknown>, key, seen: unknown) {
    const own = this[key];
    if (typeof own === "bigint" || own instanceof Decimal)
      return `${(mark ??= crypto.randomUUID())}${own.toString()}`;
    if (nonFinite === "throw" && typeof seen === "number" && !Number.isFinite(seen)) {
      throw new TypeError(`\`${key}\` is ${seen}, which JSON cannot hold: send a finite number`);
    }
    return seen;
  }) as string | undefined;
  if (text === undefined || mark === undefined) return text ?? "null";
  const parts = text.split(`"${mark}`);
  return parts.map((part, index) => (index === 0 ? part : part.replace('"', ""))).join("");
}
