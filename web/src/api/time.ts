/** The node's time. A viewer's clock that is wrong must not turn "in 5 s" into "3 min ago". */

/** The header `Date` has whole seconds, and needs time to come. */
const NOTICED_MS = 3000;

let aheadMs = 0;

/** Compares clocks, given an answer's header `Date` and when its request was sent. */
export function compareClocks(date: string | null, sentAt: number): void {
  const ahead = Date.parse(date ?? "") + 500 - Date.now();
  if (Number.isNaN(ahead) || Date.now() - sentAt > NOTICED_MS / 2) return;
  if (Math.abs(ahead - aheadMs) > NOTICED_MS) aheadMs = ahead;
}

/** The time at the node, in milliseconds since 1970. */
export function nodeNow(): number {
  return Date.now() + aheadMs;
}
