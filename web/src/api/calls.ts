/** Which call a branch makes next. The API says so only indirectly. */
import type { BranchView, StepFailure, Transaction } from "./types";

/** The decision, if the node knows it. */
export function decisionOf(tx: Transaction): "commit" | "abort" | undefined {
  if (tx.state === "committing" || tx.state === "committed") return "commit";
  if (tx.state === "aborting" || tx.state === "aborted") return "abort";
  if (tx.state === "mixed") return tx.reason ? "abort" : "commit";
  return undefined;
}

export const hasCall = (branch: BranchView, verb: string): boolean =>
  branch.calls?.some((call) => call.verb === verb) ?? false;

export const isReservation = (branch: BranchView): boolean => hasCall(branch, "try");

/** Whether this is a delivery that is made after an abort, and never after a commit. */
export const isOnAbort = ({ when }: Pick<BranchView, "when">): boolean => when === "aborted";

/** The names of the signals, the first of which ends a wait. */
export const signalsOf = ({ signal, signals }: Pick<BranchView, "signal" | "signals">): string[] =>
  signals ?? (signal === undefined ? [] : [signal]);

/** The item whose values the calls of a branch show. The node picks it in the same way. */
export function shownIndex({ items }: BranchView): number | undefined {
  if (!items?.count) return undefined;
  const { failures = [] } = items;
  return (failures.find((one) => !one.refused) ?? failures[0])?.index ?? 0;
}

/** The id of the message that the node makes for a delivery, as its stored call has it. */
export const messageIdOf = (gid: string, branch: BranchView): string =>
  `${gid}/${branch.name}${branch.for_each === undefined ? "" : "/{{index}}"}`;

/** Whether the history has this entry for the branch. */
export const was = (tx: Transaction, branch: BranchView, what: string): boolean =>
  tx.timeline?.some((entry) => entry.what === what && entry.branch === branch.name) ?? false;

/** Whether the service has taken the job of this step. Its `do` is never sent again then. */
export const isPolled = (tx: Transaction, branch: BranchView): boolean =>
  tx.timeline?.some((entry) => entry.branch === branch.name && entry.begins_polling) ?? false;

/** Whether an abort leaves this step, which is or may be done, because it has no undo. */
export const stays = (tx: Transaction, branch: BranchView): boolean =>
  decisionOf(tx) === "abort" &&
  branch.kind === "step" &&
  !branch.wait &&
  (branch.state === "done" || (branch.state === "in-doubt" && !hasCall(branch, "undo")));

/** The verb of the call that the branch makes now or next, if it has one to make. */
export function dueVerb(tx: Transaction, branch: BranchView): string | undefined {
  if (!["working", "in-doubt", "stuck"].includes(branch.state) || stays(tx, branch)) {
    return undefined;
  }
  if (branch.wait) return undefined;
  const decision = decisionOf(tx);
  if (branch.kind === "deliver") return "deliver";
  if (branch.kind === "step" && decision) return "undo";
  if (branch.kind === "step") return isPolled(tx, branch) ? "poll" : "do";
  if (!isReservation(branch)) return decision ?? "prepare";
  if (!decision) return "try";
  return decision === "commit" ? "confirm" : "cancel";
}

export const isCompensation = (verb?: string): boolean => verb === "undo" || verb === "cancel";

/** The last failure of this call of a branch, also if the call has succeeded since. */
export const failureOf = (
  tx: Transaction,
  branch: BranchView,
  verb?: string,
): StepFailure | undefined =>
  tx.step_failures?.find((one) => one.branch === branch.name && one.verb === verb);

/** `charge`, `compensation of charge`, or `refund (compensation of charge)`. */
export function callName(call: Pick<StepFailure, "branch" | "verb" | "function">): string {
  if (!isCompensation(call.verb)) return call.branch;
  const compensation = `compensation of ${call.branch}`;
  return call.function ? `${call.function} (${compensation})` : compensation;
}

/** The saga that a call starts. The method decides, since a service may be named `sagas` too. */
export const sagaOfCall = (call = ""): string | undefined => /^START \/(.+)$/.exec(call)?.[1];

/** The saga that a branch starts. */
export const startedSaga = (branch: BranchView): string | undefined =>
  sagaOfCall(branch.calls?.[0]?.call);

/** The resource whose outbox table had the row that this delivery carries out, if it is one. */
export const outboxOf = (branch: BranchView): string | undefined =>
  /^OUTBOX \/(.+)$/.exec(branch.calls?.[0]?.call ?? "")?.[1];
