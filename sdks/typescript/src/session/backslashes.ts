/**
 * `standard_conforming_strings = off` and NO_BACKSLASH_ESCAPES invert what a backslash does to a
 * quote, so the server may find statements in what is a string by default.
 */

import type { DriverConnection } from "./drivers/driver.js";
import { type Statement, isMalformed, split } from "./split.js";
import { type Control, type Dialect, controlOf } from "./statements.js";

/** Whether the setting could change what a text does to the transaction. */
export function mayBeAmbiguous(sql: string): boolean {
  return sql.includes("\\") && /\\['"]/.test(sql) && /;|autocommit/i.test(sql);
}

/** Takes the inverted reading only for a text that cannot be meant for the default setting. */
export function statementsOf(sql: string, dialect: Dialect): Statement[] {
  const usual = split(sql, dialect);
  // No control is dropped, because MySQL runs the statements before a malformed one.
  if (!mayBeAmbiguous(sql) || firstControl(usual, dialect)) return usual;
  return isMalformed(sql, dialect) ? split(sql, dialect, true) : usual;
}

/** A control that the server would find in ordinary work. It is asked only if there may be one. */
export async function hiddenControl(
  sql: string,
  driver: DriverConnection,
): Promise<Control | undefined> {
  const { dialect } = driver;
  const control = mayBeAmbiguous(sql) && firstControl(split(sql, dialect, true), dialect);
  if (!control) return undefined;
  // Unlike a query, SHOW takes no snapshot.
  const query = dialect === "postgres" ? "SHOW standard_conforming_strings" : "SELECT @@sql_mode";
  const setting = JSON.stringify(await driver.query(query));
  return /"off"|NO_BACKSLASH_ESCAPES/.test(setting) ? control : undefined;
}

function firstControl(statements: Statement[], dialect: Dialect): Control | undefined {
  return statements.map(({ code }) => controlOf(code, dialect)).find(Boolean);
}
