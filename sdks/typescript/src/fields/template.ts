/** Templates, which the node fills with the input and with outputs, and text that stays text. */

/** An expression in braces. A quoted text may contain braces itself. */
const EXPRESSION = /(\{\{\s*(?:'[^']*'|"[^"]*")\s*\}\}|\{\{[^]*?\}\})/;
const QUOTED = /^\{\{\s*(?:'[^']*'|"[^"]*")\s*\}\}$/;

/** `text` is the programmer's, and `value` was inserted with `${…}`. */
type Part = { kind: "text" | "value" | "expression"; text: string };

/** What can stand in `${…}` of a tagged {@link template}. */
export type TemplateValue = string | number | bigint | boolean | Template;

/** The template that gives exactly this text: each `{{` becomes `{{'{{'}}`. */
export function escapeTemplate(text: string): string {
  return text.replaceAll("{{", "{{'{{'}}");
}

/** A text whose `{{…}}` the node replaces. {@link template} makes one. */
export class Template {
  readonly #parts: Part[];

  constructor(texts: readonly string[], values: readonly TemplateValue[]) {
    this.#parts = texts.flatMap((text, at) => {
      const value = values[at];
      if (at === texts.length - 1) return partsOf(text);
      return [...partsOf(text), ...(value instanceof Template ? value.#parts : [valueOf(value)])];
    });
  }

  /** The expressions that name a value, without their braces. */
  get expressions(): string[] {
    const named = this.#parts.filter((one) => one.kind === "expression" && !QUOTED.test(one.text));
    return named.map(({ text }) => text.slice(2, -2).trim());
  }

  /**
   * The text that is sent to the node. `encode` writes the inserted values for their place. It
   * also gets the text before a value, on which a format's escapes may depend.
   */
  source(encode: (value: string, before: string) => string = String): string {
    let [source, literal] = ["", ""];
    // The text so far, without its expressions.
    let before = "";
    for (const { kind, text } of this.#parts) {
      if (kind !== "expression") {
        const written = kind === "value" ? encode(text, before) : text;
        literal += written;
        before += written;
        continue;
      }
      // A single brace directly before an expression would be read as its start.
      source += escapeTemplate(literal).replace(/\{$/, "{{'{'}}") + text;
      literal = "";
    }
    return source + escapeTemplate(literal);
  }

  /** @throws TypeError, because the result would be a plain string. */
  toString(): never {
    throw new TypeError("a template cannot be part of a plain string: write template`… ${part}`");
  }

  /** @throws TypeError. The SDK has replaced each template that is in a place for one. */
  toJSON(field: string): never {
    throw new TypeError(`the node reads no template in \`${field}\`: give a plain value`);
  }
}

function partsOf(source: string): Part[] {
  const parts = source
    .split(EXPRESSION)
    .map((text, at): Part => ({ kind: at % 2 === 1 ? "expression" : "text", text }));
  if (parts.some(({ kind, text }) => kind === "text" && text.includes("{{"))) {
    throw new TypeError("a template has `{{` without `}}`; `${…}` cannot be inside the braces");
  }
  return parts;
}

function valueOf(value: TemplateValue | undefined): Part {
  if (!["string", "number", "bigint", "boolean"].includes(typeof value)) {
    throw new TypeError("`${…}` in a template must be a string, number, boolean or template");
  }
  return { kind: "value", text: String(value) };
}

/**
 * Marks a text as a template: `template("{{pay.id}}")`. As a tag, it keeps each `${…}` as text,
 * percent-encoded in a path: ``template`PUT /users/${name}/charges/{{pay.id}}` ``.
 */
export function template(
  text: string | TemplateStringsArray,
  ...values: readonly TemplateValue[]
): Template {
  return new Template(typeof text === "string" ? [text] : text, values);
}
