// Questions about a transaction that the API answers only indirectly.

import { type BranchView, publishesTo, type Transaction } from "../../api";

export const branchesOf = (tx: Transaction): BranchView[] => tx.branches ?? [];

/** The decision, if the node knows it. */
export function decisionOf(tx: Transaction): "commit" | "abort" | undefined {
  if (tx.state === "committing" || tx.state === "committed") return "commit";
  if (tx.state === "aborting" || tx.state === "aborted") return "abort";
  if (tx.state === "mixed") return tx.reason ? "abort" : "commit";
  return undefined;
}

export const isOver = (tx: Transaction): boolean =>
  tx.state === "committed" || tx.state === "aborted";

export const decidesWithShards = (tx: Transaction): boolean => (tx.decide ?? "log") !== "log";

export const hasCall = (branch: BranchView, verb: string): boolean =>
  branch.calls?.some((call) => call.verb === verb) ?? false;

export const isReservation = (branch: BranchView): boolean => hasCall(branch, "try");

/** What users call this kind of branch. */
export function kindOf(branch: BranchView): string {
  if (branch.session) return "session";
  if (branch.wait) return "wait";
  if (branch.kind === "step") return "step";
  if (branch.kind === "deliver") return "delivery";
  return isReservation(branch) ? "reservation" : "prepare";
}

/** The resource of a branch, and the destination if it publishes. */
export const placeOf = (tx: Transaction, branch: BranchView): string =>
  [branch.resource, publishesTo(branch, dueVerb(tx, branch))].filter(Boolean).join(" → ");

/** Whether the branch's turn has not come. */
export const isToCome = (branch: BranchView): boolean =>
  branch.state === "waiting" && !branch.waiting;

/** Whether the history has this entry for the branch. */
export const was = (tx: Transaction, branch: BranchView, what: string): boolean =>
  tx.timeline?.some((entry) => entry.what === what && entry.branch === branch.name) ?? false;

/** Whether a branch that its database has lost is being run again. */
export const isRerun = (tx: Transaction, branch: BranchView): boolean =>
  branch.state === "in-doubt" && tx.state === "mixed" && was(tx, branch, "run again");

/** Whether a branch has happened, as an operator last declared it. */
export function declaredDone(tx: Transaction, branch: BranchView): boolean | undefined {
  for (const entry of [...(tx.timeline ?? [])].reverse()) {
    if (entry.branch !== branch.name) continue;
    if (entry.what === "declared done") return true;
    if (entry.what === "declared undone") return false;
    if (entry.what === "resolved") return entry.detail?.startsWith("as committed");
  }
  return undefined;
}

/** Whether the branch was found or declared to have ended against the decision. */
export const isAgainst = (tx: Transaction, branch: BranchView): boolean =>
  branch.state === "heuristic" ||
  (branch.state === "resolved" &&
    tx.state === "mixed" &&
    declaredDone(tx, branch) === (decisionOf(tx) === "abort"));

/** Whether an abort leaves this step, which is or may be done, because it has no undo. */
export const stays = (tx: Transaction, branch: BranchView): boolean =>
  decisionOf(tx) === "abort" &&
  branch.kind === "step" &&
  !branch.wait &&
  (branch.state === "done" || (branch.state === "in-doubt" && !hasCall(branch, "undo")));

/** Why no call could be made, if it uses a value that no answer has supplied. */
export const whyNotCalled = (branch: BranchView): string | undefined =>
  /^it could not be called: (.*)$/s.exec(branch.last_answer ?? "")?.[1];

/** The verb of the call that the branch makes now or next, if it has one to make. */
export function dueVerb(tx: Transaction, branch: BranchView): string | undefined {
  if (!["working", "in-doubt", "stuck"].includes(branch.state) || stays(tx, branch)) {
    return undefined;
  }
  if (branch.wait) return undefined;
  const decision = decisionOf(tx);
  if (branch.kind === "deliver") return "deliver";
  if (branch.kind === "step") return decision ? "undo" : "do";
  if (!isReservation(branch)) return decision ?? "prepare";
  if (!decision) return "try";
  return decision === "commit" ? "confirm" : "cancel";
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
