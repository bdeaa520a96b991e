/**
 * The row locks of a nested transaction do not keep out other tasks, which share its connection.
 * Their writes cannot wait, because the transaction may be awaiting one that is for another row.
 * So the locked rows are read before and after such a write, to see whether it has changed them.
 */

import { warn } from "../log.js";
import type { DriverConnection } from "./drivers/driver.js";
import type { Savepoint, Sender } from "./savepoints.js";
import type { Scope } from "./scope.js";
import type { Statement } from "./split.js";

type Row = Record<string, unknown>;

/** One locking read of a nested transaction. */
interface Lock {
  holder: Savepoint;
  /** The call of an ORM that holds all the holder's code, if that is known. */
  call: Scope | undefined;
  tables: string[];
  statement: Statement;
  values: unknown;
}

/** How to keep a write out of a nested transaction. */
export const KEEP_APART =
  "run them one after another, or put that write in the callback of a transaction";
const UNGUARDED =
  "a nested transaction writes after another task may have changed a row that it has locked, " +
  `since they share a connection: ${KEEP_APART}`;

/** The most locking reads that are repeated for one write. */
const REPEATS_MAX = 16;
const NAME = String.raw`[\p{L}\p{N}_$]+`;
const ROW_LOCK = /\b(?:for\s+(?:no\s+key\s+)?(?:update|share)|lock\s+in\s+share)\b/g;
const SOURCE = String.raw`(?:from|join|^lock(?:\s+table)?)`;
const TARGET = String.raw`(?:update(?:\s+ignore)?|delete\s+from|into)`;
const CHANGES = /\b(?:update|delete)\s|^(?:replace|merge)\b/;
/** A function may have effects, and the others may give rows that the read has not locked. */
const UNREPEATABLE =
  /\b(?:join|into|skip|select)\b|\b(?!(?:where|and|or|not|in|any|cast)\b)\w+\s*\(/;

const plain = (code: string): string => code.toLowerCase().replace(/["`]/g, "");
const withoutLocks = ({ code }: Statement): string => plain(code).replace(ROW_LOCK, "");

function tablesAfter(words: string, code: string): string[] {
  const table = String.raw`\b${words}\s+(?:only\s+)?(?:[^\s.()]+\.)?(${NAME})`;
  return [...code.matchAll(new RegExp(table, "gu"))].map(([, name = ""]) => name);
}

const changedTables = (code: string): string[] =>
  CHANGES.test(code) ? tablesAfter(TARGET, code) : [];

/** The columns that get a value which is not computed from their present one. */
function replacedColumns(code: string): string[] {
  const [, list = ""] =
    /\b(?:set|key\s+update)\s([^]*?)(?:\b(?:where|returning)\b|$)/.exec(code) ?? [];
  const assignments = list.replace(/\b(?:excluded\.|values?\s*\(\s*)\w+/g, "");
  const parts = assignments.split(new RegExp(String.raw`(?:^|,)\s*(?:\S+?\.)?(${NAME})\s*=`, "u"));
  const isRead = (column: string, value = "") =>
    value.match(new RegExp(NAME, "gu"))?.includes(column);
  return parts.filter((part, at) => at % 2 === 1 && !isRead(part, parts[at + 1]));
}

/** The columns in which rows of `before` have changed. */
function changedColumns(before: Row[], after: Row[]): string[] {
  const without = (rows: Row[], others: Row[]) => {
    const known = new Set(others.map(textOf));
    return rows.filter((row) => !known.has(textOf(row)));
  };
  const [old, fresh] = [without(before, after), without(after, before)];
  const valuesIn = (rows: Row[], column: string) => textOf(rows.map((row) => row[column]));
  return Object.keys(old[0] ?? {}).filter((one) => valuesIn(old, one) !== valuesIn(fresh, one));
}

function textOf(value: unknown): string {
  return JSON.stringify(value, (_, one: unknown) => (typeof one === "bigint" ? `${one}` : one));
}

function isOwn({ holder, call }: Lock, { scope, trail }: Sender): boolean {
  return call ? (scope?.isWithin(call) ?? false) : trail.includes(holder);
}

/** The rows that the open nested transactions of one connection have locked. */
export class LockedRows {
  readonly #locks = new Map<Savepoint, Lock[]>();
  /** The locks that another task may have passed, with the columns that it is seen to have changed. */
  readonly #passed = new WeakMap<Savepoint, { tables: string[]; columns: string[] }[]>();
  readonly #warned = new WeakSet<Savepoint>();

  constructor(private readonly driver: DriverConnection) {}

  /** Notes the statements of a transaction that asks for a lock. */
  note(holder: Savepoint, statements: Statement[], { scope, values }: Sender): void {
    let span = scope;
    while (span && span.kind !== "span") span = span.parent;
    const locks = this.#locks.get(holder) ?? [];
    this.#locks.set(holder, locks);
    for (const statement of statements) {
      const code = plain(statement.code);
      if (code.search(ROW_LOCK) < 0 && !code.startsWith("lock")) continue;
      const tables = tablesAfter(SOURCE, code);
      locks.push({ holder, call: holder.call ?? span, tables, statement, values });
    }
  }

  /** Whether the holder would undo another task's write. Warns if it may only rely on an old value. */
  wouldOverwrite(holder: Savepoint, statements: Statement[]): boolean {
    const passed = this.#passed.get(holder);
    if (!passed) return false;
    for (const code of statements.map(withoutLocks)) {
      const [targets, replaced] = [changedTables(code), replacedColumns(code)];
      const lost = passed
        .filter(({ tables }) => tables.some((table) => targets.includes(table)))
        .flatMap(({ columns }) => columns);
      if (lost.some((column) => replaced.includes(column.toLowerCase()))) return true;
      if (/^(?:select|set|show)\b/.test(code) || this.#warned.has(holder)) continue;
      this.#warned.add(holder);
      warn("HANDFAST_LOCKED_ROW", UNGUARDED);
    }
    return false;
  }

  /** Sends statements, and notes what they change in the rows that other tasks have locked. */
  watch<T>(statements: Statement[], sender: Sender, send: () => Promise<T>): Promise<T> {
    for (const holder of this.#locks.keys()) if (!holder.isOpen) this.#locks.delete(holder);
    if (this.#locks.size === 0) return send();
    const targets = statements.map(withoutLocks).flatMap(changedTables);
    const met = [...this.#locks]
      .flatMap(([holder, locks]) => (holder.borrower === sender.borrower ? [] : locks))
      .filter((lock) => !isOwn(lock, sender) && lock.tables.some((one) => targets.includes(one)));
    return met.length === 0 ? send() : this.#compareAround(met, send);
  }

  async #compareAround<T>(locks: Lock[], send: () => Promise<T>): Promise<T> {
    const rows = new Map<Lock, Row[] | undefined>();
    for (const lock of locks.slice(-REPEATS_MAX)) rows.set(lock, await this.#read(lock));
    const result = await send();
    for (const lock of locks) {
      const before = rows.get(lock);
      const after = before && (await this.#read(lock));
      const changed = before && after && changedColumns(before, after);
      if (changed?.length === 0) continue;
      // ORMs set the time of the last change in every update.
      const columns = changed?.filter((column) => !(after?.[0]?.[column] instanceof Date)) ?? [];
      const passed = this.#passed.get(lock.holder) ?? [];
      this.#passed.set(lock.holder, passed);
      if (columns.length > 0) passed.push({ tables: lock.tables, columns });
    }
    return result;
  }

  /** All columns of the locked rows, or `undefined` if the read cannot be repeated. */
  async #read({ statement, values }: Lock): Promise<Row[] | undefined> {
    const { driver } = this;
    const [, rest] = /^\s*select\s[^?$('#/]*?\s(from\s[^]*)/i.exec(statement.text) ?? [];
    if (!rest || UNREPEATABLE.test(plain(rest))) return undefined;
    // There, an error would fail the whole transaction.
    const isGuarded = driver.dialect === "postgres";
    if (isGuarded) await driver.query("SAVEPOINT handfast_rows");
    try {
      return (await driver.query(`SELECT * ${rest}`, values)) as Row[];
    } catch (error) {
      if (isGuarded || (await driver.isInTransaction())) return undefined;
      throw error;
    } finally {
      if (isGuarded) await driver.query("ROLLBACK TO handfast_rows; RELEASE handfast_rows");
    }
  }
}
