/** What is typed into a form, and the input that it stands for. */
import { Decimal, parseExact, parseJson, stringifyJson } from "../../api/json";
import type { FieldError, Problem } from "../../api/types";
import { isObject, type Shape } from "./shape";

/**
 * The text of a control, or the drafts of an object's members or a list's items, in order. An empty
 * text is a value that is left out.
 */
export type Draft = string | Draft[];

/** Messages by the JSON pointer of their field. The whole input is at the empty pointer. */
export type Faults = Map<string, string>;

/** The pointer of a member or an item. */
export function below(pointer: string, key: string | number): string {
  return `${pointer}/${String(key).replaceAll("~", "~0").replaceAll("/", "~1")}`;
}

/** The draft that shows a value, as far as the controls can. */
function draftOf(shape: Shape, value: unknown): Draft {
  if (value === undefined) return "";
  switch (shape.kind) {
    case "object": {
      const given = new Map(Object.entries(isObject(value) ? value : {}));
      return shape.members.map((member) => draftOf(member.shape, given.get(member.name)));
    }
    case "list":
      return Array.isArray(value) ? value.map((item) => draftOf(shape.item, item)) : "";
    case "text":
      return typeof value === "string" && !/[\r\n]/.test(value) ? value : "";
    case "choice":
      return shape.options.find((option) => option === stringifyJson(value)) ?? "";
    default:
      return stringifyJson(value);
  }
}

/** The draft of a new value, with the schema's defaults. */
export function blank(shape: Shape, required = true): Draft {
  if (shape.preset !== undefined) return draftOf(shape, shape.preset);
  if (!required) return "";
  if (shape.kind === "object") return shape.members.map((one) => blank(one.shape, one.required));
  if (shape.kind === "choice" && shape.options.length === 1) return shape.options[0] ?? "";
  return shape.kind === "list" ? [] : "";
}

/** A number in a value that the node would round: it has 64 bits for each. */
function rounded(value: unknown): string | undefined {
  if (!(value instanceof Decimal)) {
    const parts = typeof value === "object" && value !== null ? Object.values(value) : [];
    return parts.map(rounded).find(Boolean);
  }
  const read = parseJson(value.text);
  const fits =
    typeof read === "bigint" ? read >= -(2n ** 63n) && read < 2n ** 64n : typeof read === "number";
  return fits ? undefined : value.text;
}

function typed(shape: Shape, text: string): unknown {
  if (shape.kind === "text") return text;
  if (shape.kind === "number" && !/^\s*-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?\s*$/i.test(text)) {
    throw new Error("Write a number, such as 12 or 12.5.");
  }
  const value = parseExact(text);
  const lost = rounded(value);
  if (lost) throw new Error(`The node would round ${lost}. Use fewer digits, or a text.`);
  return value;
}

/** The value of a draft. What is missing or cannot be read is left out, and added to `faults`. */
export function valueOf(
  shape: Shape,
  draft: Draft,
  faults: Faults,
  pointer = "",
  required = true,
): unknown {
  if (draft === "") {
    if (required) faults.set(pointer, "This is required.");
    return undefined;
  }
  if (typeof draft === "string") {
    try {
      return typed(shape, draft);
    } catch (error) {
      const { message } = error as Error;
      faults.set(pointer, error instanceof SyntaxError ? `This is not JSON: ${message}` : message);
      return undefined;
    }
  }
  if (shape.kind === "list")
    return draft.map((item, at) => valueOf(shape.item, item, faults, below(pointer, at)));
  const members = shape.kind === "object" ? shape.members : [];
  const entries = members.map((one, at) => [
    one.name,
    valueOf(one.shape, draft[at] ?? "", faults, below(pointer, one.name), one.required),
  ]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (!isObject(value)) return value;
  return Object.keys(value)
    .sort()
    .map((key) => ({ key, value: sorted(value[key]) }));
}

/** The draft for a value; `undefined` if the form would lose or change a part of it. */
export function wholeDraftOf(shape: Shape, value: unknown): Draft | undefined {
  const draft = draftOf(shape, value);
  const again = valueOf(shape, draft, new Map());
  return stringifyJson(sorted(again)) === stringifyJson(sorted(value)) ? draft : undefined;
}

/** The nearest place at or above a pointer that the form shows, and its draft. */
function shownAt(shape: Shape, draft: Draft, pointer: string, here = ""): [string, Draft] {
  for (const [at, inner] of (typeof draft === "string" ? [] : draft).entries()) {
    const member = shape.kind === "object" ? shape.members[at] : undefined;
    const innerShape = shape.kind === "list" ? shape.item : member?.shape;
    const place = below(here, member?.name ?? at);
    if (innerShape && `${pointer}/`.startsWith(`${place}/`))
      return shownAt(innerShape, inner, pointer, place);
  }
  return [here, draft];
}

/** All that is typed at a pointer, as JSON. */
export function textAt(shape: Shape, draft: Draft, pointer: string): string {
  return JSON.stringify(shownAt(shape, draft, pointer)[1]);
}

/** Puts each error of the node's `bad_input` at its field. */
export function faultsOf(problem: Problem, shape: Shape, draft: Draft): Faults {
  const faults: Faults = new Map();
  const whole: FieldError = { pointer: "", message: problem.detail };
  for (const { pointer: parent, missing, message } of problem.field_errors ?? [whole]) {
    const [place] = shownAt(shape, draft, missing ? below(parent, missing) : parent);
    const text = place.length >= parent.length ? message : `${parent}: ${message}`;
    faults.set(place, [faults.get(place), text].filter(Boolean).join("; "));
  }
  return faults;
}
