// What a branch waits for: a signal, a time, or a service's reply.

import type { BranchView, Transaction } from "../../api";
import { branchesOf, named, signalsOf } from "./facts";
import type { Next } from "./next";

type Waiting = NonNullable<BranchView["waiting"]>;

/** "the signal `payment`", for a `Sentence`. */
export function awaited(waiting: Waiting): string {
  if (waiting.for === "signal") return `the signal ${signalsOf(waiting).map(named).join(" or ")}`;
  return waiting.for === "reply" ? "its service's reply" : "its time";
}

/** For each branch that waits now, what ends its wait. */
export function ofWaits(tx: Transaction): Next[] {
  return branchesOf(tx).flatMap(({ name, kind, waiting }) => {
    if (!waiting) return [];
    const at = waiting.until_ms ?? undefined;
    if (waiting.for === "time") {
      return [{ text: `${named(name)} ${kind === "deliver" ? "is delivered" : "ends"}`, at }];
    }
    const text = `${named(name)} waits for ${awaited(waiting)}`;
    return [{ text: at === undefined ? text : `${text}, and times out`, at }];
  });
}
