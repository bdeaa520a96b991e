// Questions about a transaction that the API answers only indirectly.

import { type BranchView, publishesTo, type Transaction } from "../../api";
import {
  decisionOf,
  dueVerb,
  failureOf,
  isOnAbort,
  isReservation,
  outboxOf,
  startedSaga,
  was,
} from "../../api/calls";

export * from "../../api/calls";

export const branchesOf = (tx: Transaction): BranchView[] => tx.branches ?? [];

export const isOver = (tx: Transaction): boolean =>
  tx.state === "committed" || tx.state === "aborted";

export const decidesWithShards = (tx: Transaction): boolean => (tx.decide ?? "log") !== "log";

/** What users call this kind of branch. */
export function kindOf(branch: BranchView): string {
  const saga = startedSaga(branch);
  if (saga) return `starts ${saga}${isOnAbort(branch) ? " on abort" : ""}`;
  const outbox = outboxOf(branch);
  if (outbox) return `outbox row of ${outbox}`;
  if (branch.session) return "session";
  if (branch.wait) return "wait";
  if (branch.kind === "step") return "step";
  if (branch.kind === "deliver") return isOnAbort(branch) ? "delivery on abort" : "delivery";
  return isReservation(branch) ? "reservation" : "prepare";
}

/** The resource of a branch, and the destination if it publishes. */
export const placeOf = (tx: Transaction, branch: BranchView): string =>
  startedSaga(branch) || outboxOf(branch)
    ? ""
    : [branch.resource, publishesTo(branch, dueVerb(tx, branch))].filter(Boolean).join(" → ");

/** Whether the branch's turn has not come. */
export const isToCome = (branch: BranchView): boolean =>
  branch.state === "waiting" && !branch.waiting;

/** Whether an abort has undone all that it can, so that only its deliveries are left. */
export const isUndone = (tx: Transaction): boolean =>
  tx.state === "aborting" &&
  branchesOf(tx).some(isOnAbort) &&
  branchesOf(tx).every((one) => isOnAbort(one) || !(dueVerb(tx, one) ?? one.waiting));

/** Whether a branch that its database has lost is being run again. */
export const isRerun = (tx: Transaction, branch: BranchView): boolean =>
  branch.state === "in-doubt" && tx.state === "mixed" && was(tx, branch, "run again");

/** Whether a branch has happened, as an operator last declared it. */
export function declaredDone(tx: Transaction, branch: BranchView): boolean | undefined {
  for (const entry of [...(tx.timeline ?? [])].reverse()) {
    if (entry.branch === branch.name && typeof entry.committed === "boolean")
      return entry.committed;
  }
  return undefined;
}

/** Whether the branch was found or declared to have ended against the decision. */
export const isAgainst = (tx: Transaction, branch: BranchView): boolean =>
  branch.state === "heuristic" ||
  (branch.state === "resolved" &&
    tx.state === "mixed" &&
    declaredDone(tx, branch) === (decisionOf(tx) === (isOnAbort(branch) ? "commit" : "abort")));

/** Whether the calls of a branch are functions in workers. */
export const isFunction = (branch: BranchView): boolean =>
  branch.calls?.some(({ call }) => call.startsWith("RUN ")) ?? false;

/** A text without the stack that it has if it quotes a function of these branches; and the stack. */
export function splitStack(branches: readonly BranchView[], text: string): [string, string] {
  const end = branches.some(isFunction) ? text.indexOf("\n") : -1;
  return end < 0 ? [text, ""] : [text.slice(0, end), text.slice(end + 1)];
}

/** The attempts of a call by its recorded failures, which outlast a restart of the node. */
function recordedAttempts(tx: Transaction, branch: BranchView, verb: string): number {
  const failure = failureOf(tx, branch, verb);
  // The items of a list share one count.
  if (!failure || branch.items) return 0;
  const hasResult =
    verb === "do"
      ? ["done", "refused"].some((end) => branch.state === end || was(tx, branch, end))
      : ["undone", "finished"].includes(branch.state);
  return failure.failed_attempts + Number(hasResult);
}

/** The attempts of a branch, and of its compensation. `attempts` is of whichever came last. */
export function attemptCounts(tx: Transaction, branch: BranchView): string | undefined {
  const { attempts = 0, name, kind } = branch;
  const isUndoing = dueVerb(tx, branch) === "undo" || was(tx, branch, "undone");
  const lastDo = tx.timeline?.filter((it) => it.branch === name && it.call === "do").pop();
  const recorded = recordedAttempts(tx, branch, kind === "deliver" ? kind : "do");
  const ofDo = Math.max(isUndoing ? 0 : attempts, lastDo?.tries ?? 0, recorded);
  const ofUndo = isUndoing ? Math.max(attempts, recordedAttempts(tx, branch, "undo")) : 0;
  if (ofDo < 2) return ofUndo > 1 ? `${ofUndo} attempts of its compensation` : undefined;
  return `${ofDo} attempts${ofUndo > 1 ? `, and ${ofUndo} of its compensation` : ""}`;
}

/** An answer without the words that a label beside it already says. */
export const bareAnswer = (answer: string): string => answer.replace(/^it answered /, "");

/** A name as `Sentence` sets it off. */
export const named = (name: string): string => `\`${name}\``;

const NAMES_MAX = 4;

/** For a `Sentence`: "a, b and c", or "a, b, c and 61 more". */
export function nameList(branches: readonly BranchView[]): string {
  const names = branches.map((branch) => named(branch.name));
  const rest = names.splice(Math.min(names.length, NAMES_MAX) - 1);
  const last = rest.length > 1 ? `${String(rest.length)} more` : rest.join("");
  return names.length > 0 ? `${names.join(", ")} and ${last}` : last;
}

/** For a `Sentence`: "compensation `refund` of `charge`", or "compensations of `a` and `b`". */
export function compensationOf(tx: Transaction, branches: readonly BranchView[]): string {
  const [first, second] = branches;
  if (!first || second) return `compensations of ${nameList(branches)}`;
  const name = failureOf(tx, first, dueVerb(tx, first))?.function;
  return `compensation ${name ? `${named(name)} ` : ""}of ${named(first.name)}`;
}

/** Whether a step has used up its retries, and is not called until an operator retries it. */
export const isPaused = (branch: BranchView): boolean => branch.waits_for === "operator";

/** Whether its call waits for a suspension. The node says so only in this text. */
export const isSuspended = (branch: BranchView): boolean =>
  branch.waits_for?.startsWith("the end of a suspension") ?? false;

/** Whether its call waits for the limit of its step. The node says so only in this text. */
export const isLimited = (branch: BranchView): boolean =>
  branch.waits_for?.startsWith("its turn under the `limit`") ?? false;

/** Whether it is erased. Its branches come back only if a later finding needs an operator. */
export const hasOnlyOutcome = (tx: Transaction): boolean =>
  !!tx.erased && branchesOf(tx).length === 0;
