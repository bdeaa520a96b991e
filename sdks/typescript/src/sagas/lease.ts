/**
 * Keeps the attempts of an external step apart, without holding a connection or a lock. The lease
 * is the text `running TOKEN COUNT` in `ended_answer` of the barrier's row, while `ended` is null.
 */

import { randomBytes } from "node:crypto";

import { Backoff, sleep } from "../link/backoff.js";
import { type BarrierCall, type Row, claim, write } from "../handlers/barrier-row.js";
import { type Pool, text, transaction } from "../database.js";
import { isConflict } from "../errors.js";

const RENEW_EVERY_MS = 1000;
const READ_EVERY_MS = 250;
/** At least 6 s. Reads are counted, because a database that stalls delays the renewals too. */
const READS_UNTIL_DEAD = 24;
const RETRY_WITHIN_MS = 5000;

/** The row as it was found. `busy` means that a living attempt has the lease. */
export interface TakeResult {
  state: "taken" | "unneeded" | "busy";
  row: Row;
}

/** The lease in the row, of whichever attempt. */
export function leaseIn({ ended, endedAnswer }: Row): string | undefined {
  const value = ended === null && endedAnswer ? text(endedAnswer) : "";
  return value.startsWith("running ") ? value : undefined;
}

/** One attempt's lease. Each use of the row is a short transaction of its own. */
export class StepLease {
  readonly #prefix = `running ${randomBytes(16).toString("hex")} `;
  #count = 0;

  constructor(
    private readonly pool: Pool,
    private readonly call: BarrierCall,
  ) {}

  isHeldIn(row: Row): boolean {
    return leaseIn(row)?.startsWith(this.#prefix) ?? false;
  }

  /** The row without this attempt's lease. That of another attempt stays. */
  removedFrom(row: Row): Row {
    return this.isHeldIn(row) ? { ...row, endedAnswer: null } : row;
  }

  /**
   * Takes the lease if it is free, or its holder is dead. `begin` returns the row to write with it,
   * or `undefined` if there is nothing to do. With `waits`, `begin` is asked only when no other
   * attempt is running, and the result is never `busy`.
   */
  async take(begin: (row: Row) => Row | undefined, { waits = false } = {}): Promise<TakeResult> {
    let [watched, reads]: [string | undefined, number] = [undefined, 0];
    for (;;) {
      const { row, isTaken } = await this.#tryTake(begin, watched, reads >= READS_UNTIL_DEAD);
      if (isTaken) return { state: "taken", row };
      const other = leaseIn(row);
      const isDead = other === watched && reads >= READS_UNTIL_DEAD;
      if (!begin(row) && (!waits || !other || isDead)) return { state: "unneeded", row };
      if (watched !== undefined && other !== watched && !waits) return { state: "busy", row };
      [watched, reads] = [other, other === watched ? reads + 1 : 1];
      await sleep(READ_EVERY_MS);
    }
  }

  /** Renews the lease while `work` runs. */
  async renewDuring<T>(work: () => Promise<T>): Promise<T> {
    let isRenewing = false;
    const timer = setInterval(() => {
      if (isRenewing) return;
      isRenewing = true;
      void this.#change((row) => (this.isHeldIn(row) ? this.#addedTo(row) : row))
        // The next second has another try.
        .catch(() => undefined)
        .finally(() => (isRenewing = false));
    }, RENEW_EVERY_MS).unref();
    try {
      return await work();
    } finally {
      clearInterval(timer);
    }
  }

  /** Changes the row, with retries for a few seconds. Returns the row as it was found. */
  record(change: (row: Row) => Row): Promise<Row> {
    return retrying(
      () => this.#change(change),
      () => true,
    );
  }

  async #tryTake(
    begin: (row: Row) => Row | undefined,
    watched: string | undefined,
    isOverdue: boolean,
  ): Promise<{ row: Row; isTaken: boolean }> {
    const isFree = (row: Row) => !leaseIn(row) || (isOverdue && leaseIn(row) === watched);
    const begun = (row: Row) => (isFree(row) ? begin(row) : undefined);
    const change = (row: Row): Row => {
      const next = begun(row);
      return next ? this.#addedTo(next) : row;
    };
    // After any other error the lease may be written, and would be taken for another attempt's.
    const row = await retrying(() => this.#change(change), isConflict);
    return { row, isTaken: begun(row) !== undefined };
  }

  #addedTo(row: Row): Row {
    this.#count += 1;
    return { ...row, endedAnswer: Buffer.from(`${this.#prefix}${this.#count}`) };
  }

  #change(change: (row: Row) => Row): Promise<Row> {
    return transaction(this.pool, async (db) => {
      const row = await claim(db, this.call);
      const changed = change(row);
      if (changed !== row) await write(db, this.call, changed);
      return row;
    });
  }
}

async function retrying<T>(
  work: () => Promise<T>,
  mayRetry: (error: unknown) => boolean,
): Promise<T> {
  for (const backoff = new Backoff(20, 500, RETRY_WITHIN_MS); ;) {
    try {
      return await work();
    } catch (error) {
      if (!mayRetry(error) || !(await backoff.wait())) throw error;
    }
  }
}
