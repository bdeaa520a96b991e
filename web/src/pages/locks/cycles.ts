/** Finds the owners that wait for each other. */

import type { LockWait } from "../../api";

type Party = { owner: string; transaction?: boolean };

/** A worker and a transaction may have the same name. */
function idOf({ owner, transaction }: Party): string {
  return `${transaction ? "transaction" : "owner"} ${owner}`;
}

/**
 * The waits whose holders wait in turn, directly or through others, for the waiter. An owner that
 * waits for itself is left out: it may be two tasks of one process.
 */
export function waitsInCycles(waits: readonly LockWait[]): Set<LockWait> {
  const awaited = new Map<string, string[]>();
  const holdersOf = ({ waiter, holders }: LockWait) =>
    holders
      .filter(({ lost }) => !lost)
      .map(idOf)
      .filter((id) => id !== idOf(waiter));
  for (const wait of waits) {
    awaited.set(idOf(wait.waiter), [...(awaited.get(idOf(wait.waiter)) ?? []), ...holdersOf(wait)]);
  }
  const leadsBack = (wait: LockWait) => {
    // A set's loop also visits what is added during it.
    const reached = new Set(holdersOf(wait));
    for (const id of reached) for (const next of awaited.get(id) ?? []) reached.add(next);
    return reached.has(idOf(wait.waiter));
  };
  return new Set(waits.filter(leadsBack));
}
