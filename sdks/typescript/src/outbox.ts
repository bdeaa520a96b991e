/** Messages that leave if and only if a local transaction commits. */

import { committed, mark } from "./barrier.js";
import type { ConnectionOf, Pool } from "./database.js";
import { messageOf } from "./errors.js";
import { Open } from "./open.js";
import { Committed, type Finished, type Outcome, outcomeOf, pathOf } from "./outcome.js";
import type { RunOptions } from "./request.js";
import { borrow, dialectOfPool } from "./session/drivers.js";
import type { Transport } from "./transport.js";
import type * as wire from "./wire.js";

/** The settings of an outbox. */
export interface OutboxOptions extends RunOptions {
  /** The call with which the node asks for the local outcome, if this process dies. */
  ask: wire.Ask;
  /** The messages or calls, as branches of the HTTP API. Their `kind` is `deliver`. */
  deliver: Omit<wire.Branch, "kind">[];
  /** The values that they can use as `{{input.field}}`. Pass your users' text this way. */
  input?: Record<string, unknown>;
  /** When the node asks. Default 60000. */
  deadlineMs?: number;
}

/** How far the local transaction came. */
interface Progress<T> {
  isMarked?: boolean;
  worked?: { value: T };
}

async function commitLocally<P extends Pool, T>(
  gid: string,
  pool: P,
  work: (db: ConnectionOf<P>) => T | Promise<T>,
  progress: Progress<T>,
): Promise<void> {
  const borrowed = await borrow(pool);
  try {
    await borrowed.send("BEGIN");
    // First, so that the mark ends with the work, whatever ends the transaction.
    await mark(borrowed.guard.client, gid);
    progress.isMarked = true;
    progress.worked = { value: await work(borrowed.guard.client as ConnectionOf<P>) };
    borrowed.guard.seal();
    await borrowed.send("COMMIT");
  } catch (error) {
    await borrowed.rollBack(["ROLLBACK"]);
    throw error;
  }
  borrowed.release();
}

/** Unlike `Open.commit`, this never aborts if the node refuses: the local commit stands. */
async function release(transport: Transport, open: Open, options: RunOptions): Promise<Outcome> {
  const { timeoutMs, traceparent, tracestate } = options;
  const request = { body: {}, timeoutMs, traceparent, tracestate };
  try {
    const call = await transport.call("POST", `${pathOf(open.gid)}:commit`, request);
    return outcomeOf(transport, open.gid, call);
  } catch (cause) {
    return open.unknown(messageOf(cause), cause);
  }
}

/** See `Handfast.outbox`. */
export async function runOutbox<P extends Pool, T>(
  transport: Transport,
  gid: string | undefined,
  pool: P,
  options: OutboxOptions,
  work: (db: ConnectionOf<P>) => T | Promise<T>,
): Promise<Finished<T>> {
  dialectOfPool(pool);
  const { ask, input, deadlineMs } = options;
  const branches = options.deliver.map((branch) => ({ ...branch, kind: "deliver" as const }));
  const open = new Open(transport, { gid, ask, input, branches, deadline_ms: deadlineMs }, options);
  const earlier = await open.begin();
  if (earlier) return earlier;
  const progress: Progress<T> = {};
  try {
    await commitLocally(open.gid, pool, work, progress);
  } catch (error) {
    // The response to COMMIT may be lost. The database knows, and bars the mark if it is missing.
    const isCommitted = await committed(pool, open.gid).catch(() => undefined);
    if (isCommitted === undefined && progress.worked) {
      throw open.unknown("the database did not confirm the commit; the node will ask it", error);
    }
    if (isCommitted === false) await open.abort("the local transaction failed");
    if (!isCommitted) throw error;
    if (progress.isMarked && !progress.worked) {
      throw open.unknown("a statement committed the local transaction before it failed", error);
    }
  }
  // The local commit is the decision. If the node misses this request, it asks at the deadline.
  const seen = await release(transport, open, options);
  if (seen.outcome === "aborted") {
    throw open.unknown("the local transaction committed, but the messages were dropped", seen);
  }
  const result = new Committed(
    open.gid,
    seen.outcome === "committed" ? seen.transaction : undefined,
  );
  if (!progress.worked) return Object.assign(result, { ran: false as const, value: undefined });
  return Object.assign(result, { ran: true as const, value: progress.worked.value });
}
