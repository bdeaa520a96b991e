// Turns the entries of a timeline into calls with a start, a duration and a result.

import type { BranchView, TimelineEntry, Transaction } from "../../api";
import type { Mark } from "./Mark";
import { standingOf } from "./standing";

/** One call, or one event of a branch that is no call. */
export interface Attempt {
  readonly at: number;
  /** Absent while the call is running. */
  readonly took?: number | undefined;
  readonly verb?: string | undefined;
  readonly result: string;
  readonly mark: Mark;
  readonly answer?: string | undefined;
  /** How many attempts the record counts, this one included. */
  readonly tries?: number | undefined;
  /** It ended at `at` or earlier: it was only recorded with a later event. */
  readonly isEarlier?: boolean;
}

const WORDS: readonly (readonly [Mark, readonly string[]])[] = [
  ["voted", ["voted yes", "precommitted"]],
  ["waiting", ["waits", "accepted for later", "rescheduled", "deadline moved", "resumed"]],
  ["warning", ["late_result"]],
  ["decided", ["decided to commit", "decided to abort"]],
  ["applied", ["done", "committed", "confirmed", "delivered", "found committed", "declared done"]],
  ["undone", ["undone", "cancelled", "rolled back", "declared undone"]],
  ["refused", ["voted no", "not done", "not called", "not reached"]],
  ["applied", ["items done", "items confirmed", "items delivered"]],
  ["undone", ["items undone", "items cancelled"]],
  ["refused", ["refused", "item refused", "items not done"]],
  ["unknown", ["vote not known", "not known to be done"]],
  ["danger", ["stuck", "paused", "asking back is stuck", "found missing"]],
  ["danger", ["found finished against the decision"]],
];

/** The node cuts the answer of an attempt to this size, at the end of a character. */
const ANSWER_BYTES = 200;

/** Whether two answers agree, as far as a cut one shows. */
export function isSameAnswer(one?: string, other?: string): boolean {
  if (!one || !other) return false;
  const begins = (a: string, b: string) => b.endsWith("…") && a.startsWith(b.slice(0, -1));
  return one === other || begins(one, other) || begins(other, one);
}

/** The timeline, with polls named so. The node counts them as calls of the `do`. */
export function timelineOf({ timeline = [] }: Transaction): TimelineEntry[] {
  const polled = new Set<TimelineEntry["branch"]>();
  return timeline.map((entry) => {
    if (entry.begins_polling) polled.add(entry.branch);
    if (!polled.has(entry.branch)) return entry;
    if (entry.attempt?.call === "do")
      return { ...entry, attempt: { ...entry.attempt, call: "poll" } };
    return entry.call === "do" ? { ...entry, call: "poll" } : entry;
  });
}

/** The mark of a record. */
export const markOf = (what: string): Mark =>
  WORDS.find(([, words]) => words.includes(what))?.[0] ?? "idle";

/** The name of a record, in words. */
export const labelOf = (what: string): string => (what === "late_result" ? "late result" : what);

/** An attempt that only the node's memory has. */
export function askedIn(entry: TimelineEntry): Attempt | undefined {
  if (!entry.attempt) return undefined;
  const { call: verb, took_ms: took } = entry.attempt;
  const kept = entry.attempt.answer ?? "";
  const answer = kept + (new TextEncoder().encode(kept).length > ANSWER_BYTES - 4 ? "…" : "");
  const at = entry.at_ms;
  if (typeof took !== "number") return { at, verb, result: "no answer yet", mark: "working" };
  if (entry.attempt.in_progress) return { at, verb, took, result: "in progress", mark: "working" };
  // An error or a timeout does not say that the call had no effect.
  if (answer) return { at, verb, took, result: "no success", mark: "unknown", answer };
  return { at, verb, took, result: "answered", mark: "idle" };
}

/** The last calls before the decision have no record of their own, and so no time. */
function recorded(entry: TimelineEntry, decision?: TimelineEntry): Attempt {
  const isEarlier = entry.call !== undefined && entry.position === decision?.position;
  return {
    at: entry.at_ms - (isEarlier ? 0 : (entry.took_ms ?? 0)),
    isEarlier,
    took: entry.took_ms,
    verb: entry.call ?? undefined,
    result: labelOf(entry.what),
    mark: markOf(entry.what),
    answer: entry.detail,
    tries: entry.tries ?? undefined,
  };
}

/**
 * The entries of a branch. While a transaction is open, the last attempt of a call is
 * both in memory and in a record; it counts once.
 */
function loggedAttempts(timeline: readonly TimelineEntry[], branch: string): Attempt[] {
  const all: Attempt[] = [];
  const entries = timeline.filter((entry) => entry.branch === branch);
  for (const entry of entries) {
    const asked = askedIn(entry);
    if (asked) all.push(asked);
  }
  const asked = [...all];
  const decision = timeline.find((entry) => markOf(entry.what) === "decided");
  for (const entry of entries.filter((one) => !askedIn(one))) {
    const record = recorded(entry, decision);
    const same = asked.filter((one) => one.verb === record.verb && one.at <= entry.at_ms).pop();
    const place = same?.took === undefined ? -1 : all.indexOf(same);
    if (!same || place < 0) all.push(record);
    else
      all[place] = {
        ...record,
        ...same,
        result: record.result,
        mark: record.mark,
        isEarlier: false,
      };
  }
  return all;
}

/** A transaction that only prepares has no record for each branch; its own records say enough. */
function impliedEvents(tx: Transaction, branch: BranchView): Attempt[] {
  return (tx.timeline ?? []).flatMap(({ at_ms: at, what, results }) => {
    if (what === "finished" && branch.state === "finished") {
      const [label, mark] = standingOf(tx, branch);
      return [{ at, result: label.toLowerCase(), mark, isEarlier: true }];
    }
    const result = results?.[branch.name] ?? "";
    return markOf(result) === "idle" ? [] : [{ at, result, mark: markOf(result), isEarlier: true }];
  });
}

/** All that is known to have happened to a branch, oldest first. */
export function attemptsOf(tx: Transaction, branch: BranchView): Attempt[] {
  const logged = loggedAttempts(timelineOf(tx), branch.name);
  const isNew = (event: Attempt): boolean => !logged.some((one) => one.result === event.result);
  return [...logged, ...impliedEvents(tx, branch).filter(isNew)].sort((a, b) => a.at - b.at);
}

/** Joins neighbours that have the same key. */
export function runsOf<T>(items: readonly T[], key: (item: T) => unknown): [T, ...T[]][] {
  const runs: [T, ...T[]][] = [];
  for (const item of items) {
    const run = runs[runs.length - 1];
    if (run && key(run[0]) === key(item)) run.push(item);
    else runs.push([item]);
  }
  return runs;
}
