/** Which commands are offered. The dry run has the last word. */

import {
  type BranchView,
  BROKERS,
  type Resource,
  type Transaction,
  type TransactionLine,
  type TransactionPage,
} from "../api";
import { dueVerb } from "../api/calls";
import { type Filter, selecting, type Verb } from "./command";

const UNDECIDED = ["preparing", "running", "held"];
const ENDED = ["committed", "aborted"];
const FINISHED = [...ENDED, "mixed"];
const ABORTED = ["aborting", "aborted"];

/** The commands that go on with the same transaction. A restart begins another. */
export type RepairVerb = Exclude<Verb, "restart" | "erase">;

function isDecided({ state }: Transaction): boolean {
  return !UNDECIDED.includes(state);
}

/** Whether a database may have lost the branch, and the node can have its statements. */
export function mayBeLost(transaction: Transaction, branch: BranchView): boolean {
  const commits = ["committing", "mixed"].includes(transaction.state) && !transaction.reason;
  const isSql = (branch.kind ?? "prepare") === "prepare" && !branch.calls?.length;
  return commits && isSql && !branch.session && ["heuristic", "stuck"].includes(branch.state);
}

/** Whether the branch's calls are requests or messages, and not statements. */
export const sendsCalls = ({ calls = [] }: BranchView): boolean =>
  calls.some((call) => !call.sql?.length);

/** Whether a branch is stuck because of its conditions or its time. */
export const isStuckAtRules = (branch: BranchView): boolean => !!branch.failed_rule;

/** The commands that apply to a branch. */
export function verbsOfBranch(transaction: Transaction, branch: BranchView): RepairVerb[] {
  if (ENDED.includes(transaction.state)) return [];
  const { state, kind, last_answer } = branch;
  const isFailing = state === "stuck" || (["in-doubt", "working"].includes(state) && !!last_answer);
  const isOpen = isFailing || (state === "in-doubt" && isDecided(transaction));
  const canChange = isDecided(transaction) || kind === "step";
  const isCallable = !branch.not_called;
  const applies: [RepairVerb, boolean][] = [
    ["retry", isOpen && isCallable && transaction.state !== "preparing"],
    ["edit", isOpen && canChange && (sendsCalls(branch) || isStuckAtRules(branch))],
    ["rerun", mayBeLost(transaction, branch)],
    ["resolve", (isOpen && canChange) || state === "heuristic"],
  ];
  return applies.flatMap(([verb, does]) => (does ? [verb] : []));
}

/** The commands that apply to a transaction, or to one of its branches. */
export function verbsOf(transaction: Transaction): RepairVerb[] {
  const { state, asking, branches = [] } = transaction;
  const verbs = new Set(branches.flatMap((branch) => verbsOfBranch(transaction, branch)));
  if (asking) verbs.add("retry");
  // A commit by anybody else would come before the application has prepared its session.
  const isLeftToOwner = transaction.joinable || branches.some((branch) => branch.session);
  if ((state === "held" || asking) && !isLeftToOwner) verbs.add("commit");
  if (!isDecided(transaction) && !transaction.past_no_return) verbs.add("abort");
  const order: RepairVerb[] = ["retry", "edit", "rerun", "resolve", "commit", "abort"];
  return order.filter((verb) => verbs.has(verb));
}

/** Whether this is an aborted run that has no compensation left to do, and no next try. */
export function canRestart(transaction: Transaction): boolean {
  const { saga, state, restarted_as, branches = [] } = transaction;
  const isUndone = branches.every((one) => one.kind === "deliver" || !dueVerb(transaction, one));
  return !!saga && ABORTED.includes(state) && isUndone && !restarted_as && !transaction.erased;
}

/** Whether it may be finished, and still has its data. */
export const canErase = ({ state, erased }: Transaction): boolean =>
  FINISHED.includes(state) && !erased;

const VERBS_OF_STATE: Record<string, Verb[]> = {
  stuck: ["retry", "edit", "rerun", "resolve", "abort"],
  retrying: ["retry"],
  mixed: ["rerun", "resolve"],
  held: ["commit", "abort"],
  preparing: ["abort"],
  queued: ["abort"],
  running: ["retry", "abort"],
  open: ["retry", "abort"],
  "in-doubt": ["retry"],
  deciding: ["retry"],
  committing: ["retry"],
  aborting: ["retry"],
  aborted: ["restart"],
};

/** The states of transactions that can accept a command, where not all can. */
const STATES_OF_VERB: Partial<Record<Verb, string[]>> = {
  abort: UNDECIDED,
  restart: ABORTED,
  erase: FINISHED,
  rerun: ["committing", "mixed"],
};

/** The kinds of resources whose branches can accept a command, where not all can. */
const KINDS_OF_VERB: Partial<Record<Verb, string[]>> = {
  edit: ["service", "events", ...BROKERS],
  rerun: ["postgres", "mysql"],
};

/** The commands that can apply to transactions of a filter, whichever they are. */
export function verbsOfFilter(filter: Filter): Verb[] {
  if (Object.keys(selecting(filter)).length === 0) return [];
  if (filter.waiting) return ["abort"];
  const { state, label = [] } = filter;
  const verbs: Verb[] = state ? (VERBS_OF_STATE[state] ?? []) : ["retry", "abort", "restart"];
  // A label finds one customer's runs. Any other filter could erase everybody's by a slip.
  const offersErase = label.length > 0 && (!state || FINISHED.includes(state));
  return offersErase ? [...verbs, "erase"] : verbs;
}

/** Whether the command is worth a button. If the group has more pages, it may apply to those. */
export function mayApply(
  verb: Verb,
  filter: Filter,
  page: TransactionPage,
  resources: Resource[],
): boolean {
  const kinds = KINDS_OF_VERB[verb];
  const fits = (name: string) =>
    !kinds || resources.some((one) => one.name === name && kinds.includes(one.kind));
  if (filter.resource && !fits(filter.resource)) return false;
  const accepts = (line: TransactionLine) =>
    (STATES_OF_VERB[verb]?.includes(line.state) ?? !ENDED.includes(line.state)) &&
    (verb !== "restart" || !!line.saga) &&
    (!kinds || line.resources.some(fits));
  return page.next !== undefined || page.transactions.some(accepts);
}
