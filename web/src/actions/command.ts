/** The operator's commands to transactions, as requests and for the command line. */

import {
  type BulkDone,
  type BulkRestarted,
  type DryRun,
  type ListFilter,
  path,
  post,
  type Restarted,
  stringifyJson,
  type Transaction,
} from "../api";
import { NotKnownYet } from "./action";
import { type Flags, type Word, words } from "./shell";

export type Ending = "committed" | "aborted";

/** With `again`, a group includes the runs that are restarts themselves. */
export interface RestartCommand {
  verb: "restart";
  version?: number | undefined;
  again?: boolean;
}

export type Command =
  | RestartCommand
  | { verb: "commit" | "abort" | "erase" }
  | { verb: "retry"; branch?: string | undefined; freshKey?: boolean }
  | { verb: "rerun"; branch?: string | undefined }
  | { verb: "resolve"; branch: string; outcome: Ending; anyway?: boolean; output?: unknown }
  | { verb: "edit"; branch: string; edited: object };

export type Verb = Command["verb"];

const FILTER_FIELDS = [
  "state",
  "resource",
  "saga",
  "prefix",
  "error",
  "waiting",
  "label",
  "since_ms",
  "until_ms",
] as const;

/** Selects a group of transactions. */
export type Filter = Pick<ListFilter, (typeof FILTER_FIELDS)[number]>;

/** Stands for the reason in a dry run, which comes before the operator has given one. */
export const YOUR_REASON = "(your reason)";

/** The parts of a filter that select something. */
export function selecting(filter: Filter): Filter {
  const parts = FILTER_FIELDS.map((name) => [name, filter[name]] as const);
  return Object.fromEntries(parts.filter(([, value]) => value === 0 || value));
}

/** A filter as flags. `--until` of `tx edit` is the time of a wait, so it has another name there. */
function flagsOf(filter: Filter, verb: Verb): Flags {
  const { since_ms, until_ms, ...others } = selecting(filter);
  const time = (ms?: number) => ms !== undefined && new Date(ms).toISOString().replace(".000", "");
  const until = verb === "edit" ? "changed-until" : "until";
  return { ...others, since: time(since_ms), [until]: time(until_ms) };
}

function branchOf(command: Command): string | undefined {
  return "branch" in command ? command.branch : undefined;
}

function bodyOf(command: Command, reason: string): object {
  return {
    branch: command.verb === "edit" ? command.edited : branchOf(command),
    outcome: command.verb === "resolve" ? command.outcome : undefined,
    output: command.verb === "resolve" ? command.output : undefined,
    version: command.verb === "restart" ? command.version : undefined,
    reason,
  };
}

function send<T>(gid: string, command: Command, reason: string, isDry: boolean): Promise<T> {
  return post<T>(path`v1/transactions/${gid}:${command.verb}`, bodyOf(command, reason), {
    dry_run: isDry,
    fresh_key: command.verb === "retry" && command.freshKey,
    anyway: command.verb === "resolve" && command.anyway,
  });
}

export function dryRun(gid: string, command: Command): Promise<DryRun> {
  return send(gid, command, YOUR_REASON, true);
}

export function dryRestart(gid: string, command: RestartCommand): Promise<Restarted> {
  return send(gid, command, YOUR_REASON, true);
}

export function restart(gid: string, command: RestartCommand, reason: string): Promise<Restarted> {
  return send(gid, command, reason, false);
}

/** Erases a transaction, with its other tries, unused signals and outbox rows. */
export function erase(gid: string, reason: string, isDry: boolean): Promise<BulkDone> {
  return post("v1/transactions:erase", { gid, reason }, { dry_run: isDry });
}

/** The dry run for one page of a group. Only a restart has more fields than `BulkDone`. */
export function dryRunAll(filter: ListFilter, command: Command): Promise<BulkRestarted> {
  const again = command.verb === "restart" ? command.again : undefined;
  const body = { filter, again, ...bodyOf(command, YOUR_REASON) };
  return post(`v1/transactions:${command.verb}`, body, { dry_run: true });
}

/** Gives the command. It is no success if a commit or an abort leaves the outcome open. */
export async function give(gid: string, command: Command, reason: string): Promise<Transaction> {
  const answer = await send<Transaction>(gid, command, reason, false);
  if (["commit", "abort"].includes(command.verb) && answer.outcome === "unknown") {
    throw new NotKnownYet(`The node has the ${command.verb}, but knows no outcome yet.`);
  }
  return answer;
}

/** The same for the command line: to the transaction of this gid, or to those of a filter. */
export function wordsOf(to: string | Filter, command: Command, reason: string): Word[] {
  const isOne = typeof to === "string";
  const branch = command.verb === "edit" ? undefined : branchOf(command);
  return words(`tx ${command.verb}`, isOne ? [to, branch] : [], {
    ...(!isOne && { ...flagsOf(to, command.verb), branch }),
    ...(command.verb === "restart" && {
      version: command.version?.toString(),
      again: command.again,
    }),
    ...(command.verb === "retry" && { "fresh-key": command.freshKey }),
    ...(command.verb === "resolve" && {
      outcome: command.outcome,
      output: command.output !== undefined && stringifyJson(command.output),
      anyway: command.anyway,
    }),
    ...(command.verb === "edit" && { "branch-file": { file: stringifyJson(command.edited) } }),
    reason,
  });
}
