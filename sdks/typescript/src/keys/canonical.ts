/** JSON by its value: the order of keys, white space and the form of numbers do not matter. */

const DEPTH_MAX = 128;
const LONE_SURROGATE = /\p{Surrogate}/u;

/** A JSON value. A number is `plain`, as its digits and exponent: `-12e3`. */
export type Canonical =
  | { plain: string }
  | { text: string }
  | { items: Canonical[] }
  /** Sorted by name. Fields of the same name keep their order. */
  | { fields: [Buffer, Canonical][] };

/** `undefined` if the bytes are not JSON, or hold something that has no exact value. */
export function canonical(bytes: Uint8Array): Canonical | undefined {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    JSON.parse(text);
    return new Reader(text).value(DEPTH_MAX);
  } catch {
    return undefined;
  }
}

/** The value at a JSON pointer. Of several fields with the same name, the last one counts. */
export function at(root: Canonical, pointer: string): Canonical | undefined {
  let value: Canonical | undefined = root;
  for (const escaped of pointer.split("/").slice(1)) {
    const token = escaped.replaceAll("~1", "/").replaceAll("~0", "~");
    if (value && "fields" in value) {
      value = value.fields.filter(([name]) => name.toString() === token).pop()?.[1];
    } else {
      value = value && "items" in value && /^\d+$/.test(token) ? value.items[+token] : undefined;
    }
  }
  return value;
}

/** Reads a text that is known to be valid JSON, so commas and colons are like white space. */
class Reader {
  #at = 0;

  constructor(private readonly text: string) {}

  value(depth: number): Canonical {
    if (depth === 0) throw new RangeError("too deep");
    const first = this.#peek();
    if (first === '"') return { text: this.#string() };
    if (first !== "[" && first !== "{") {
      const word = this.#take(/[\w+.-]+/y);
      return { plain: /^[a-z]/.test(word) ? word : exact(word) };
    }
    this.#at += 1;
    const items: Canonical[] = [];
    const fields: [Buffer, Canonical][] = [];
    while (!"]}".includes(this.#peek())) {
      if (first === "[") items.push(this.value(depth - 1));
      else fields.push([Buffer.from(this.#string()), this.value(depth - 1)]);
    }
    this.#at += 1;
    return first === "[" ? { items } : { fields: fields.sort(([a], [b]) => a.compare(b)) };
  }

  #peek(): string {
    this.#take(/[\s,:]*/y);
    return this.text.charAt(this.#at);
  }

  #take(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const taken = pattern.exec(this.text)?.[0] ?? "";
    this.#at += taken.length;
    return taken;
  }

  #string(): string {
    const start = this.#at++;
    while (this.text[this.#at] !== '"') this.#at += this.text[this.#at] === "\\" ? 2 : 1;
    const text = JSON.parse(this.text.slice(start, ++this.#at)) as string;
    if (LONE_SURROGATE.test(text)) throw new RangeError("half of a surrogate pair");
    return text;
  }
}

function exact(number: string): string {
  const [, sign = "", whole = "", fraction = "", power = "0"] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(number) ?? [];
  const digits = whole + fraction;
  let end = digits.length;
  while (digits[end - 1] === "0") end -= 1;
  const exponent = Number(power) + (digits.length - end - fraction.length);
  if (![Number(power), exponent].every(Number.isSafeInteger)) throw new RangeError("too large");
  return end === 0 ? "0" : `${sign}${digits.slice(0, end).replace(/^0+/, "")}e${String(exponent)}`;
}
