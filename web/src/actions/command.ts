/** The operator's commands to transactions, as requests and for the command line. */

import {
  type BulkDone,
  type DryRun,
  type ListFilter,
  path,
  post,
  stringifyJson,
  type Transaction,
} from "../api";
import { NotKnownYet } from "./action";
import { type Word, words } from "./shell";

export type Ending = "committed" | "aborted";

export type Command =
  | { verb: "commit" | "abort" }
  | { verb: "retry"; branch?: string | undefined; freshKey?: boolean }
  | { verb: "rerun"; branch?: string | undefined }
  | { verb: "resolve"; branch: string; outcome: Ending; anyway?: boolean }
  | { verb: "edit"; branch: string; edited: object };

export type Verb = Command["verb"];

/** Selects a group of transactions. */
export type Filter = Pick<
  ListFilter,
  "state" | "resource" | "saga" | "prefix" | "error" | "waiting"
>;

/** Stands for the reason in a dry run, which comes before the operator has given one. */
export const YOUR_REASON = "(your reason)";

/** The parts of a filter that select something. */
export function selecting({ state, resource, saga, prefix, error, waiting }: Filter): Filter {
  const parts = Object.entries({ state, resource, saga, prefix, error, waiting });
  return Object.fromEntries(parts.filter(([, value]) => value));
}

function branchOf(command: Command): string | undefined {
  return "branch" in command ? command.branch : undefined;
}

function bodyOf(command: Command, reason: string): object {
  return {
    branch: command.verb === "edit" ? command.edited : branchOf(command),
    outcome: command.verb === "resolve" ? command.outcome : undefined,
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

/** The dry run for one page of a group. */
export function dryRunAll(filter: ListFilter, command: Command): Promise<BulkDone> {
  const body = { filter, ...bodyOf(command, YOUR_REASON) };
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
    ...(!isOne && { ...selecting(to), branch }),
    ...(command.verb === "retry" && { "fresh-key": command.freshKey }),
    ...(command.verb === "resolve" && { outcome: command.outcome, anyway: command.anyway }),
    ...(command.verb === "edit" && { "branch-file": { file: stringifyJson(command.edited) } }),
    reason,
  });
}
