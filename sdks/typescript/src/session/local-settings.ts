/**
 * PostgreSQL's local settings end with their transaction, but outlast the release of a savepoint.
 * Row security relies on that end, so a nested transaction gets it too.
 */

import type { DriverConnection } from "./drivers/driver.js";
import type { Statement } from "./split.js";

const SET_LOCAL = /^set\s+local\s+(time\s+zone\b|[\w$."]+)/i;
const SET_CONFIG = /\bset_config\s*\(\s*'([\w$.]+)'[^]*?,\s*'?(true|false)'?\s*\)/gi;
const ALIASES = new Map([
  ["time zone", "timezone"],
  ["schema", "search_path"],
  ["session", "session_authorization"],
]);

function namesIn({ code, text }: Statement): string[] {
  const word = SET_LOCAL.exec(code)?.[1]?.replaceAll('"', "").replace(/\s+/, " ").toLowerCase();
  if (word) return [ALIASES.get(word) ?? word];
  if (!/set_config/i.test(code)) return [];
  return [...text.matchAll(SET_CONFIG)].flatMap(([, name = "", isLocal = ""]) =>
    isLocal.toLowerCase() === "true" ? [name.toLowerCase()] : [],
  );
}

/** The values that settings had before one nested transaction has changed them. */
export class LocalSettings {
  /** A call of `set_config` for each name, or `null` if PostgreSQL has no such setting. */
  readonly #restores = new Map<string, string | null>();

  /** Call it before the statements are sent. */
  async save(driver: DriverConnection, statements: Statement[]): Promise<void> {
    for (const name of statements.flatMap(namesIn)) {
      // A release restores this one by itself, and PostgreSQL refuses to turn it off before.
      if (this.#restores.has(name) || name === "transaction_read_only") continue;
      const sql = `SELECT quote_literal(current_setting('${name}', true)) AS value`;
      const [{ value }] = (await driver.query(sql)) as [{ value: string | null }];
      const exists = value !== null || name.includes(".");
      this.#restores.set(name, exists ? `set_config('${name}', ${value ?? "NULL"}, true)` : null);
    }
  }

  /** The statement that brings the saved values back, if there are any. */
  restore(): string | undefined {
    const calls = [...this.#restores.values()].filter((call) => call !== null);
    return calls.length > 0 ? `SELECT ${calls.reverse().join(", ")}` : undefined;
  }
}
