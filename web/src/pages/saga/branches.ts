/** What a definition says about its branches. */
import type { Branch, Call, Message, Poll, Retry } from "../../api";
import { isOnAbort, sagaOfCall, signalsOf } from "../../api/calls";
import { duration, plural, ruleLines } from "../../ui";

/** The branches that run before each branch, with the defaults that the node fills in. */
export function orderOf(branches: Branch[]): Map<string, string[]> {
  const order = new Map<string, string[]>();
  const steps: string[] = [];
  for (const { name, kind, after } of branches) {
    const isInLine = kind === "step" || kind === "wait";
    order.set(name, after ?? (isInLine ? steps.slice(-1) : []));
    if (isInLine) steps.push(name);
  }
  const before = (name: string): Set<string> => {
    const found = new Set(order.get(name));
    for (const near of found) order.get(near)?.forEach((far) => found.add(far));
    return found;
  };
  const voters = branches.filter(({ kind }) => kind !== "deliver").map(({ name }) => name);
  for (const { name, kind = "prepare", after } of branches) {
    if (kind === "prepare" && !after)
      order.set(
        name,
        steps.filter((step) => !before(step).has(name)),
      );
    // A delivery waits for the decision, and so for all that vote.
    if (kind === "deliver") order.set(name, [...new Set([...voters, ...(after ?? [])])]);
  }
  return order;
}

/** The kind of a branch in a word. */
export function kindOf(branch: Branch): string {
  if (branch.kind === "step" || branch.kind === "wait") return branch.kind;
  if (branch.kind === "deliver") return "delivery";
  return branch.try ? "reservation" : "prepares";
}

/** "step at payments", or "starts booking". A wait has no resource, and so no such line. */
export function targetLine(branch: Branch): string | undefined {
  const saga = sagaOfCall(typeof branch.do === "string" ? branch.do : branch.do?.call);
  if (saga) return `starts ${saga}`;
  return branch.resource && `${kindOf(branch)} at ${branch.resource}`;
}

function messageLine({ type = "message", to }: Message): string {
  return to === undefined ? type : `${type} to ${to}`;
}

function lineOf(call?: Call): string | undefined {
  if (typeof call === "string") return call;
  if (call?.message) return messageLine(call.message);
  return call?.sql ? textsOf(call.sql)?.join("; ") : call?.call;
}

function textsOf(statements: Branch["sql"]): string[] | undefined {
  return statements?.map((one) => (typeof one === "string" ? one : one[0]));
}

/** A duration that a definition gives in milliseconds, or as a text with a unit or a template. */
export function durationOf(ms: number | undefined, text: string | undefined): string | undefined {
  return ms === undefined ? text : duration(ms);
}

/** "3 attempts, each call within 30 s". The node stores these durations in milliseconds. */
export function retryLine({ attempts, within_ms, first_ms, cap_ms, call_ms }: Retry = {}): string {
  const times = {
    within: within_ms,
    "first wait": first_ms,
    "longest wait": cap_ms,
    "each call within": call_ms,
  };
  return [
    ...(attempts === undefined ? [] : [plural(Number(attempts), "attempt")]),
    ...Object.entries(times).flatMap(([what, ms]) =>
      ms === undefined ? [] : `${what} ${duration(ms)}`,
    ),
  ].join(", ");
}

function pollLine({ call = "the Location", responses, ...times }: Poll): string {
  const every = durationOf(times.every_ms, times.every);
  const within = durationOf(times.within_ms, times.within);
  return `polls ${[call, ...given({ every, within })].join(", ")} (${ruleLines(responses).join("; ")})`;
}

function rulesOf(call?: Call): string[] {
  return typeof call === "object" ? ruleLines(call.responses) : [];
}

/** The conditions, times and rules of a branch, each in a few words. */
export function termsOf(branch: Branch): string[] {
  const { until, require, poll, at_once: atOnce = 1 } = branch;
  const signal = signalsOf(branch).join(" or ");
  const delay = durationOf(branch.delay_ms, branch.delay);
  const within = durationOf(branch.within_ms, branch.within);
  const replyWithin = durationOf(branch.reply_within_ms, branch.reply_within);
  const terms = [
    isOnAbort(branch) && "only after an abort",
    branch.for_each && `for each of ${branch.for_each}`,
    atOnce > 1 && `${atOnce} at once`,
    branch.if && `if ${branch.if}`,
    require && `requires ${typeof require === "string" ? require : require.that}`,
    signal && `signal ${signal}`,
    branch.accept && `accepts ${branch.accept}`,
    delay && `after ${delay}`,
    until && `${signal ? "until" : "at"} ${until}`,
    within && `within ${within}`,
    replyWithin && `reply within ${replyWithin}`,
    ...ruleLines(branch.responses),
    ...rulesOf(branch.do ?? branch.try),
    ...rulesOf(branch.confirm).map((line) => `confirm ${line}`),
    poll && pollLine(poll),
    branch.on_refusal === "continue" && "goes on if refused",
    branch.no_return && "point of no return",
  ];
  return terms.filter((term) => typeof term === "string").filter((term) => term !== "");
}

/** The rules of the call that takes a branch back, each in a few words. */
export function undoTermsOf(branch: Branch): string[] {
  const rules = rulesOf(branch.undo ?? branch.cancel);
  return branch.without_output === "continue" ? [...rules, "without output: continue"] : rules;
}

/** "above 5", for each field that is given. */
function given(fields: Record<string, string | number | undefined>): string[] {
  const all = Object.entries(fields).filter(([, value]) => value !== undefined && value !== "");
  return all.map(([name, value]) => `${name} ${String(value)}`);
}

function keysLine(op: NonNullable<Branch["keys"]>[number]): string {
  if (op.op !== "scan") return `${op.op} ${op.key}`;
  const { prefix, above, below, after, limit, rows } = op;
  return [`scan ${prefix}…`, ...given({ above, below, after, limit, rows })].join(", ");
}

function readLine(read: NonNullable<Branch["read"]>): string {
  const { stream, prefix, types, tags, query, after, limit, rows } = read;
  const streams = stream ?? (prefix ? `${prefix}…` : "all streams");
  const filters = { types: types?.join(" "), tags: tags?.join(" "), query: JSON.stringify(query) };
  return [`read ${streams}`, ...given({ ...filters, after, limit, rows })].join(", ");
}

/** What a branch does, in a line. */
export function workOf(branch: Branch): string {
  const statements = textsOf(branch.sql);
  const keys = branch.keys?.map(keysLine);
  const appends = branch.events?.map(({ type, stream }) => `${type} to ${stream}`);
  const events = branch.read ? [readLine(branch.read), ...(appends ?? [])] : appends;
  const list = statements ?? keys ?? events;
  const message = branch.message && messageLine(branch.message);
  return lineOf(branch.do ?? branch.try) ?? message ?? list?.join("; ") ?? "";
}

/** The call that takes a branch back. */
export function undoOf(branch: Branch): string | undefined {
  return lineOf(branch.undo ?? branch.cancel);
}
