/** The calls of a branch, or its conditions and time, while an operator edits them. */

import {
  type BranchView,
  type CallView,
  destinationOf,
  parseExact,
  path,
  request,
  stringifyJson,
  type Transaction,
} from "../api";
import { messageIdOf, outboxOf } from "../api/calls";
import { isStuckAtRules } from "./applies";

export interface DraftHeader {
  name: string;
  /** Empty at first: the node never shows the values. */
  value: string;
  isDropped: boolean;
}

export interface DraftCall {
  /** The field of the branch: `do`, `undo`, `try`, `confirm`, `cancel` or `message`. */
  field: string;
  /** A request, a message to a service, or one to a broker or the event store. */
  form: "request" | "posted" | "published";
  /** Method and path; of a message, only the path or the destination. */
  call: string;
  headers: DraftHeader[];
  /** JSON, or empty. Of a message: its type, subject, correlation, cause and data. */
  body: string;
}

/** New conditions and a new time. An empty one stays as it is. */
export interface DraftRules {
  if: string;
  require: string;
  /** Empty at first: the node does not show it. */
  until: string;
}

export interface Draft {
  name: string;
  resource: string;
  kind: NonNullable<BranchView["kind"]>;
  calls: DraftCall[];
  /** The node does not show this and the next, and an edit replaces both. */
  orderKey: string;
  absentIsUndone: boolean;
  /** Whether its one call carries out a row of an outbox table. Only the body can change then. */
  isOutboxRow: boolean;
  /** Of a branch that is stuck because of them. Its calls stay, so the draft has none. */
  rules?: DraftRules;
}

/** The node keeps this header through an edit. */
const FENCE = "handfast-fence";

const STRING_OR_NUMBER = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g;

function draftCall({ verb, call, headers = [], body }: CallView, messageId: string): DraftCall {
  const names = headers.filter((name) => name.toLowerCase() !== FENCE);
  const event = (body ?? {}) as Record<string, unknown>;
  const to = destinationOf({ call });
  const isPosted =
    verb === "deliver" && names.length === 1 && event.specversion && event.id === messageId;
  if (to !== undefined || isPosted) {
    const { type, subject, correlationid, causationid, format, key, data } = event;
    const message = { type, subject, correlationid, causationid, format, key };
    return {
      field: verb === "deliver" ? "message" : verb,
      form: to === undefined ? "posted" : "published",
      call: to ?? call.replace(/^POST /, ""),
      headers: [],
      body: stringifyJson({ ...message, headers: event.headers, data }, 2),
    };
  }
  return {
    field: verb === "deliver" ? "do" : verb,
    form: "request",
    call,
    headers: names.map((name) => ({ name, value: "", isDropped: false })),
    body: body === undefined ? "" : stringifyJson(body, 2),
  };
}

/** Reads a branch as it is now, with all digits of its numbers. */
export async function readBranch(gid: string, name: string) {
  const tx = await request<Transaction>("GET", path`v1/transactions/${gid}`, { exact: true });
  return { tx, branch: tx.branches?.find((one) => one.name === name) };
}

/** Reads the calls that a branch has now, if it has any. */
export async function readDraft(gid: string, name: string): Promise<Draft | undefined> {
  const { branch } = await readBranch(gid, name);
  return branch && draftOf(gid, branch);
}

/** The draft of a branch's calls, if it has any. */
export function draftOf(gid: string, branch: BranchView): Draft | undefined {
  const { name, resource, kind = "prepare" } = branch;
  const isOutboxRow = outboxOf(branch) !== undefined;
  const draft = {
    name,
    resource,
    kind,
    calls: [],
    orderKey: "",
    absentIsUndone: false,
    isOutboxRow,
  };
  if (isStuckAtRules(branch)) {
    return { ...draft, rules: { if: branch.if ?? "", require: branch.require ?? "", until: "" } };
  }
  if (!branch.calls?.length) return undefined;
  // The node keeps the poll, the rules for responses and fields such as `for_each`, if an edit
  // leaves them out.
  const calls = branch.calls.filter(({ verb }) => verb !== "poll");
  return { ...draft, calls: calls.map((view) => draftCall(view, messageIdOf(gid, branch))) };
}

export function isSameDraft(one: Draft | undefined, other: Draft | undefined): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}

/** What the operator must correct before the draft can be sent. */
export function faultOf({ calls }: Draft): string | undefined {
  for (const { field, form, headers, body } of calls) {
    const empty = headers.find(({ value, isDropped }) => !value && !isDropped);
    if (empty) return `Enter the value of the header ${empty.name} of “${field}”, or drop it.`;
    try {
      if (body.trim() || form !== "request") parseExact(body);
    } catch (error) {
      return `The body of “${field}” is not JSON: ${(error as Error).message}`;
    }
    if (form !== "request" && !body.trim().startsWith("{")) {
      return "The message must be an object with “type”, and perhaps “subject” and “data”.";
    }
  }
  return undefined;
}

/** Whether the node keeps all digits of a number. It has 64 bits for each. */
function isKept(number: string): boolean {
  if (/^-?\d+$/.test(number)) return BigInt(number) >= -(2n ** 63n) && BigInt(number) < 2n ** 64n;
  const [mantissa = ""] = number.split(/e/i);
  const digits = mantissa.replace(/\D/g, "").replace(/^0+/, "");
  const size = Math.abs(Number(number));
  const fits = digits === "" || (size > 1e-300 && size < 1e300);
  return fits && digits.length <= 15 && !/\.\d+0$/.test(mantissa);
}

function roundedNumbers(json: string): string[] {
  const tokens = json.match(STRING_OR_NUMBER) ?? [];
  return [...new Set(tokens.filter((token) => !token.startsWith('"') && !isKept(token)))];
}

/** What is lost if the draft is sent. */
export function lossesOf({ calls, kind, orderKey, rules, isOutboxRow }: Draft): string[] {
  if (rules) return [];
  const losses = calls.flatMap(({ field, headers, body }) => [
    ...headers.flatMap(({ name, isDropped }) =>
      isDropped ? [`“${field}” is sent without its header ${name}.`] : [],
    ),
    ...roundedNumbers(body).map(
      (number) => `The number ${number} may lose digits. Put it in quotes to keep them all.`,
    ),
  ]);
  if (kind === "deliver" && !orderKey && !isOutboxRow) {
    losses.push("If the delivery has an order key, enter it again: without it, order is not kept.");
  }
  return losses;
}

function callOf({ field, form, call, headers, body }: DraftCall): object {
  const value = body.trim() ? parseExact(body) : undefined;
  if (form !== "request") {
    const message = { ...(value as object), [form === "posted" ? "path" : "to"]: call.trim() };
    return field === "message" ? message : { message };
  }
  const kept = headers.filter(({ isDropped }) => !isDropped);
  const byName = Object.fromEntries(kept.map(({ name, value }) => [name, value]));
  return { call: call.trim(), headers: kept.length > 0 ? byName : undefined, body: value };
}

/** The new branch, from a draft without a fault. */
export function branchOf(draft: Draft): object {
  const { name, resource, kind, calls, orderKey, absentIsUndone, rules } = draft;
  if (rules) {
    const given = Object.entries({ ...rules }).filter(([, text]) => text.trim());
    // Only a wait has no resource.
    return { name, ...(resource ? { resource } : { kind: "wait" }), ...Object.fromEntries(given) };
  }
  return {
    name,
    resource,
    kind,
    ...Object.fromEntries(calls.map((call) => [call.field, callOf(call)])),
    order_key: orderKey || undefined,
    absent_is_undone: absentIsUndone || undefined,
  };
}
