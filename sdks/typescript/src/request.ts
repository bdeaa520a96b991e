/** Whole transactions and sagas: what is sent, and how long the node may need for it. */

import { Backoff } from "./link/backoff.js";
import { PausedError } from "./errors.js";
import { msOf } from "./fields/durations.js";
import { Decimal, type Loss, findLoss, fitsNumber, refuseEmptying } from "./json.js";
import { literalLabels } from "./fields/labels.js";
import { type Outcome, outcomeOf, pollBegun, refusalOf } from "./client/outcome.js";
import { waitSignal } from "./workers/step-signal.js";
import type { Strings, TransactionRequest } from "./fields/strings.js";
import type { Call, CallOptions, Trace, Transport } from "./link/transport.js";
import type * as wire from "./wire.js";

/** The node's defaults. */
export const VOTES_MS = 5000;
const LOCK_WAIT_MS = 5000;
const STEP_MS = 30_000;
const POLL_MS = 3_600_000;
/** The node answers at once if a run waits for longer than this. */
const SHORT_WAIT_MS = 5000;

/** The settings of a call that runs a transaction. */
export interface RunOptions extends Trace {
  /** Replaces the client's `timeoutMs`. */
  timeoutMs?: number;
}

/** The longest time for which the node holds back its answer because of this branch. */
export function stepMs(branch: wire.Branch): number {
  if (branch.kind === "wait") return SHORT_WAIT_MS;
  if (branch.kind !== "step") return 0;
  const polls = branch.poll ? (msOf(branch.poll, "within") ?? POLL_MS) : 0;
  return (msOf(branch.retry, "within") ?? STEP_MS) + polls + (msOf(branch, "reply_within") ?? 0);
}

/** The time in which the branches that prepare must vote. */
export function votesMs(request: wire.BeginTransaction): number {
  return msOf(request, "timeout") ?? VOTES_MS;
}

/** The longest time until the decision: the locks, all steps in turn, then the votes. */
export function decisionMs(request: wire.BeginTransaction): number {
  const { branches = [], locks = [], open } = request;
  const votes = open ? 0 : votesMs(request);
  const all = branches.reduce((sum, branch) => sum + stepMs(branch), votes);
  const locking = locks.length > 0 ? (msOf(request, "lock_wait") ?? LOCK_WAIT_MS) : 0;
  if (request.wait === "none") return locking;
  return locking + Math.min(all, msOf(request, "deadline") ?? Infinity);
}

/** Whether the value fits neither a 64-bit integer nor a floating-point number. */
function isRounded(value: unknown): value is bigint | Decimal {
  if (typeof value === "bigint") return value < -(2n ** 63n) || value >= 2n ** 64n;
  return value instanceof Decimal && !fitsNumber(value.text);
}

/** The first such number in `value`. */
export function findRounding(value: unknown, path: string[] = []): Loss | undefined {
  return findLoss(value, path, (part) => {
    if (isRounded(part)) return "send it as a string";
    return typeof part === "object" && part !== null ? part : undefined;
  });
}

function parameter(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(parameter);
  if (value instanceof Uint8Array) {
    throw new TypeError("an SQL parameter is binary: send it as hex, and decode it in the SQL");
  }
  return value instanceof Decimal || isRounded(value) ? value.toString() : value;
}

function exactSql(sql: wire.Branch["sql"]): wire.Branch["sql"] {
  return sql?.map((statement) =>
    statement.map((part, at) => (at === 1 ? parameter(part) : part)),
  ) as wire.Branch["sql"];
}

function exactCall<C extends wire.Branch["do"]>(call: C): C {
  return typeof call === "object" && call?.sql ? { ...call, sql: exactSql(call.sql) } : call;
}

/** The branch as it is sent. Long numbers become text in SQL parameters. */
export function exactBranch(branch: wire.Branch): wire.Branch {
  const calls = { do: exactCall(branch.do), undo: exactCall(branch.undo) };
  return { ...branch, ...calls, sql: exactSql(branch.sql) };
}

/** The request as it is sent. */
export function exactRequest(request: TransactionRequest, strings: Strings): wire.BeginTransaction {
  refuseEmptying(request.input, "input");
  const branches = request.branches?.map((branch) => exactBranch(strings.branch(branch)));
  const labels = literalLabels(request.labels);
  return { ...strings.durations(request), labels, branches, ask: strings.ask(request.ask) };
}

/**
 * Sends a request that starts a transaction. Without a gid it gets one before the first attempt, and
 * another with the token's prefix if the node refuses that.
 */
export async function sendNamed(
  transport: Transport,
  given: string | null | undefined,
  send: (gid: string) => Promise<Call>,
): Promise<{ gid: string; call: Call }> {
  const first = given ?? transport.gidPrefix + crypto.randomUUID();
  const call = await send(first);
  const problem = call.answer?.problem;
  const isRefused = first !== given && !call.mayHaveArrived && problem?.code === "out_of_scope";
  const prefixes = isRefused ? (problem.prefixes ?? []) : [];
  const [prefix] = prefixes;
  if (!prefix || prefixes.some((one) => first.startsWith(one))) return { gid: first, call };
  transport.gidPrefix = prefix;
  const gid = prefix + crypto.randomUUID();
  return { gid, call: await send(gid) };
}

/** How long a request that starts a transaction waits. */
export interface SubmitOptions extends RunOptions {
  /** The time that the node itself may need. */
  ownMs: number;
  /** Once the request may have arrived, it waits without a limit, also while the node is away. */
  isUnlimited?: boolean;
}

/** After a restart, the node answers a saga's repeated start with the try that is still running. */
function runningTry(path: string, { answer }: Call): string | undefined {
  if (answer?.status !== 202 || !path.endsWith(":run")) return undefined;
  const gid = (answer.json as { gid?: unknown } | null | undefined)?.gid;
  return typeof gid === "string" && /:try\d+$/.test(gid) ? gid : undefined;
}

/** Sends a request that starts a transaction, and waits for its outcome unless told not to. */
export async function submit(
  transport: Transport,
  path: string,
  body: wire.BeginTransaction,
  { isUnlimited, ...options }: SubmitOptions & Pick<CallOptions, "headers" | "direct">,
): Promise<Outcome> {
  const limitMs = options.ownMs + (options.timeoutMs ?? transport.timeoutMs);
  const backoff = new Backoff(50, 1000, isUnlimited ? Infinity : limitMs);
  const step = waitSignal();
  const send = (gid: string) =>
    transport.call("POST", path, { ...options, body: { ...body, gid } });
  const { gid, call } = await sendNamed(transport, body.gid, send);
  // A snapshot read is not recorded: without its response it has failed, as a GET has.
  if (body.isolation === "snapshot" && !call.answer?.problem?.transaction) {
    transport.result(call, "GET");
  }
  const outcomeAfter = (sent: Call) => outcomeOf(transport, runningTry(path, sent) ?? gid, sent);
  let last = call;
  let seen = outcomeAfter(call);
  // Polling cannot replace the response: the gid may belong to other work.
  while (isUnlimited && !seen.transaction && !refusalOf(last) && (await backoff.wait())) {
    if (step?.aborted) return seen;
    last = { ...(await send(gid)), mayHaveArrived: true };
    seen = outcomeAfter(last);
  }
  const waits = body.wait !== "none" && !body.hold && !body.open;
  if (seen.outcome !== "unknown" || !seen.transaction || !waits) return seen;
  if (seen instanceof PausedError || step?.aborted) return seen;
  return pollBegun(transport, seen.transaction.gid, { timeoutMs: backoff.left() });
}
