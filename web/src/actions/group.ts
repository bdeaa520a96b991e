/**
 * A command to a group. Its dry run names the transactions, and the command then goes to each of
 * them by gid: a bulk request would also reach those that have come to match the filter since.
 */

import { get, path, type Transaction } from "../api";
import { isRefusal, messageOf, NotKnownYet } from "./action";
import { mayBeLost } from "./applies";
import {
  type Command,
  dryRestart,
  dryRun,
  dryRunAll,
  erase,
  type Filter,
  give,
  restart,
} from "./command";
import { type Draft, isSameDraft, readDraft } from "./draft";
import { cautionOf } from "./wording";

/** The most transactions that one dry run looks at. */
export const GROUP_MAX = 10_000;
const PAGE = 500;
/** A browser has six connections to a node, and the page needs some. */
const AT_ONCE = 4;

/** Texts by gid. */
export type Notes = Map<string, string>;

export interface GroupPlan {
  taken: string[];
  warnings: Notes;
  refused: Notes;
  /** The runs that a restart leaves out, by the node's word for the reason. */
  leftOut: Record<string, string[]>;
  /** Where the sagas of a restart use `{{gid}}`, by saga and version. Each saga has a list. */
  gidUses: Record<string, string[]>;
  /** How many have the wanted outcome already. */
  already: number;
  /** Whether more transactions match than were looked at. */
  isPartial: boolean;
  /** What the dry run may have missed, because a node is away. */
  unchecked?: string | undefined;
}

export interface GroupResult {
  taken: string[];
  refused: Notes;
  unknown: Notes;
  /** The cautions that arose only while a run was restarted. */
  cautions: Notes;
  /** Why it ended before all had the command, unless the operator stopped it. */
  halted?: string;
}

/** Works on several items at a time, and begins no further one once `goesOn` says no. */
async function each(gids: string[], goesOn: () => boolean, work: (gid: string) => Promise<void>) {
  const left = gids.values();
  const worker = async () => {
    for (const gid of left) {
      if (!goesOn()) return;
      await work(gid);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, worker));
}

/** The dry run. `tell` hears how many transactions it has looked at. */
export async function planGroup(
  filter: Filter,
  command: Command,
  signal: AbortSignal,
  tell: (looked: number) => void,
): Promise<GroupPlan> {
  const taken = new Set<string>();
  const warnings: Notes = new Map();
  const refused: Notes = new Map();
  const leftOut: GroupPlan["leftOut"] = {};
  const gidUses: GroupPlan["gidUses"] = {};
  let already = 0;
  let looked: number;
  let after: string | undefined;
  let unchecked: string | undefined;
  do {
    signal.throwIfAborted();
    const page = await dryRunAll({ ...filter, limit: PAGE, after }, command);
    for (const gid of page.taken) taken.add(gid);
    for (const [gid, text] of Object.entries(page.warnings ?? {})) warnings.set(gid, text);
    for (const [gid, text] of Object.entries(page.refused ?? {})) refused.set(gid, text);
    for (const gid of page.unknown ?? []) refused.set(gid, "its node did not answer");
    for (const [word, gids] of Object.entries(page.left_out ?? {})) {
      (leftOut[word] ??= []).push(...gids);
    }
    Object.assign(gidUses, page.gid_uses);
    unchecked ??= page.unchecked?.[0];
    already += page.already?.length ?? 0;
    looked = taken.size + refused.size + already + Object.values(leftOut).flat().length;
    tell(looked);
    after = page.next;
  } while (after !== undefined && looked < GROUP_MAX);
  const isPartial = after !== undefined;
  return { taken: [...taken], warnings, refused, leftOut, gidUses, already, isPartial, unchecked };
}

/** Leaves out those whose calls are not the ones that were edited: they would lose their own. */
export async function keepAlike(
  plan: GroupPlan,
  original: Draft,
  signal: AbortSignal,
): Promise<void> {
  await each(
    plan.taken,
    () => !signal.aborted,
    async (gid) => {
      if (isSameDraft(await readDraft(gid, original.name), original)) return;
      plan.refused.set(gid, "its calls differ from those in the form; edit it alone");
      plan.warnings.delete(gid);
    },
  );
  plan.taken = plan.taken.filter((gid) => !plan.refused.has(gid));
}

/** The commands for one transaction, or why it gets none. It changes nothing. */
async function commandsFor(
  gid: string,
  command: Command,
  filter: Filter,
  plan: GroupPlan,
): Promise<Command[] | string> {
  if (command.verb === "resolve") {
    const { warning } = await dryRun(gid, command);
    if (warning && warning !== plan.warnings.get(gid)) return `since the dry run: ${warning}`;
  }
  if (command.verb === "restart") {
    // By its gid, the node also restarts a run that it would now leave out of a group.
    const [caution] = (await dryRestart(gid, command)).cautions ?? [];
    if (caution) return `since the dry run: ${cautionOf(caution)}`;
  }
  if (command.verb !== "rerun" || !filter.resource) return [command];
  const transaction = await get<Transaction>(path`v1/transactions/${gid}`);
  const lost = (transaction.branches ?? []).filter(
    (branch) => branch.resource === filter.resource && mayBeLost(transaction, branch),
  );
  if (lost.length === 0) {
    return "no branch of it can run again there; correct a lost session by hand";
  }
  return lost.map(({ name }) => ({ verb: "rerun", branch: name }));
}

interface Order {
  filter: Filter;
  command: Command;
  reason: string;
  plan: GroupPlan;
}

/** Gives the command to the transactions of the plan, and to no other. It never throws. */
export async function runGroup(
  { filter, command, reason, plan }: Order,
  signal: AbortSignal,
  tell: (result: GroupResult) => void,
): Promise<GroupResult> {
  const result: GroupResult = {
    taken: [],
    refused: new Map(),
    unknown: new Map(),
    cautions: new Map(),
  };
  /** Returns a refusal that came in a successful response. */
  const send = async (gid: string, one: Command): Promise<string | undefined> => {
    if (one.verb === "erase") {
      const { unknown = [], refused = {} } = await erase(gid, reason, false);
      if (unknown.length > 0) throw new NotKnownYet(`${unknown.join(", ")} may not be erased`);
      return Object.values(refused)[0];
    }
    if (one.verb !== "restart") return void (await give(gid, one, reason));
    const [caution] = (await restart(gid, one, reason)).cautions ?? [];
    if (caution) result.cautions.set(gid, cautionOf(caution));
    return undefined;
  };
  const giveTo = async (gid: string) => {
    let [isSent, before] = [false, ""];
    try {
      const commands = await commandsFor(gid, command, filter, plan);
      if (typeof commands === "string") return void result.refused.set(gid, commands);
      isSent = true;
      for (const one of commands) {
        const refusal = await send(gid, one);
        if (refusal) return void result.refused.set(gid, refusal);
        before = "after another of its branches had accepted it: ";
      }
      result.taken.push(gid);
    } catch (error) {
      if (isRefusal(error)) result.refused.set(gid, before + error.message);
      else if (isSent) result.unknown.set(gid, messageOf(error));
      const isOfThisOne = isRefusal(error)
        ? ![401, 403, 503].includes(error.status)
        : error instanceof NotKnownYet;
      if (!isOfThisOne) result.halted ??= messageOf(error);
    }
  };
  const goesOn = () => !signal.aborted && result.halted === undefined;
  await each(plan.taken, goesOn, (gid) => giveTo(gid).then(() => tell(result)));
  return result;
}
