/** The places of a request in which the node reads templates, and how strings are written there. */

import { Decimal, type LossRule, findLoss, refuseEmptying } from "../json.js";
import { labelsOrNone } from "./labels.js";
import { writeData } from "../sagas/values.js";
import { Template, escapeTemplate } from "./template.js";
import type * as wire from "../wire.js";

/** The type `T` of the API, with a {@link Template} allowed in place of any free text. */
export type Templated<T> = T extends string
  ? T | (string extends T ? Template : never)
  : T extends object
    ? { [Field in keyof T]: Templated<T[Field]> }
    : T;

const REQUEST_DURATIONS = ["timeout", "deadline", "lock_wait"] as const;
const BRANCH_DURATIONS = [
  "delay",
  "within",
  "reply_within",
  "statement_timeout",
  "lock_timeout",
] as const;

type RequestDuration = (typeof REQUEST_DURATIONS)[number];
type CallField = "do" | "undo" | "try" | "confirm" | "cancel" | "message" | "poll";
type TemplateField = CallField | "until" | (typeof BRANCH_DURATIONS)[number];

/** A branch of the API, whose calls and messages can have templates. */
export type Branch = Omit<wire.Branch, TemplateField> & Templated<Pick<wire.Branch, TemplateField>>;

/** A request of the API that begins a transaction, with such branches. */
export type TransactionRequest = Omit<wire.BeginTransaction, "branches" | "ask" | RequestDuration> &
  Templated<Pick<wire.BeginTransaction, RequestDuration>> & {
    branches?: Branch[];
    ask?: { resource: string; call: Templated<wire.Call> };
  };

type Encode = (value: string, before: string) => string;
type Write = (value: unknown) => unknown;

const WHOLE = /^\{\{[^{}]*\}\}$/;
/** In the data of events, the node leaves all other braces alone. */
const READ_IN_EVENTS = /^\{\{[^{}]*\}\}$|\{\{\s*['"][{}]/;

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !(value instanceof Template);
}

/** Rewrites these fields of an object, or of each in a list. The node explains other shapes. */
function mapFields(value: unknown, writers: Record<string, Write>): unknown {
  if (Array.isArray(value)) return value.map((item) => mapFields(item, writers));
  if (!isObject(value)) return value;
  const present = Object.entries(writers).filter(([field]) => value[field] !== undefined);
  const written = present.map(([field, write]) => [field, write(value[field])] as const);
  return { ...value, ...Object.fromEntries(written) };
}

/** Rewrites each string that `JSON.stringify` would write as a value. */
function mapStrings(given: unknown, write: (text: string | Template) => unknown): unknown {
  if (given instanceof Decimal) return given;
  const hasJson = isObject(given) && typeof given.toJSON === "function";
  const value = hasJson ? (given as { toJSON(): unknown }).toJSON() : given;
  if (typeof value === "string" || value instanceof Template) return write(value);
  if (value instanceof String) return write(value.valueOf());
  if (Array.isArray(value)) return value.map((item) => mapStrings(item, write));
  if (!isObject(value) || value instanceof Number || value instanceof Boolean) return value;
  return Object.fromEntries(Object.entries(value).map(([key, v]) => [key, mapStrings(v, write)]));
}

/** Throws if JSON would lose a part of a value that may hold templates. */
const refuseInEvent: LossRule = (part, path) => {
  if (!isObject(part) || typeof part.toJSON === "function") return undefined;
  // Only for objects that hold no template, which would itself count as a loss.
  const isOpaque = Object.keys(part).length === 0 || Symbol.toStringTag in part;
  if (isOpaque) writeData(part, path.join("."));
  return part;
};

/** Keeps the strings in a value from being read as templates, whatever the client's option is. */
export function asText(value: unknown): unknown {
  const isRisky = (text: unknown): text is string =>
    typeof text === "string" && text.includes("{{");
  return mapStrings(value, (text) => (isRisky(text) ? new Template(["", ""], [text]) : text));
}

function inPath(value: string): string {
  if (/^\.{0,2}$/.test(value)) throw new TypeError("a value in a path cannot be empty, . or ..");
  return encodeURIComponent(value);
}

/** A body that is one text has the syntax of its content type. */
function bodyEncoding({ body, headers }: Record<string, unknown>): Encode {
  if (!(body instanceof Template) || !isObject(headers)) return String;
  const [, type] = Object.entries(headers).find(([name]) => /^content-type$/i.test(name)) ?? [];
  if (typeof type !== "string") return String;
  if (/^\s*application\/x-www-form-urlencoded/i.test(type)) return encodeURIComponent;
  if (/^[^;]*[/+](xml|html)\s*(;|$)/i.test(type)) {
    return (value) => value.replace(/[&<>"']/g, (sign) => `&#${sign.charCodeAt(0)};`);
  }
  // Under JSON's own types, the node sends the whole text as one string.
  const hasNoSyntax = /^[^;]*[/+](json|plain|markdown|octet-stream)\s*(;|$)/i.test(type);
  if (hasNoSyntax || body.source(() => "") === "") return String;
  if (/^\s*text\/calendar\s*(;|$)/i.test(type)) return inCalendar;
  return /^[^;]*json/i.test(type) ? (value) => JSON.stringify(value).slice(1, -1) : inOtherSyntax;
}

/** RFC 5545 has escapes only in a property's value, which follows the line's first bare colon. */
function inCalendar(value: string, before: string): string {
  const line = before.split(/\n(?![ \t])/).at(-1) ?? "";
  const unquoted = line.replace(/"[^"]*"/g, "");
  if (/^[^"]*:/.test(unquoted)) return value.replace(/[\\;,]/g, "\\$&").replace(/\r\n?|\n/g, "\\n");
  const syntax = unquoted.includes('"') ? /["^\p{Cc}]/u : /["^;:,=\\\p{Cc}]/u;
  return syntax.test(value) ? inOtherSyntax(value) : value;
}

function inOtherSyntax(value: string): string {
  if (/^[\p{L}\p{N} ._@/+:-]*$/u.test(value)) return value;
  const cure =
    "pass it through `input`, which the node escapes if it knows the type; " +
    "`{{raw(input.x)}}` sends a value that you have escaped yourself";
  throw new TypeError(`a value has punctuation that could change this type of body: ${cure}`);
}

function wholeExpression(template: Template, place: string): string {
  const [expression] = template.expressions;
  if (expression !== undefined && WHOLE.test(template.source())) return expression;
  throw new TypeError(`a template in \`${place}\` must be one whole value, such as {{pay.id}}`);
}

/** Writes the strings of a client's requests. */
export class Strings {
  /** The places that have had their warning. */
  readonly #warned = new Set<string>();

  /** @param isLiteral Whether plain strings are text. */
  constructor(readonly isLiteral: boolean) {}

  branch(branch: Branch | Templated<wire.Branch>): wire.Branch {
    const calls = ["do", "undo", "try", "confirm", "cancel"].map(
      (field) => [field, (call: unknown) => this.#call(call, field)] as const,
    );
    findLoss(branch.events, ["events"], refuseInEvent);
    const data = (value: unknown) => mapStrings(value, (text) => this.#inEvent(text));
    return mapFields(branch, {
      ...Object.fromEntries(calls),
      message: (message) => this.message(message, "message"),
      ...this.#textsIn(["until", ...BRANCH_DURATIONS]),
      poll: (poll) =>
        mapFields(poll, {
          call: this.texts("poll.call", inPath),
          ...this.#textsIn(["every", "within"]),
        }),
      sql: (statements) => this.#statements(statements, false),
      events: (events) => mapFields(events, { data, metadata: data }),
    }) as wire.Branch;
  }

  /** Writes the durations of a request or a definition itself. */
  durations<T extends object>(
    request: T,
  ): Omit<T, RequestDuration> & Pick<wire.BeginTransaction, RequestDuration> {
    return mapFields(request, this.#textsIn(REQUEST_DURATIONS)) as Omit<T, RequestDuration>;
  }

  ask(ask: TransactionRequest["ask"]): wire.Ask | undefined {
    return mapFields(ask, { call: (call) => this.#call(call, "ask") }) as wire.Ask | undefined;
  }

  protected message(message: unknown, place: string): unknown {
    if (!isObject(message)) return message;
    const writers = Object.keys(message).map(
      (field) =>
        [field, this.texts(`${place}.${field}`, field === "path" ? inPath : String)] as const,
    );
    return mapFields(message, Object.fromEntries(writers));
  }

  protected texts(place: string, encode: Encode = String): Write {
    return (value) => {
      refuseEmptying(value, place);
      return mapStrings(value, (text) => this.#text(text, place, encode));
    };
  }

  protected parameter(parameter: unknown, isStep: boolean): unknown {
    if (parameter instanceof Template) return { output: wholeExpression(parameter, "sql") };
    // The node refuses a parameter of a step that looks like a template.
    const isAlike = isStep && typeof parameter === "string" && WHOLE.test(parameter);
    return isAlike && this.isLiteral ? { text: parameter } : parameter;
  }

  /** The warning about a plain string with braces. It never quotes the string. */
  protected warning(place: string): string | undefined {
    if (this.isLiteral) return undefined;
    const cure = "create the client with `literalStrings: true`, and write `template(…)`";
    return `a plain string in \`${place}\` has \`{{\`, so the node reads it as a template: ${cure}`;
  }

  #textsIn(fields: readonly string[]): Record<string, Write> {
    return Object.fromEntries(fields.map((field) => [field, this.texts(field)]));
  }

  #text(text: string | Template, place: string, encode?: Encode): string {
    if (text instanceof Template) return text.source(encode);
    const hasBraces = text.replaceAll("{{'{{'}}", "").includes("{{");
    const warning = hasBraces && !this.#warned.has(place) && this.warning(place);
    if (warning) {
      this.#warned.add(place);
      process.emitWarning(warning, { type: "HandfastWarning", code: "HANDFAST_TEMPLATE" });
    }
    return this.isLiteral ? escapeTemplate(text) : text;
  }

  #inEvent(text: string | Template): string {
    if (typeof text === "string")
      return READ_IN_EVENTS.test(text) ? this.#text(text, "events") : text;
    if (text.expressions.length > 0) wholeExpression(text, "events");
    return text.source();
  }

  #call(call: unknown, place: string): unknown {
    if (!isObject(call)) return this.texts(place, inPath)(call);
    return mapFields(call, {
      call: this.texts(`${place}.call`, inPath),
      headers: this.texts(`${place}.headers`),
      body: this.texts(`${place}.body`, bodyEncoding(call)),
      message: (message) => this.message(message, `${place}.message`),
      sql: (statements) => this.#statements(statements, true),
    });
  }

  #statements(statements: unknown, isStep: boolean): unknown {
    const write = (part: unknown, at: number): unknown =>
      at === 1 && Array.isArray(part) ? part.map((one) => this.parameter(one, isStep)) : part;
    if (!Array.isArray(statements)) return statements;
    return statements.map((one: unknown) => (Array.isArray(one) ? one.map(write) : one));
  }
}

/** The settings for storing a definition. */
export interface DefinitionOptions {
  /** Why it is stored, for the audit trail. */
  reason?: string;
  /**
   * Whether plain strings are text. By default they are templates, as in a file, unless the
   * client has an explicit `literalStrings: true`.
   */
  literalStrings?: boolean;
}

/** Writes the strings of a stored definition, which has templates in more places. */
export class DefinitionStrings extends Strings {
  saga(definition: Templated<wire.SagaDefinition>): wire.SagaDefinition {
    const branches = definition.branches.map((branch) => this.#names(this.branch(branch)));
    const locks = this.texts("locks");
    const labels = (given: unknown) => labelsOrNone(this.texts("labels")(given) as object);
    const queue = (given: unknown) => mapFields(given, { key: this.texts("queue.key") });
    const whole = { ...this.durations(definition), branches };
    return mapFields(whole, { locks, labels, queue }) as wire.SagaDefinition;
  }

  flow(definition: Templated<wire.FlowDefinition>): wire.FlowDefinition {
    const message = (value: unknown) => this.message(value, "on_overdue.message");
    const on_overdue = (action: unknown) => mapFields(action, { message });
    return mapFields(definition, { on_overdue }) as wire.FlowDefinition;
  }

  protected override parameter(parameter: unknown, isStep: boolean): unknown {
    if (typeof parameter === "string") return this.texts("sql")(parameter);
    return super.parameter(parameter, isStep);
  }

  /** A definition is its author's text, so it is the escaping that may be a surprise. */
  protected override warning(place: string): string | undefined {
    if (!this.isLiteral) return undefined;
    const cure = "write `template(…)`, or store a file with `literalStrings: false`";
    return `a plain string in \`${place}\` has \`{{\`, and is stored as text: ${cure}`;
  }

  readonly #names = (value: unknown): unknown => {
    const texts = ["order_key", "stream", "id", "tags", "prefix"].map((f) => [f, this.texts(f)]);
    const inner = ["events", "checks", "read", "query"].map((field) => [field, this.#names]);
    return mapFields(value, Object.fromEntries([...texts, ...inner]) as Record<string, Write>);
  };
}
