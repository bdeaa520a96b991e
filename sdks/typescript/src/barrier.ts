/**
 * The barrier makes a local transaction safe against calls that arrive twice, too late or in the
 * wrong order. It writes a row for the branch in the same transaction as the work, so the row
 * exists if and only if the work was done.
 */

import {
  type BarrierCall,
  BarrierError,
  NOTHING,
  type Row,
  checkAnswer,
  claim,
  write,
} from "./handlers/barrier-row.js";
import { type CallKind, LOCAL } from "./call.js";
import {
  type Connection,
  dialectOf,
  execute,
  install,
  type Pool,
  requireTransaction,
  text,
  transaction,
  withOpening,
} from "./database.js";
import { BARRIER } from "./sql.js";

export { ANSWER_BYTES_MAX, type BarrierCall, BarrierError } from "./handlers/barrier-row.js";

/** The maximum number of branches that one {@link prune} deletes. */
export const PRUNE_MAX = 1000;

/**
 * In `ended_answer` while a work runs in MySQL, where a procedure can commit. It is stored only if
 * that has happened, and then keeps the work from running twice, and its undo from being skipped.
 */
const UNFINISHED = "unfinished";
const COMMITTED_EARLY =
  "an earlier attempt committed a part of its work, perhaps in a stored procedure: remove that " +
  "commit, take the work back by hand, and set `ended_answer` of its row in `handfast_barrier` " +
  "to NULL";

/** The result of the work. What a refused work has changed is rolled back. */
export interface Verdict {
  readonly result: "done" | "refused";
  /** It goes to this call and to every duplicate. */
  readonly answer: Uint8Array;
}

/** The work has only stored a job. The call gets 202, and counts as not done. */
export interface Accepted {
  readonly result: "accepted";
}

/** The result of a call. Commit the transaction in every case, then answer. */
export type Settled =
  | (Verdict & { readonly repeated: boolean })
  | Accepted
  /** An undo or cancel of a branch that was never done. */
  | { readonly result: "empty" }
  /** A do or try after its undo or cancel. */
  | { readonly result: "late" }
  /** A confirm, but no try was done. */
  | { readonly result: "missing" }
  /** A confirm after a cancel, or the reverse. */
  | { readonly result: "contradicted" };

/** Creates the table `handfast_barrier`, unless it exists. */
export function createTable(pool: Pool): Promise<void> {
  return install(pool, BARRIER[dialectOf(pool)].schema);
}

/**
 * Runs the work of a call in the open transaction of `db`, if the call is the first of its kind
 * and is not too late. Waits while another transaction works on the same branch.
 * If this throws, roll back, and answer in such a way that the call is repeated.
 *
 * The work gets the answer of the branch's do or try, if that was done. With `alwaysUndo`, an undo
 * runs also if it was not, because a rollback does not take back effects outside the database.
 */
export async function run(
  db: Connection,
  call: BarrierCall,
  work: (done: Uint8Array | null) => Promise<Verdict | Accepted>,
  { alwaysUndo = false }: { alwaysUndo?: boolean } = {},
): Promise<Settled> {
  const row = await claim(db, call);
  if (!row.ended && text(row.endedAnswer) === UNFINISHED) {
    throw new BarrierError("ended", COMMITTED_EARLY);
  }
  const [claimed, isMysql] = [{ ...row }, dialectOf(db) === "mysql"];
  const isForced = alwaysUndo && call.kind === "undo" && !row.ended;
  if (isForced) row.begun ??= "barred";
  const known = isForced ? undefined : meet(row, call.kind);
  if (known) {
    if (known.changed) await write(db, call, known.changed);
    return known.settled;
  }
  await db.query(BARRIER[dialectOf(db)].mark[0]);
  const takeBack = (): Promise<unknown> => db.query(BARRIER[dialectOf(db)].take_back[0]);
  try {
    if (isMysql) await write(db, call, { ...row, endedAnswer: Buffer.from(UNFINISHED) });
    const done = row.begun === "done" ? (row.begunAnswer ?? NOTHING) : null;
    const verdict = await withOpening(
      db,
      () => reopen(db, call, claimed),
      () => work(done),
    );
    const { result } = verdict;
    const answer = "answer" in verdict ? checkAnswer(verdict).answer : NOTHING;
    // After a deadlock that the work has swallowed, MySQL would write outside a transaction.
    if (result === "refused") await takeBack();
    else if (isMysql) await requireTransaction(db, "the barrier");
    if (result === "accepted") {
      if (isMysql) await write(db, call, row);
      return { result };
    }
    if (call.kind === "do" || call.kind === "try") {
      await write(db, call, { ...row, begun: result, begunAnswer: answer });
    } else if (result === "done") {
      // A refusal is not recorded here: what follows the decision must succeed in the end.
      const ended = call.kind === "confirm" ? "confirmed" : "undone";
      await write(db, call, { ...row, ended, endedAnswer: answer });
    }
    return { result, answer, repeated: false };
  } catch (error) {
    // Even if the caller commits by mistake, half of the work must not remain.
    await takeBack().catch(() => undefined);
    throw error;
  }
}

/**
 * Marks the open transaction of `db` as that of a two-phase message, which is delivered if and only
 * if it commits. Throws {@link BarrierError} `late` if the message was dropped, and `marked` if a
 * transaction with this mark has committed.
 */
export async function mark(db: Connection, gid: string): Promise<void> {
  const call = { gid, branch: LOCAL, kind: "do" } as const;
  const row = await claim(db, call);
  if (row.begun === "done") {
    throw new BarrierError("marked", "the local transaction has committed already");
  } else if (row.begun) {
    throw new BarrierError("late", "the local transaction comes after it was asked for");
  }
  await write(db, call, { ...row, begun: "done", begunAnswer: NOTHING });
}

/**
 * Whether the local transaction of a two-phase message has committed. If not, it never will,
 * because its {@link mark} fails from now on. Waits for a marked transaction that is still open.
 */
export async function committed(pool: Pool, gid: string): Promise<boolean> {
  const call = { gid, branch: LOCAL, kind: "ask" } as const;
  const never = (): Promise<Verdict> => Promise.reject(new TypeError("an ask has no work"));
  const settled = await transaction(pool, (db) => run(db, call, never));
  return settled.result === "done";
}

/**
 * Deletes up to {@link PRUNE_MAX} branches that have had no call for `olderThanMs`, and returns how
 * many. A later call counts as the first, so choose longer than a transaction may be stuck. The
 * time that a run may wait does not count: its rows are kept that much longer.
 */
export async function prune(db: Connection, olderThanMs: number): Promise<number> {
  if (!(olderThanMs >= 0)) throw new RangeError("`olderThanMs` must be 0 or more");
  const before = Math.floor(Date.now() - olderThanMs);
  return (await execute(db, BARRIER[dialectOf(db)].prune[0], [before, PRUNE_MAX])).count;
}

/** For a transaction that has begun again, while another call could take the row. */
async function reopen(db: Connection, call: BarrierCall, claimed: Row): Promise<void> {
  const { begun, ended } = await claim(db, call);
  if (begun !== claimed.begun || ended !== claimed.ended) {
    throw new BarrierError("ended", "another call of this branch has ended meanwhile");
  }
  await db.query(BARRIER.postgres.mark[0]);
}

/** The result of a call that needs no work, and the row if that changes. */
function meet(row: Row, kind: CallKind): { settled: Settled; changed?: Row } | undefined {
  const recorded = (
    result: Verdict["result"],
    answer: Uint8Array | null,
  ): { settled: Settled } => ({
    settled: { result, answer: answer ?? NOTHING, repeated: true },
  });
  const { begun, ended } = row;
  switch (kind) {
    case "do":
    case "try":
      if (begun === "barred" || (begun === "done" && ended === "undone")) {
        return { settled: { result: "late" } };
      }
      return begun ? recorded(begun, row.begunAnswer) : undefined;
    case "undo":
    case "cancel":
      if (ended === "undone") return recorded("done", row.endedAnswer);
      if (ended) return { settled: { result: ended === "empty" ? "empty" : "contradicted" } };
      if (begun === "done") return undefined;
      return {
        settled: { result: "empty" },
        changed: { ...row, begun: begun ?? "barred", ended: "empty" },
      };
    case "confirm":
      if (ended === "confirmed") return recorded("done", row.endedAnswer);
      if (ended) return { settled: { result: "contradicted" } };
      return begun === "done" ? undefined : { settled: { result: "missing" } };
    case "ask":
      if (begun) return recorded(begun === "done" ? "done" : "refused", row.begunAnswer);
      return {
        settled: { result: "refused", answer: NOTHING, repeated: false },
        changed: { ...row, begun: "barred" },
      };
  }
}
