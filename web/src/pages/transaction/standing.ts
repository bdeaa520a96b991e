// Where a branch stands. The API's state alone does not say: `finished` follows both decisions.

import type { BranchView, Transaction } from "../../api";
import type { Mark } from "./Mark";
import {
  decisionOf,
  declaredDone,
  isAgainst,
  isFunction,
  isLimited,
  isOnAbort,
  isPaused,
  isPolled,
  isRerun,
  isReservation,
  isSuspended,
  stays,
  was,
} from "./facts";

/** A few words, and the mark that tells a vote from a decision, and both from the result. */
export type Standing = readonly [label: string, mark: Mark];

function working(tx: Transaction, branch: BranchView): Standing {
  if (branch.session) return ["Not checked yet", "working"];
  if (isSuspended(branch)) return ["Suspended", "waiting"];
  if (isLimited(branch)) return ["Waits its turn", "working"];
  if (branch.waits_for)
    return [isFunction(branch) ? "Waits for a worker" : "Waits its turn", "working"];
  if (isPolled(tx, branch)) return ["Being polled", "working"];
  if (branch.last_answer) return ["Retrying", "working"];
  return [branch.kind === "step" ? "Being done" : "No vote yet", "working"];
}

function inDoubt(tx: Transaction, branch: BranchView): Standing {
  const decision = decisionOf(tx);
  if (!decision) return [branch.kind === "step" ? "May be done" : "Not known", "unknown"];
  if (stays(tx, branch)) return ["May stay done", "unknown"];
  if (isRerun(tx, branch)) return ["Runs again", "decided"];
  if (branch.kind === "deliver") return ["To be delivered", "decided"];
  if (branch.kind === "step")
    return [branch.last_answer ? "Compensating" : "To be undone", "decided"];
  if (isReservation(branch)) {
    return [decision === "commit" ? "To be confirmed" : "To be cancelled", "decided"];
  }
  return [decision === "commit" ? "To be committed" : "To be rolled back", "decided"];
}

function finished(tx: Transaction, branch: BranchView): Standing {
  if (branch.kind === "deliver") return ["Delivered", "applied"];
  const reserves = isReservation(branch);
  if (decisionOf(tx) === "abort") return [reserves ? "Cancelled" : "Rolled back", "undone"];
  return [reserves ? "Confirmed" : "Committed", "applied"];
}

function resolved(tx: Transaction, branch: BranchView): Standing {
  const done = declaredDone(tx, branch);
  if (done === undefined) return ["Resolved", "idle"];
  const label = done ? "Declared done" : "Declared undone";
  if (isAgainst(tx, branch)) return [label, "danger"];
  return [label, done ? "applied" : "undone"];
}

export function standingOf(tx: Transaction, branch: BranchView): Standing {
  switch (branch.state) {
    case "waiting":
      if (!branch.waiting) return ["Not started", "idle"];
      return [
        branch.kind === "deliver" && branch.waiting.for === "time" ? "Delayed" : "Waiting",
        "waiting",
      ];
    case "working":
      return working(tx, branch);
    case "prepared":
      return ["Voted yes", "voted"];
    case "done":
      if (branch.wait) return ["Over", "applied"];
      if (branch.no_return) return ["Done for good", "applied"];
      if (stays(tx, branch)) return ["Done, no undo", "warning"];
      return decisionOf(tx) ? ["Done", "applied"] : ["Done, not final", "voted"];
    case "undone":
      return ["Undone", "undone"];
    case "skipped":
      if (isOnAbort(branch) && !branch.skipped) return ["Not needed", "idle"];
      return [branch.skipped === "cancelled" ? "Cancelled" : "Skipped", "idle"];
    case "not-done":
      return ["Not done", "undone"];
    case "read-only":
      return ["Only read", "idle"];
    case "refused":
      if (branch.wait) return ["Not met", "refused"];
      if (branch.refusal) return ["Refused, went on", "refused"];
      return [branch.kind === "step" ? "Refused" : "Voted no", "refused"];
    case "in-doubt":
      return inDoubt(tx, branch);
    case "stuck":
      return [isPaused(branch) ? "Paused" : "Stuck", "danger"];
    case "finished":
      return finished(tx, branch);
    case "heuristic":
      return [was(tx, branch, "found missing") ? "Lost" : "Against the decision", "danger"];
    case "resolved":
      return resolved(tx, branch);
  }
}
