/** Queries for the rows that a statement has locked. */

import type { Statement } from "../session/split.js";
import { type Dialect, mayWrite } from "../session/statements.js";

/** The arguments of a query. */
export type Read = [sql: string, values?: unknown];

/** The words that ask for a lock on rows. */
export const ROW_LOCK = /^lock\b|\b(?:for\s+(?:no\s+key\s+)?(?:update|share)|lock\s+in\s+share)\b/i;
/** These may give other rows or columns than the statement has locked. */
const UNREPEATABLE = /\b(?:join|into|skip|select|limit(?![^]*\b(?:for|lock)\s))\b/i;
const SELECT = /^\s*select\s[^]*?\sfrom\s([^,]+?)(?:\swhere\s([^]*?))?(?=\s(?:order|limit|for)\s)/i;
/** In a string or a comment, these would mislead the patterns. */
const MARKS = /\?|\$\d|\b(?:from|where|returning|order|limit|for)\b/gi;
const IS_LOCKED = "xmax IN (SELECT transactionid FROM pg_locks WHERE pid = pg_backend_pid())";

/** A locking read with all columns, if it can be repeated. */
export function repeatedRead({ code, text }: Statement, values: unknown): Read | undefined {
  const [, rest] = /^\s*select\s[^?$('#/]*?\s(from\s[^]*)/i.exec(text) ?? [];
  const isRepeatable =
    rest && !UNREPEATABLE.test(rest) && !mayWrite({ code: code.replace(ROW_LOCK, "") });
  return isRepeatable ? [`SELECT * ${rest}`, values] : undefined;
}

/** The rows that still meet the `WHERE` of a locking read, in PostgreSQL. */
export function readByCondition(
  { code, text }: Statement,
  values: unknown,
  dialect: Dialect,
): Read | undefined {
  if (dialect !== "postgres") return undefined;
  const [head = "", table, where = "true"] = SELECT.exec(text) ?? [];
  if (!table || text.match(MARKS)?.length !== code.match(MARKS)?.length) return undefined;
  const sql = `SELECT * FROM ${table} WHERE (${where}\n)`;
  if (UNREPEATABLE.test(head.replace(/\w+/, "")) || mayWrite({ code: sql })) return undefined;
  const all: unknown[] = Array.isArray(values) ? values : [];
  const used: unknown[] = [];
  const renumbered = sql.replace(/\$(\d+)/g, (_, at) => `$${used.push(all[Number(at) - 1])}`);
  return [`${renumbered} AND ${IS_LOCKED}`, used];
}
