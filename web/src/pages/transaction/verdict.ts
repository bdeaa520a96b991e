// What is known about a transaction, for somebody who was just woken up.

import type { Transaction } from "../../api";
import {
  branchesOf,
  decidesWithShards,
  decisionOf,
  dueVerb,
  hasOnlyOutcome,
  isAgainst,
  isOnAbort,
  isRerun,
  isUndone,
  named,
  nameList,
  outboxOf,
  stays,
  was,
} from "./facts";

/** Whether it happens, and how far it has come. */
export type Verdict = readonly [headline: string, detail: string];

/** For an outbox row without effect. Its transaction commits all the same. */
function rowWithoutEffect(tx: Transaction): Verdict | undefined {
  const [branch] = branchesOf(tx);
  if (!branch || !outboxOf(branch)) return undefined;
  const headline = "The row had no effect.";
  if (branch.state === "resolved") return [headline, "An operator dropped it."];
  if (tx.labels?.result === "dropped") return [headline, "Its wait drops unused signals."];
  if (tx.labels?.result === "too_late") return [headline, "The cancellation came too late."];
  return undefined;
}

const UNDECIDED = "Not decided.";

const onlyWaits = (tx: Transaction): boolean =>
  !!tx.waiting?.length && !branchesOf(tx).some((branch) => dueVerb(tx, branch));

function held(tx: Transaction): Verdict {
  const branches = branchesOf(tx);
  if (tx.asking) return [UNDECIDED, "Its caller did not commit or abort it in time."];
  if (branches.length === 0) return [UNDECIDED, "It is open, and has no branches yet."];
  if (branches.some((branch) => branch.session)) {
    return [UNDECIDED, "Its application prepares its sessions, and then asks to commit."];
  }
  if (tx.joinable) return [UNDECIDED, "Other services can join it. Only its owner can commit it."];
  if (branches.some((branch) => branch.state === "waiting" && !isOnAbort(branch))) {
    return [UNDECIDED, "It waits for a commit or an abort. A commit runs more branches."];
  }
  return [UNDECIDED, "Every branch is done or voted yes, but it can still be aborted."];
}

function mixed(tx: Transaction): Verdict {
  const branches = branchesOf(tx);
  const against = branches.filter((branch) => isAgainst(tx, branch));
  let headline = "Part of it happened.";
  if (against.length > 0 && branches.every((one) => against.includes(one) !== isOnAbort(one))) {
    headline = tx.reason
      ? "All of it happened, though abort was decided."
      : "Nothing of it happened, though commit was decided.";
  }
  const found = branches.find((branch) => branch.state === "heuristic");
  if (found && was(tx, found, "found missing")) {
    return [
      headline,
      `${named(found.resource)} has lost ${named(found.name)}, which was committed there.`,
    ];
  }
  const decision = `against the decision to ${decisionOf(tx) ?? "commit"}`;
  if (found) return [headline, `Somebody else finished ${named(found.name)} ${decision}.`];
  if (branches.some((branch) => isRerun(tx, branch))) {
    return ["Part of it is missing.", "The branches that a database has lost are run again."];
  }
  return [
    headline,
    `An operator declared that ${nameList(against) || "a branch"} ended ${decision}.`,
  ];
}

function aborted(tx: Transaction): Verdict {
  const left = branchesOf(tx).filter((branch) => stays(tx, branch));
  const noUndo = `Nothing undoes ${nameList(left)}.`;
  if (tx.restarted_as) {
    const detail = "The next try has the outcome.";
    return ["It was aborted, and restarted.", left.length > 0 ? `${detail} ${noUndo}` : detail];
  }
  if (tx.state === "aborting") {
    const detail = isUndone(tx)
      ? "Abort is decided. Only the deliveries that follow it are left."
      : "Abort is decided, but not yet undone everywhere.";
    return ["It will not happen.", left.length > 0 ? `${detail} ${noUndo}` : detail];
  }
  if (left.length === 0) return ["It did not happen.", "It is aborted, and nothing of it is left."];
  const isSure = left.some((branch) => branch.state === "done");
  return [`It is aborted, but some of it ${isSure ? "stays" : "may stay"}.`, noUndo];
}

/** Without the branches, it is not known what has happened or is left at the participants. */
function erased(tx: Transaction): Verdict {
  const detail = "Its input, outputs, labels and history are erased.";
  if (tx.state === "mixed") return ["A branch ended against the decision.", detail];
  if (tx.outcome === "committed") return ["It is committed.", detail];
  const isLastTry = tx.saga && !tx.restarted_as;
  return ["It is aborted.", isLastTry ? `${detail} It cannot be restarted.` : detail];
}

export function verdictOf(tx: Transaction): Verdict {
  if (hasOnlyOutcome(tx)) return erased(tx);
  if (tx.queued?.on_hold) {
    return [
      "It may have begun in the lost part of the log.",
      "Look at its participants, then use `handfast tx retry`. An abort would compensate nothing.",
    ];
  }
  if (tx.queued)
    return ["It has not begun.", "It is queued, has called nothing and holds no lock."];
  switch (tx.state) {
    case "preparing":
      return [UNDECIDED, "It waits for votes, and can still be aborted."];
    case "running":
      if (tx.asking) return held(tx);
      return [UNDECIDED, onlyWaits(tx) ? "It waits, as planned." : "Its steps are being done."];
    case "held":
      return held(tx);
    case "deciding":
      return [
        "The outcome is not known yet.",
        decidesWithShards(tx)
          ? "Its shards may have decided it. The node waits for their answers."
          : "Its only branch decides by committing. The node waits for the answer.",
      ];
    case "committing":
      return [
        "It will happen.",
        onlyWaits(tx)
          ? "Commit is decided. Only delayed deliveries are left."
          : "Commit is decided, but not yet applied everywhere.",
      ];
    case "committed":
      return rowWithoutEffect(tx) ?? ["It happened.", "It is committed, and applied everywhere."];
    case "aborting":
    case "aborted":
      return aborted(tx);
    case "mixed":
      return mixed(tx);
  }
}
