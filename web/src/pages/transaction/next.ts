// What happens next without a command, and when.

import type { BranchView, Transaction } from "../../api";
import {
  branchesOf,
  compensationOf,
  decidesWithShards,
  decisionOf,
  dueVerb,
  isOnAbort,
  isPaused,
  isOver,
  isRerun,
  isToCome,
  isUndone,
  named,
  nameList,
  was,
} from "./facts";
import { awaited, ofWaits } from "./waits";

/** A sentence without its full stop. The time until `at` completes it. */
export interface Next {
  readonly text: string;
  readonly at?: number | undefined;
}

const ACTS: Readonly<Record<string, string>> = {
  do: "do",
  undo: "compensate",
  deliver: "deliver",
  try: "reserve",
  confirm: "confirm",
  cancel: "cancel",
  prepare: "prepare",
  commit: "commit",
  abort: "roll back",
};

const APPLICATION = "its application";

/** The later step whose undo comes before the undo of this one. */
function undoneFirst(tx: Transaction, branch: BranchView): BranchView | undefined {
  const later = branchesOf(tx).filter((other) => other.after?.includes(branch.name));
  const open = later.filter(
    (other) => dueVerb(tx, other) === "undo" && other.without_output !== "continue",
  );
  return open.sort((a, b) => (b.after?.length ?? 0) - (a.after?.length ?? 0))[0];
}

/** What keeps a branch from making its next call, if it is not the clock. */
export function waitsFor(tx: Transaction, branch: BranchView): string | undefined {
  if (branch.waiting) return awaited(branch.waiting);
  const first = dueVerb(tx, branch) === "undo" ? undoneFirst(tx, branch) : undefined;
  if (first) return `the ${compensationOf(tx, [first])}`;
  if (isPaused(branch)) return "an operator's retry";
  if (branch.waits_for) return branch.waits_for;
  if (branch.session && branch.state === "working" && tx.state === "held") return APPLICATION;
  if (branch.state !== "waiting") return undefined;
  if (branch.kind === "deliver" && !decisionOf(tx)) {
    return `a decision to ${isOnAbort(branch) ? "abort" : "commit"}`;
  }
  if (isOnAbort(branch) && !isUndone(tx)) return "the compensations";
  const open = branchesOf(tx).filter(
    (other) =>
      branch.after?.includes(other.name) &&
      (other.state === "waiting" || dueVerb(tx, other) !== undefined),
  );
  if (open.length > 0) return nameList(open);
  return tx.state === "held" ? "a commit" : undefined;
}

/** The sentence for a branch, with a gap for the names of all branches that share it. */
function byItself(tx: Transaction, branch: BranchView): ((names: string) => string) | undefined {
  const verb = dueVerb(tx, branch);
  if (!verb || tx.state === "deciding") return undefined;
  const act = isRerun(tx, branch) ? "rerun" : (ACTS[verb] ?? verb);
  const first = waitsFor(tx, branch);
  if (branch.not_called) return (names) => `Handfast cannot ${act} ${names} without an operator`;
  if (first === APPLICATION) return (names) => `The application prepares ${names}`;
  if (first) return (names) => `To ${act} ${names}, Handfast waits for ${first}`;
  if (branch.next_attempt_at_ms) return (names) => `Handfast tries again to ${act} ${names}`;
  return (names) => `Handfast is trying to ${act} ${names}`;
}

function ofBranches(tx: Transaction): Next[] {
  const alike = new Map<string, { say: (names: string) => string; all: BranchView[] }>();
  for (const branch of branchesOf(tx)) {
    const say = byItself(tx, branch);
    if (say) alike.set(say(""), { say, all: [...(alike.get(say(""))?.all ?? []), branch] });
  }
  const lines = [...alike.values()].map(({ say, all }) => {
    const isTimed = all.every((one) => !waitsFor(tx, one) && !one.not_called);
    const times = isTimed ? all.flatMap((one) => one.next_attempt_at_ms ?? []) : [];
    return { text: say(nameList(all)), at: times.length > 0 ? Math.min(...times) : undefined };
  });
  return lines.sort((a, b) => Number(!a.at) - Number(!b.at));
}

function ofMixed(tx: Transaction): Next[] {
  const found = branchesOf(tx).find((branch) => branch.state === "heuristic");
  if (!found) {
    const isBusy = branchesOf(tx).some((branch) => dueVerb(tx, branch));
    return isBusy ? [] : [{ text: "Nothing. It stays in the lists for as long as it is kept" }];
  }
  const canRerun = was(tx, found, "found missing") && !found.session;
  const cure = canRerun ? `Rerun ${named(found.name)}, or correct` : "Correct";
  return [
    {
      text: `${cure} the data at ${named(found.resource)} by hand and resolve ${named(found.name)}`,
    },
  ];
}

function ofDeciding(tx: Transaction): Next[] {
  if (tx.stuck) return [{ text: "Look how its branches ended, and resolve them" }];
  const times = branchesOf(tx).flatMap((branch) => branch.next_attempt_at_ms ?? []);
  const whom = decidesWithShards(tx) ? "its shards" : "its only branch";
  if (times.length === 0) return [{ text: `Handfast learns the outcome from ${whom}` }];
  return [{ text: `Handfast asks ${whom} again`, at: Math.min(...times) }];
}

function ofWhole(tx: Transaction): Next[] {
  if (tx.state === "mixed") return ofMixed(tx);
  if (tx.state === "deciding") return ofDeciding(tx);
  if (tx.asking) {
    const question = "whether its caller committed";
    const text = `To learn ${question}, Handfast asks ${named(tx.asking.resource)}`;
    return [{ text, at: tx.asking.next_attempt_at_ms ?? undefined }];
  }
  if (decisionOf(tx)) return [];
  if (tx.past_no_return) return [{ text: "It is past its point of no return: nothing aborts it" }];
  const without = tx.state === "held" ? "Without a commit or an abort" : "If it is not decided";
  if (tx.deadline_at_ms) return [{ text: `${without}, it times out`, at: tx.deadline_at_ms }];
  if (tx.waiting?.length) return [];
  return [{ text: `${without}, it ends at its timeout` }];
}

function later(tx: Transaction): Next[] {
  const waiting = branchesOf(tx).filter(isToCome);
  // `after` lists all predecessors, so a later branch has more of them.
  waiting.sort((a, b) => (a.after?.length ?? 0) - (b.after?.length ?? 0));
  const before = nameList(waiting.filter((branch) => branch.kind !== "deliver"));
  const deliveries = (["commit", "abort"] as const).map((decision) => {
    const names = nameList(
      waiting.filter((one) => one.kind === "deliver" && isOnAbort(one) === (decision === "abort")),
    );
    if (!decisionOf(tx)) return names && `To deliver after a decision to ${decision}: ${names}`;
    return decisionOf(tx) === decision ? names && `Still to be delivered: ${names}` : "";
  });
  return [before && `Still to run before the decision: ${before}`, ...deliveries]
    .filter((text) => text !== "")
    .map((text) => ({ text }));
}

const BRANCH_LINES_MAX = 4;

export function nextOf(tx: Transaction): Next[] {
  if (isOver(tx)) return [];
  if (tx.queued && !tx.stuck) {
    const { length } = tx.queued.locks;
    const free = length === 1 ? " and its lock is free" : " and all its locks are free";
    return [
      { text: `It begins when its turn has come${length > 0 ? free : ""}` },
      { text: "Its deadline does not run until then" },
    ];
  }
  const lines = ofBranches(tx);
  if (lines.length > BRANCH_LINES_MAX) {
    lines.splice(BRANCH_LINES_MAX - 1, Infinity, { text: "Other branches wait too; see below" });
  }
  return [...lines, ...ofWaits(tx), ...ofWhole(tx), ...later(tx)];
}
