/** JSON in which numbers keep their digits: an amount must never be shown or sent rounded. */
import { Decimal, parseJson } from "../../../sdks/typescript/src/json";

export { Decimal, parseJson };

/** Parses JSON that is sent on: `12.50` and `1.0` stay as they are written. */
export function parseExact(text: string): unknown {
  return parseJson(text, (digits) =>
    String(Number(digits)) === digits ? Number(digits) : new Decimal(digits),
  );
}

/** Writes JSON with all digits, on one line unless `indent` is given. */
export function stringifyJson(value: unknown, indent = 0): string {
  return write(value, " ".repeat(indent), indent > 0 ? "\n" : "");
}

function write(value: unknown, step: string, line: string): string {
  if (typeof value === "bigint" || value instanceof Decimal) return value.toString();
  if (typeof value !== "object" || value === null) return JSON.stringify(value ?? null);
  const inner = line + step;
  const [open, close] = Array.isArray(value) ? ["[", "]"] : ["{", "}"];
  const parts = Array.isArray(value)
    ? value.map((item) => write(item, step, inner))
    : Object.entries(value)
        .filter(([, item]) => item !== undefined)
        .map(([key, item]) => `${JSON.stringify(key)}:${step && " "}${write(item, step, inner)}`);
  return parts.length === 0 ? open + close : open + inner + parts.join(`,${inner}`) + line + close;
}
