/** How a transaction ended, as far as that is known. */

import { Backoff } from "../link/backoff.js";
import { AbortedError, PausedError, ProblemError, UnknownError, messageOf } from "../errors.js";
import { parseJson } from "../json.js";
import { unmarked } from "../guesses/index.js";
import { waitSignal } from "../workers/step-signal.js";
import { type Call, type CallOptions, type Transport, escape } from "../link/transport.js";
import type * as wire from "../wire.js";

/** The output of a branch, with all digits of its numbers. */
export function outputOf(view: wire.BranchView): unknown {
  return view.output_json ? parseJson(view.output_json) : (view.output ?? null);
}

/** The transaction has committed: all of it happens. */
export class Committed {
  readonly outcome = "committed";

  /** @param transaction Absent if an outbox has committed while the node was away. */
  constructor(
    readonly gid: string,
    readonly transaction: wire.Transaction | undefined,
  ) {}

  /**
   * The output of a step or reservation; `null` if it has none. The type is not checked.
   *
   * @throws RangeError if there is no such branch, or the transaction is erased.
   */
  output<T = unknown>(branch: string): T {
    if (this.transaction?.erased) {
      throw new RangeError(`transaction ${this.gid} has committed, but its outputs are erased`);
    }
    const view = this.transaction?.branches?.find(({ name }) => name === branch);
    if (!view) throw new RangeError(`transaction ${this.gid} has no branch \`${branch}\``);
    return unmarked(outputOf(view)) as T;
  }

  /**
   * The rows that a branch's statements with `returns` gave, in order. The node does not keep rows,
   * so they are `undefined` after a block, and if the request was repeated or the outcome polled.
   */
  rows(branch: string): Record<string, unknown>[] | undefined {
    return this.transaction?.results?.[branch]?.flatMap(({ columns, rows }) =>
      rows.map((row) => Object.fromEntries(columns.map((column, at) => [column, row[at]]))),
    );
  }
}

/** One of three, told apart by the field `outcome`. */
export type Outcome = Committed | AbortedError | UnknownError;

/** The result of a block. `ran` is false if an earlier run under the same gid did the work. */
export type Finished<T> = Committed & ({ ran: true; value: T } | { ran: false; value: undefined });

/** The path of a transaction. */
export function pathOf(gid: string): string {
  return `/v1/transactions/${escape(gid)}`;
}

/** An unknown outcome, with the address at which to ask. */
export function unknown(
  transport: Transport,
  gid: string,
  why: string,
  more: { transaction?: wire.Transaction; cause?: unknown } = {},
): UnknownError {
  return new UnknownError(why, { gid, askAt: transport.addresses.base() + pathOf(gid), ...more });
}

function describeQueued({ locks, key, delayed_until_ms }: wire.QueuedRun): string {
  const parts = ["it is queued"];
  if (locks.length > 0) parts.push(`for \`${locks.join("`, `")}\``);
  if (key) parts.push(`under the key \`${key}\``);
  if (delayed_until_ms) parts.push(`with a delay until ${new Date(delayed_until_ms).toJSON()}`);
  return parts.join(" ");
}

function outcomeIn(transport: Transport, transaction: wire.Transaction): Outcome {
  const { gid, outcome, state } = transaction;
  if (outcome === "committed") return new Committed(gid, transaction);
  if (outcome === "aborted") return new AbortedError(transaction);
  const paused = transaction.branches?.find((one) => one.waits_for === "operator");
  if (paused) return new PausedError(transaction, paused, transport.addresses.base() + pathOf(gid));
  const at = transaction.waiting?.[0]?.branch;
  let why = at ? `it waits at \`${at}\`` : `it is not decided yet, but ${state}`;
  if (transaction.queued) why = describeQueued(transaction.queued);
  const failing = transaction.branches?.find((one) => one.state === "working" && one.last_answer);
  if (failing) why += `; the last answer of \`${failing.name}\`: ${failing.last_answer}`;
  return unknown(transport, gid, why, { transaction });
}

/**
 * The outcome after a call that may have changed a transaction.
 *
 * @throws HandfastError only if the call certainly changed nothing.
 */
export function outcomeOf(transport: Transport, gid: string, call: Call): Outcome {
  const { answer, why, mayHaveArrived } = call;
  const isSuccess = answer !== undefined && answer.status < 300;
  const found = isSuccess ? (answer.json as wire.Transaction | null) : answer?.problem?.transaction;
  if (found?.gid === gid) return outcomeIn(transport, found);
  // If other work has the gid, the node has accepted no earlier attempt either.
  const isTaken = answer?.problem?.code === "other_content" && !!answer.problem.differs?.length;
  if (isTaken || (!isSuccess && !mayHaveArrived)) transport.result(call, "POST");
  return unknown(transport, gid, why);
}

/** The problem with which the node has refused the last attempt, if it would refuse another. */
export function refusalOf({ answer }: Call): wire.Problem | undefined {
  const isFinal = answer && answer.status < 500 && ![408, 429].includes(answer.status);
  return isFinal ? answer.problem : undefined;
}

/** Returns the outcome if it is a commit, and throws it otherwise. */
export function orThrow(outcome: Outcome): Committed {
  if (outcome.outcome === "committed") return outcome;
  throw outcome;
}

/** How long {@link poll} goes on. */
interface PollOptions extends Pick<CallOptions, "timeoutMs" | "signal"> {
  /** Whether a gid that the node does not know may still appear. */
  mayBeMissing?: boolean;
  /** Whether a later try of `retry` counts. A block must not take another's commit for its own. */
  followsTries?: boolean;
}

/**
 * Polls until the outcome is known or `isEnough`, or the run is paused, for `timeoutMs` at most.
 * It follows a restarted run to its next try.
 *
 * @throws ProblemError if the node refuses to tell, or does not know the gid.
 */
export async function poll(
  transport: Transport,
  gid: string,
  { timeoutMs = transport.timeoutMs, signal: own, mayBeMissing, followsTries }: PollOptions,
  isEnough = (outcome: Outcome): boolean => outcome.outcome !== "unknown",
): Promise<Outcome> {
  const signal = waitSignal(own);
  const backoff = new Backoff(5, 1000, timeoutMs);
  for (;;) {
    const call = await transport.call("GET", pathOf(gid), { timeoutMs: backoff.left(), signal });
    const refusal = refusalOf(call);
    const isMissing = mayBeMissing && refusal?.code === "no_such_transaction";
    if (refusal && !isMissing) throw new ProblemError(refusal);
    const found = call.answer?.json as wire.Transaction | undefined;
    const nextTry = found?.restarted_as ?? (followsTries ? found?.later_try : undefined);
    if (found?.gid === gid && nextTry) {
      const limits = { timeoutMs: backoff.left(), signal, followsTries };
      return poll(transport, nextTry, limits, isEnough).catch((cause: unknown) => {
        // The next try may not have begun yet, or may have committed and be forgotten.
        if (!(cause instanceof ProblemError)) throw cause;
        return unknown(transport, gid, `it has a later try: ${cause.message}`, { cause });
      });
    }
    const why = isMissing ? "it has not appeared at the node yet" : call.why;
    const seen = found?.gid === gid ? outcomeIn(transport, found) : unknown(transport, gid, why);
    if (isEnough(seen) || seen instanceof PausedError || !(await backoff.wait(signal))) return seen;
  }
}

/** As {@link poll}, for a transaction that has begun: a failure to ask says nothing about it. */
export function pollBegun(...args: Parameters<typeof poll>): Promise<Outcome> {
  const [transport, gid] = args;
  return poll(...args).catch((cause) => unknown(transport, gid, messageOf(cause), { cause }));
}
