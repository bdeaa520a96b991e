/** A caller learns an outcome before the undos and deliveries, which its worker must still run. */

import { Backoff } from "../link/backoff.js";
import { warn } from "../log.js";
import type { Transport } from "../link/transport.js";
import type * as wire from "../wire.js";

const WAIT_MS_MAX = 10_000;

/** Waits for the runs that are decided now, unless they are stuck or wait for a time. */
export async function awaitDecidedRuns(
  transport: Transport,
  labels: readonly string[],
  graceMs: number,
  isStopping: () => boolean,
): Promise<void> {
  const signal = AbortSignal.timeout(Math.ceil(Math.min(graceMs, WAIT_MS_MAX)));
  let left: string[] = [];
  try {
    left = await unfinished(transport, labels, signal);
    for (const backoff = new Backoff(10, 250); left.length > 0 && !isStopping();) {
      await backoff.wait(signal);
      const now = new Set(await unfinished(transport, labels, signal));
      left = left.filter((gid) => now.has(gid));
    }
  } catch {
    // The time is over, or the node is away, and then no call would come either.
  }
  if (left.length === 0) return;
  const what = `undos or deliveries of ${left[0]}`;
  warn("HANDFAST_WORKER", `the worker stops, and leaves ${what} to another`);
}

async function unfinished(
  transport: Transport,
  labels: readonly string[],
  signal: AbortSignal,
): Promise<string[]> {
  const gids: string[] = [];
  for (const saga of labels) {
    const options = { query: { saga, state: "in-doubt", limit: 500 }, timeoutMs: 0, signal };
    const page = await transport.request<wire.TransactionPage>("GET", "/v1/transactions", options);
    gids.push(...page.transactions.filter(({ stuck }) => !stuck).map(({ gid }) => gid));
  }
  return gids;
}
