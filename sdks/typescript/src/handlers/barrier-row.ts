/** The barrier's row of one branch: how it is locked, read and written. */

import { checkName, type ServiceCall } from "../call.js";
import { type Connection, dialectOf, execute, requireTransaction, text } from "../database.js";
import { BARRIER } from "../sql.js";

/** The maximum length of an answer, in bytes. */
export const ANSWER_BYTES_MAX = 64 * 1024;

/** An empty answer. */
export const NOTHING = new Uint8Array();

/** What the barrier needs to know of a call. */
export type BarrierCall = Pick<ServiceCall, "gid" | "branch" | "kind" | "keepMs">;

/** The transaction must be rolled back. */
export class BarrierError extends Error {
  override readonly name = "BarrierError";

  constructor(
    readonly code: "late" | "marked" | "ended" | "answer_too_long" | "unknown_state",
    message: string,
  ) {
    super(message);
  }
}

/** The state of a branch. */
export interface Row {
  begun: "done" | "refused" | "barred" | null;
  begunAnswer: Uint8Array | null;
  ended: "undone" | "empty" | "confirmed" | null;
  endedAnswer: Uint8Array | null;
}

/** Returns the verdict, unless its answer is too long for the row. */
export function checkAnswer<V extends { answer: Uint8Array }>(verdict: V): V {
  const { length } = verdict.answer;
  if (length <= ANSWER_BYTES_MAX) return verdict;
  throw new BarrierError("answer_too_long", `the answer has ${length} bytes, more than 65536`);
}

/** Inserts or locks the row of a branch, and returns its newest state. */
export async function claim(
  db: Connection,
  { gid, branch, keepMs = 0 }: BarrierCall,
): Promise<Row> {
  const key = [checkName("gid", gid), checkName("branch", branch)];
  // The row ages only from the end of the run's waits, because an undo may need it then.
  const now = Date.now() + keepMs;
  await requireTransaction(db, "the barrier");
  let columns: unknown[] | undefined;
  if (dialectOf(db) === "postgres") {
    [columns] = (await execute(db, BARRIER.postgres.claim[0], [...key, now])).rows;
  } else {
    // The count is 1 for an insert, and 2 for an update.
    const { count } = await execute(db, BARRIER.mysql.claim[0], [...key, now, now]);
    if (count === 1) return { begun: null, begunAnswer: null, ended: null, endedAnswer: null };
    [columns] = (await execute(db, BARRIER.mysql.read[0], key)).rows;
  }
  if (!columns) throw ended();
  return {
    begun: state(columns[0], ["done", "refused", "barred"]),
    begunAnswer: columns[1] as Uint8Array | null,
    ended: state(columns[2], ["undone", "empty", "confirmed"]),
    endedAnswer: columns[3] as Uint8Array | null,
  };
}

/** Writes a row that this transaction has claimed. */
export async function write(db: Connection, { gid, branch }: BarrierCall, row: Row): Promise<void> {
  const values = [row.begun, row.begunAnswer, row.ended, row.endedAnswer, gid, branch];
  const { count } = await execute(db, BARRIER[dialectOf(db)].write[0], values);
  if (count !== 1) throw ended();
}

function state<S extends string>(column: unknown, known: readonly S[]): S | null {
  if (column === null) return null;
  const found = known.find((name) => name === text(column));
  if (found) return found;
  const message = `the barrier's table holds an unknown state \`${text(column)}\``;
  throw new BarrierError("unknown_state", message);
}

function ended(): BarrierError {
  return new BarrierError("ended", "the transaction ended while the work ran");
}
