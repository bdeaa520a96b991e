/**
 * The locks of a nested transaction do not keep out other tasks, which share its connection. So
 * their writes wait for its end, whichever rows they reach. But it may be awaiting such a write.
 * Therefore a write passes after a while, if the locked rows can be compared before and after it.
 */

import type { DriverConnection } from "./drivers/driver.js";
import type { Savepoint, Sender } from "./savepoints.js";
import type { Scope } from "./scope.js";
import type { Statement } from "./split.js";
import { controlOf, mayWrite, takesLock } from "./statements.js";

type Read = [sql: string, values?: unknown];

/** A nested transaction that may have locks. */
interface Holder {
  savepoint: Savepoint;
  /** The call of an ORM that holds all its code, if that is known. */
  call: Scope | undefined;
  /** These give the rows of its locking reads; `undefined` if one cannot be repeated. */
  reads: Read[] | undefined;
  /** Whether it may have locks that no read gives, as after an update or a function. */
  hasHiddenLocks?: boolean;
  wait?: "begun" | "overdue";
  /** Whether another task has changed its rows, or may have. */
  isStale?: boolean;
}

const PATIENCE_MS = 1000;
/** The most locking reads that are repeated for one write. */
const READS_MAX = 16;
const ROW_LOCK = /^lock\b|\b(?:for\s+(?:no\s+key\s+)?(?:update|share)|lock\s+in\s+share)\b/i;
/** These may give other rows or columns than the read has locked. */
const UNREPEATABLE = /\b(?:join|into|skip|select)\b/i;
const PLAIN_INSERT = /^insert\b(?![^]*\bupdate\b)/i;
const CHANGES_ROWS = /\b(?:update|delete)\s|^(?!(?:insert|select|with|begin|start)\b)/i;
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
    for (const { code, text } of statements.filter(mayWrite)) {
      if (this.#find(savepoint)?.isStale) return true;
      if (PLAIN_INSERT.test(code)) continue;
      const holder = this.#find(savepoint) ?? this.#add(savepoint, scope);
      holder.hasHiddenLocks ||= !ROW_LOCK.test(code);
      if (!ROW_LOCK.test(code)) continue;
      const [, rest] = /^\s*select\s[^?$('#/]*?\s(from\s[^]*)/i.exec(text) ?? [];
      const isRepeatable =
        rest && !UNREPEATABLE.test(rest) && !mayWrite({ code: code.replace(ROW_LOCK, "") });
      if (!isRepeatable || holder.reads?.length === READS_MAX) holder.reads = undefined;
      holder.reads?.push([`SELECT * ${rest}`, values]);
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
    return later.find((one) => this.#blocks(one, statements, sender))?.savepoint;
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
    const before = new Map<Holder, Set<string> | undefined>();
    for (const holder of others) before.set(holder, await this.#rows(holder, sender));
    const result = await send();
    for (const [holder, rows] of before) {
      const after = rows && (await this.#rows(holder, sender));
      holder.isStale ||= !rows || [...rows].some((row) => !after?.has(row));
    }
    return result;
  }

  #blocks(holder: Holder, statements: Statement[], sender: Sender): boolean {
    if (!holder.reads) return true;
    if (mayBeOwn(holder, sender)) return false;
    if (!holder.wait) {
      holder.wait = "begun";
      this.startTimer(() => {
        holder.wait = "overdue";
        this.onOverdue();
      });
    }
    const mayConflict = ({ code }: Statement) =>
      holder.hasHiddenLocks && (takesLock(code) || CHANGES_ROWS.test(code));
    return holder.wait === "begun" || statements.some(mayConflict);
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

  /** The locked rows with all columns, or `undefined` if they cannot be read. */
  async #rows(holder: Holder, sender: Sender): Promise<Set<string> | undefined> {
    if (!holder.reads) return undefined;
    const [{ driver }, reads, rows] = [this, [...holder.reads], new Set<string>()];
    if (holder.hasHiddenLocks && !mayBeOwn(holder, sender))
      reads.push([CHANGED_ROWS[driver.dialect]]);
    // There, an error would fail the whole transaction.
    const isGuarded = driver.dialect === "postgres" && reads.length > 0;
    if (isGuarded) await driver.query("SAVEPOINT handfast_rows");
    try {
      for (const [at, read] of reads.entries()) {
        for (const row of (await driver.query(...read)) as unknown[]) rows.add(textOf([at, row]));
      }
      return rows;
    } catch (error) {
      if (isGuarded || (await driver.isInTransaction())) return undefined;
      throw error;
    } finally {
      if (isGuarded) await driver.query("ROLLBACK TO handfast_rows; RELEASE handfast_rows");
    }
  }
}
