/** Messages that leave if and only if a local transaction commits. */

import { Additions } from "./additions.js";
import { committed, mark } from "../barrier.js";
import type { Connection, Pool } from "../database.js";
import { messageOf } from "../errors.js";
import { Open } from "./open.js";
import { Committed, type Finished, type Outcome, outcomeOf, pathOf } from "../client/outcome.js";
import type { RunOptions } from "../request.js";
import { Block } from "../session/block.js";
import { Borrowed } from "../session/borrowed.js";
import { type JoinTarget, type Joinable, type Joined, targetOf } from "../session/joinable.js";
import type { Branch, TransactionRequest } from "../fields/strings.js";
import { type StartsSagas, type Transaction, runTransaction } from "./transaction.js";
import type { Transport } from "../link/transport.js";

/** The settings of an outbox. */
export interface OutboxOptions extends RunOptions {
  /** The call with which the node asks for the local outcome, if this process dies. */
  ask: NonNullable<TransactionRequest["ask"]>;
  /** The messages or calls, as branches of the HTTP API. Their `kind` is `deliver`. */
  deliver?: Omit<Branch, "kind">[];
  /** The values that they can use as `{{input.field}}`. */
  input?: Record<string, unknown>;
  /** Up to 8 texts by which lists and the search find the transaction. */
  labels?: Record<string, string>;
  /** When the node asks. Default 60000. */
  deadlineMs?: number;
}

/** What the work of an outbox adds further messages with, as in a transaction's block. */
export type Outbox = Pick<Transaction, "gid" | "deliver">;

/** How far the local transaction came. */
interface Progress<T> {
  isMarked?: boolean;
  worked?: { value: T };
}

async function commitLocally<T>(
  gid: string,
  target: JoinTarget,
  additions: Additions,
  work: (db: unknown) => T | Promise<T>,
  progress: Progress<T>,
): Promise<void> {
  const { block } = additions;
  const borrowed = await Borrowed.from(target.pool);
  additions.addConnection(borrowed.shared);
  try {
    await borrowed.begin(["BEGIN"], target.level);
    // First, so that the mark ends with the work, whatever ends the transaction.
    await mark(borrowed.client as Connection, gid);
    // `client` would make the mark wait for the statement that repeats it.
    const unqueued = borrowed.shared.driver.joined({
      run: (_, send) => send(),
      release: undefined,
    });
    borrowed.shared.openedBy(() => mark(unqueued as Connection, gid));
    progress.isMarked = true;
    block.capture(target.pool, () => Promise.resolve(borrowed.shared));
    const db = await target.handle(block, borrowed);
    const value = await block.run(async () => await work(db));
    await additions.finish();
    await borrowed.shared.finish();
    if (additions.lateWork) throw additions.lateWork;
    progress.worked = { value };
    await borrowed.send(["COMMIT"]);
  } catch (error) {
    await additions.seal();
    await borrowed.releaseAfter(["ROLLBACK"]);
    throw error;
  }
  borrowed.release();
}

/** Unlike `Open.commit`, this never aborts if the node refuses: the local commit stands. */
async function release(transport: Transport, open: Open, options: RunOptions): Promise<Outcome> {
  const { timeoutMs, traceparent, tracestate } = options;
  const request = { body: {}, timeoutMs, traceparent, tracestate, failFast: false };
  try {
    const call = await transport.call("POST", `${pathOf(open.gid)}:commit`, request);
    return outcomeOf(transport, open.gid, call);
  } catch (cause) {
    return open.unknown(messageOf(cause), cause);
  }
}

/** See `Handfast.outbox`. */
export async function runOutbox<P extends Joinable, T>(
  transport: Transport,
  gid: string | undefined,
  source: P,
  options: OutboxOptions,
  work: (db: Joined<P>, outbox: Outbox & StartsSagas) => T | Promise<T>,
): Promise<Finished<T>> {
  const target = await targetOf(source);
  const { ask, input, labels, deadlineMs } = options;
  const branches = options.deliver?.map((branch) => ({ ...branch, kind: "deliver" as const }));
  const request = { gid, ask, input, labels, branches, deadline_ms: deadlineMs };
  const open = new Open(transport, request, options);
  const earlier = await open.begin();
  if (earlier) return earlier;
  const progress: Progress<T> = {};
  const block = new Block();
  const additions = new Additions(open, block, transport.strings);
  const outbox: Outbox & StartsSagas = {
    gid: open.gid,
    deliver: (name, resource, delivery) =>
      additions.add({ ...delivery, name, resource, kind: "deliver" }) as Promise<void>,
    startSaga: additions.startSaga.bind(additions),
  };
  try {
    await commitLocally(
      open.gid,
      target,
      additions,
      (db) => work(db as Joined<P>, outbox),
      progress,
    );
  } catch (error) {
    // The response to COMMIT may be lost. The database knows, and bars the mark if it is missing.
    const isCommitted = await committed(target.pool.promises as Pool, open.gid).catch(
      () => undefined,
    );
    if (!isCommitted) await block.end(isCommitted === false ? "aborted" : "unknown");
    if (isCommitted === undefined && progress.worked) {
      throw open.unknown("the database did not confirm the commit; the node will ask it", error);
    }
    if (isCommitted === false) await open.abort("the local transaction failed");
    if (!isCommitted) throw error;
    if (progress.isMarked && !progress.worked) {
      await block.end("unknown");
      throw open.unknown("a statement committed the local transaction before it failed", error);
    }
  }
  // The local commit is the decision. If the node misses this request, it asks at the deadline.
  const seen = await release(transport, open, options);
  await block.end("committed");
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

/** In the test mode, an outbox is a block with one session, and needs no mark. */
export const recordOutbox: typeof runOutbox = (transport, gid, source, options, work) => {
  const block = async (tx: Transaction & StartsSagas) => {
    for (const branch of options.deliver ?? []) await tx.add({ ...branch, kind: "deliver" });
    return work(await tx.join("outbox", source), tx);
  };
  return runTransaction(transport, gid, block, {});
};
