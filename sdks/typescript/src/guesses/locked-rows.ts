/**
 * The locks of a nested transaction do not keep out other tasks, which share its connection. So
 * their writes wait for its end, whichever rows they reach. But a write that has lost its context
 * may be the transaction's own. Therefore such a write passes after a while, and the locked rows
 * are compared before and after it.
 */

import { warn } from "../log.js";
import type { DriverConnection } from "../session/drivers/driver.js";
import { ROW_LOCK, type Read, readByCondition, repeatedRead } from "./lock-reads.js";
import type { Savepoint, Sender } from "../session/savepoints.js";
import type { Scope } from "../session/scope.js";
import type { Statement } from "../session/split.js";
import { controlOf, mayWrite } from "../session/statements.js";

/** A locking read. */
interface Lock {
  statement: Statement;
  values: unknown;
  /** Gives exactly its rows. */
  repeated?: Read | undefined;
}

/** A nested transaction that may have locks. */
interface Holder {
  savepoint: Savepoint;
  /** The call of an ORM that holds all its code, if that is known. */
  call: Scope | undefined;
  /** Its first locking reads. One beyond `READS_MAX` stands for the rest. */
  reads: Lock[];
  wait?: "begun" | "overdue";
  /** Whether another task has changed the rows of its locking reads. */
  isStale?: boolean;
  hasWarned?: boolean;
}

const PATIENCE_MS = 1000;
/** The most reads of one holder whose rows are compared. */
const READS_MAX = 16;
const PLAIN_INSERT = /^insert\b(?![^]*\bupdate\b)/i;
const UNCHECKED =
  "a task has changed rows while another task's nested transaction has locks that cannot be " +
  "checked: they share a connection, so run them in turn if the rows can be the same";
/** How many rows the connection has updated or deleted, also through triggers and functions. */
const CHANGED_ROWS = {
  postgres: "SELECT sum(n_tup_upd + n_tup_del) FROM pg_stat_xact_user_tables",
  mysql: "SHOW SESSION STATUS WHERE variable_name IN ('Handler_update', 'Handler_delete')",
};

function textOf(value: unknown): string {
  return JSON.stringify(value, (_, one: unknown) => (typeof one === "bigint" ? `${one}` : one));
}

function isOwn({ savepoint, call }: Holder, { borrower, scope, trail }: Sender): boolean {
  if (savepoint.borrower === borrower) return true;
  return call ? (scope?.isWithin(call) ?? false) : trail.includes(savepoint);
}

/** Whether the holder's code may have started the sender, through a queue or a callback. */
function mayBeOwn({ savepoint, call }: Holder, sender: Sender): boolean {
  if (!sender.scope || sender.scope.isDetached) return true;
  return !call && !(savepoint.isOffTrail(sender) && sender.callbackEpoch < savepoint.epoch);
}

/** The locks of the open nested transactions of one connection. */
export class LockedRows {
  /** In the order of their first locks. */
  #holders: Holder[] = [];

  constructor(
    private readonly driver: DriverConnection,
    private readonly onOverdue: () => void,
  ) {}

  /** Notes the statements of a transaction. Returns whether they may write on a stale read. */
  note(savepoint: Savepoint, statements: Statement[], { scope, values }: Sender): boolean {
    for (const statement of statements.filter(mayWrite)) {
      if (this.#find(savepoint)?.isStale) return true;
      if (PLAIN_INSERT.test(statement.code)) continue;
      const holder = this.#find(savepoint) ?? this.#add(savepoint, scope);
      if (!ROW_LOCK.test(statement.code) || holder.reads.length > READS_MAX) continue;
      const mayRepeat = holder.reads.length < READS_MAX;
      const repeated = mayRepeat ? repeatedRead(statement, values) : undefined;
      holder.reads.push({ statement, values, repeated });
    }
    return false;
  }

  /** The transaction that these statements must wait for, if any. */
  blockerOf(statements: Statement[], sender: Sender): Savepoint | undefined {
    const holders = this.#open();
    if (holders.length === 0) return undefined;
    // A savepoint that has begun before the wait would keep both from rolling back.
    const beginsSave = ({ code }: Statement) =>
      sender.scope?.kind === "operation" && controlOf(code, this.driver.dialect)?.kind === "begin";
    if (!statements.some((one) => mayWrite(one) || beginsSave(one))) return undefined;
    // A holder waits only for later ones, so that no two wait for each other.
    const later = holders.slice(holders.findLastIndex((one) => isOwn(one, sender)) + 1);
    return later.find((one) => this.#blocks(one, sender))?.savepoint;
  }

  /** Whether the sender is code of this transaction. */
  isInside(savepoint: Savepoint, sender: Sender): boolean {
    const holder = this.#find(savepoint);
    return holder !== undefined && isOwn(holder, sender);
  }

  /** Calls `onOverdue` once a write has waited so long that its blocker may be awaiting it. */
  startTimer(onOverdue: () => void): void {
    setTimeout(onOverdue, PATIENCE_MS).unref();
  }

  /** Sends statements, and notes whether they change rows that other tasks have locked. */
  async watch<T>(statements: Statement[], sender: Sender, send: () => Promise<T>): Promise<T> {
    const others = this.#open().filter((one) => !isOwn(one, sender) && statements.some(mayWrite));
    const checks = [];
    for (const holder of others) checks.push(await this.#observe(holder));
    const result = await send();
    for (const check of checks) await check();
    return result;
  }

  /** Reads the holder's rows, and returns the check for after the write. */
  async #observe(holder: Holder): Promise<() => Promise<void>> {
    const { dialect } = this.driver;
    const before = new Map<Read, string[]>();
    let isComplete = holder.reads.length <= READS_MAX;
    for (const { statement, values, repeated } of holder.reads) {
      const read = repeated ?? readByCondition(statement, values, dialect);
      const rows = read && (await this.#rows(read));
      // The transaction's updates may have taken the rows out of the condition.
      if (rows && (repeated || rows.length > 0)) before.set(read, rows);
      else isComplete = false;
    }
    const count = async () => (await this.#rows([CHANGED_ROWS[dialect]]))?.join();
    const mayWarn = !isComplete && !holder.hasWarned;
    const counted = mayWarn && (await count());
    return async () => {
      for (const [read, rows] of before) {
        const after = new Set(await this.#rows(read));
        if (!rows.every((row) => after.has(row))) holder.isStale = true;
      }
      if (!mayWarn || (counted && counted === (await count()))) return;
      holder.hasWarned = true;
      warn("HANDFAST_LOCKED_ROW", UNCHECKED);
    };
  }

  #blocks(holder: Holder, sender: Sender): boolean {
    if (!mayBeOwn(holder, sender)) return true;
    if (holder.reads.every((one) => one.repeated)) return false;
    if (!holder.wait) {
      holder.wait = "begun";
      this.startTimer(() => {
        holder.wait = "overdue";
        this.onOverdue();
      });
    }
    return holder.wait === "begun";
  }

  #open(): Holder[] {
    return (this.#holders = this.#holders.filter(({ savepoint }) => savepoint.isOpen));
  }

  #find(savepoint: Savepoint): Holder | undefined {
    return this.#holders.find((one) => one.savepoint === savepoint);
  }

  #add(savepoint: Savepoint, scope: Scope | undefined): Holder {
    let span = scope;
    while (span && span.kind !== "span") span = span.parent;
    const call = savepoint.call ?? span;
    const holder: Holder = { savepoint, call, reads: [] };
    this.#holders.push(holder);
    return holder;
  }

  /** Each row as text, or `undefined` if they cannot be read. */
  async #rows(read: Read): Promise<string[] | undefined> {
    const { driver } = this;
    // There, an error would fail the whole transaction.
    const isGuarded = driver.dialect === "postgres";
    if (isGuarded) await driver.query("SAVEPOINT handfast_rows");
    try {
      return ((await driver.query(...read)) as unknown[]).map(textOf);
    } catch (error) {
      if (isGuarded || (await driver.isInTransaction())) return undefined;
      throw error;
    } finally {
      if (isGuarded) await driver.query("ROLLBACK TO handfast_rows; RELEASE handfast_rows");
    }
  }
}
