/** Edits that keep the calls of a branch, and so their idempotency keys. */

import { type BranchView, destinationOf, type Responses, type Transaction } from "../api";
import { dueVerb, isPolled } from "../api/calls";

/** A rule for responses, another request for the polls, or `without_output: continue`. */
export type AmendmentKind = "rule" | "poll" | "continue";

export interface Amendment {
  name: string;
  resource: string;
  /** The kinds that can help this branch. */
  offered: AmendmentKind[];
  /** Absent while the operator edits the calls instead. */
  kind?: AmendmentKind | undefined;
  /** The call that is due, which gets the rule. */
  verb: string;
  lastStatus?: number | undefined;
  rule: string;
  /** Absent at first: only the operator knows what the service means. */
  meaning?: keyof Responses;
  pollCall: string;
}

/** A draft that proposes the last status as the rule; only for requests to a service. */
export function amendmentOf(tx: Transaction, branch: BranchView): Amendment | undefined {
  const due = branch.calls?.find((call) => call.verb === dueVerb(tx, branch));
  if (!due || due.sql?.length || destinationOf(due) !== undefined) return undefined;
  const { name, resource, last_status: lastStatus } = branch;
  const isCalled = branch.not_called === undefined;
  const hasOutput =
    branch.output !== undefined || branch.output_json !== undefined || isPolled(tx, branch);
  const offers: [AmendmentKind, boolean][] = [
    ["rule", isCalled],
    ["poll", due.verb === "poll"],
    ["continue", due.verb === "undo" && !isCalled && !hasOutput && !branch.without_output],
  ];
  const offered = offers.flatMap(([kind, helps]) => (helps ? [kind] : []));
  if (offered.length === 0) return undefined;
  // A new `do` would not be sent while the step is polled.
  const kind = due.verb === "poll" ? offered[0] : undefined;
  const rule = String(lastStatus ?? "");
  return { name, resource, offered, kind, verb: due.verb, lastStatus, rule, pollCall: "" };
}

/** The branch for the edit, or what the operator must do first. */
export function amendedBranch(amendment: Amendment): object | string {
  const { name, resource, kind, verb, meaning } = amendment;
  if (kind === "continue") return { name, resource, without_output: "continue" };
  if (kind === "poll") {
    const call = amendment.pollCall.trim();
    return call ? { name, resource, poll: { call, responses: {} } } : "Enter the request.";
  }
  const rule = amendment.rule.trim();
  if (!rule) return "Enter a status, a class or a condition.";
  if (!meaning) return "Say what this response means.";
  const responses = { [meaning]: [/^\d{3}$/.test(rule) ? Number(rule) : rule] };
  const isFirstCall = ["do", "try", "deliver"].includes(verb);
  return { name, resource, ...(isFirstCall ? { responses } : { [verb]: { responses } }) };
}

/** What can go wrong if the edit is sent. */
export function risksOf({ kind, rule, meaning }: Amendment): string[] {
  if (kind === "continue")
    return ["The step may have happened. It stays stuck until you resolve it."];
  const isCertain = kind === "rule" && (meaning === "done" || meaning === "refused");
  if (!isCertain || !/^(408|5(\d\d|xx))$/i.test(rule.trim())) return [];
  return [`After ${rule.trim()} it is usually unknown whether the call has had its effect.`];
}
