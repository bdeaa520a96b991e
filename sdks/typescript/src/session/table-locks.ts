/**
 * Keeps `LOCK TABLE` before the snapshot of a PostgreSQL transaction. Above read committed, the
 * first query takes the snapshot, and the SDK's opening statements are queries. After a later lock,
 * the application would not see what its last holder has committed. So if a `LOCK` comes before the
 * application's first query, the transaction begins again with that lock.
 */

import type { DriverConnection } from "./drivers/driver.js";
import type { Statement } from "./split.js";

/** Repeats the SDK's first statements, and throws if their result differs. */
export type Opening = () => Promise<unknown>;

interface Settings {
  level: string;
  /** Sets what a lock depends on, without a query. */
  apply: string;
  /** Restores what the SDK's statements depend on. */
  restore: string;
}

const SETTINGS = `SELECT current_setting('transaction_isolation') AS level,
string_agg(concat('SET LOCAL ', name, ' = ', CASE name WHEN 'search_path' THEN (
SELECT coalesce(string_agg(quote_ident(s), ', '), 'pg_catalog')
FROM unnest(current_schemas(false)) s) ELSE quote_literal(current_setting(name)) END), '; ')
AS apply,
'SELECT ' || string_agg(concat('set_config(', quote_literal(name), ', ',
quote_literal(current_setting(name)), ', true)'), ', ') FILTER (WHERE n > 3) AS restore
FROM unnest(ARRAY['application_name', 'statement_timeout', 'idle_in_transaction_session_timeout',
'lock_timeout', 'search_path', 'role']) WITH ORDINALITY AS setting (name, n)`;
const ROLL_BACK = "ROLLBACK AND CHAIN";
const FAIL_AS_THE_LOCK = "DO 'BEGIN RAISE ''Handfast could not take the lock''; END'";

const takesSnapshot = ({ code }: Statement): boolean => !/^(?:lock|set|reset|show)\b/i.test(code);
const isLock = ({ code }: Statement): boolean => /^lock\b/i.test(code);

/** The second group is a weaker mode. */
const LOCK_MODE =
  /^(lock\b[^]*?)\s*(?:\bin\s+access\s+exclusive\s+mode|(\bin\s[a-z\s]+\smode))?(\s*\bnowait)?$/i;

/**
 * The statement to send before the snapshot.
 *
 * ACCESS EXCLUSIVE gives the transaction its id. If that precedes a serializable snapshot,
 * PostgreSQL never sees the prepared transaction end, and fails later ones until it restarts.
 * EXCLUSIVE keeps all writers out too, and the application's own statement then raises the mode.
 */
function earlyLock(statement: Statement, level: string): Statement {
  const [, tables, weaker, nowait = ""] = LOCK_MODE.exec(statement.code) ?? [];
  if (level !== "serializable" || !tables || weaker) return statement;
  return { ...statement, text: `${tables} IN EXCLUSIVE MODE ${nowait}` };
}

/** Follows the application's statements until its first query. */
export class TableLocks {
  /** With its savepoints, as the database has got them. */
  readonly #sent: Statement[] = [];
  #hasQueried = false;

  /** `fail` keeps the transaction from committing. */
  constructor(
    readonly driver: DriverConnection,
    readonly openings: readonly Opening[],
    readonly fail: (error: Error) => void,
  ) {}

  /** Calls `send`, which sends the statements, once their leading locks precede the snapshot. */
  sendAfterLocks<T>(statements: Statement[], send: () => Promise<T>): Promise<T> {
    if (this.#hasQueried) return send();
    // The text of some queries is not known.
    const query = statements.length === 0 ? 0 : statements.findIndex(takesSnapshot);
    if (query < 0) return this.#sendLeading(statements, false, send);
    if (query > 0) return this.#sendLeading(statements.slice(0, query), true, send);
    this.#hasQueried = true;
    return send();
  }

  noteSavepoint(sql: string): void {
    if (!this.#hasQueried) this.#sent.push({ text: sql, code: sql });
  }

  async #sendLeading<T>(
    leading: Statement[],
    hasQuery: boolean,
    send: () => Promise<T>,
  ): Promise<T> {
    if (leading.some(isLock)) await this.#lockFirst(leading);
    this.#hasQueried = hasQuery;
    const result = await send();
    this.#sent.push(...leading);
    return result;
  }

  async #lockFirst(leading: Statement[]): Promise<void> {
    const current = await this.#settings();
    if (current.level.startsWith("read ")) return;
    const lockError = await this.#beginAgain(current, leading).catch((error: unknown) => {
      this.fail(error as Error);
      throw error;
    });
    if (!lockError) return;
    // As after the application's own LOCK, only a rollback to a savepoint lets it go on.
    await this.driver.query(FAIL_AS_THE_LOCK).catch(() => undefined);
    throw lockError;
  }

  /** Leaves the transaction as it was, but for the new locks, or returns their error. */
  async #beginAgain(current: Settings, leading: Statement[]): Promise<Error | undefined> {
    await this.driver.query(ROLL_BACK);
    const { restore } = await this.#settings();
    // The line break ends a comment.
    const join = (all: Statement[]): string => all.map(({ text }) => `${text}\n;`).join("");
    const early = (all: Statement[]): string =>
      join(all.map((one) => earlyLock(one, current.level)));
    const start = `${ROLL_BACK}; ${current.apply}; ${early(this.#sent.filter(isLock))}`;
    let lockError: Error | undefined;
    try {
      await this.driver.query(start + early(leading) + restore);
    } catch (error) {
      lockError = error as Error;
      await this.driver.query(start + restore);
    }
    for (const open of this.openings) await open();
    await this.driver.query(`${join(this.#sent)} SELECT`);
    return lockError;
  }

  async #settings(): Promise<Settings> {
    return ((await this.driver.query(SETTINGS)) as [Settings])[0];
  }
}
