/** Recognises the statements that begin and end transactions and savepoints. */

/** The SQL dialect of a database. `mysql` includes MariaDB. */
export type Dialect = "postgres" | "mysql";

/** A statement that the SDK must translate or refuse. `words` are its first words. */
export type Control = { words: string } & (
  | { kind: "begin" | "isolation"; level?: string }
  | { kind: "commit" | "rollback" | "forbidden"; name?: undefined }
  | { kind: "savepoint" | "release" | "rollbackTo"; name: string }
);

/** From the weakest to the strongest. */
export const LEVELS = ["read uncommitted", "read committed", "repeatable read", "serializable"];

const COMMENT = String.raw`--[^\n]*|#[^\n]*|/\*[^]*?\*/`;
const LEADING = new RegExp(String.raw`^(?:[\s;]+|${COMMENT})*`);
const QUOTE_OR_COMMENT = new RegExp(`("[^"]*"|\`[^\`]*\`)|${COMMENT}`, "g");
const FIRST_WORDS = new RegExp(
  String.raw`^(?:begin(?!\s+not\s+atomic)|(?:start|prepare|set)\s+transaction|` +
    String.raw`xa|commit|end|abort|rollback|savepoint|release)\b`,
  "i",
);
const LEVEL = new RegExp(`isolation level (${LEVELS.join("|")})`);
const NAMED = /^(savepoint|release|rollback(?: work| transaction)? to)(?: savepoint\b)? ?(.+)$/i;

const escaped = (quote: string): string =>
  String.raw`${quote}[^${quote}\\]*(?:\\[^][^${quote}\\]*)*${quote}`;
/** A semicolon, and everything that can hide one. */
const TOKENS: Record<Dialect, RegExp> = {
  postgres: new RegExp(
    String.raw`;|--[^\n]*|/\*[^]*?\*/|\b[eE]${escaped("'")}|'[^']*'|"[^"]*"|` +
      String.raw`(?<![\w$])\$([a-zA-Z_]\w*|)\$[^]*?\$\1\$`,
    "g",
  ),
  mysql: new RegExp(
    String.raw`;|(?:--\s|#)[^\n]*|/\*[^]*?\*/|${escaped("'")}|${escaped('"')}|` + "`[^`]*`",
    "g",
  ),
};
/** A body with semicolons and an `END` of its own. */
const COMPOUND = /\bbegin\s+(?:not\s+)?atomic\b|^create\b[^;]*\bbegin\b/i;

/** The statements of a text, without empty ones. */
export function split(sql: string, dialect: Dialect): string[] {
  if (!sql.includes(";")) return [sql];
  const ends = [...sql.matchAll(TOKENS[dialect])].filter(([token]) => token === ";");
  const starts = [0, ...ends.map(({ index }) => index + 1)];
  const parts = starts.map((start, at) => sql.slice(start, ends[at]?.index).replace(LEADING, ""));
  const statements = parts.filter((part) => part !== "");
  return statements.some((part) => COMPOUND.test(part.slice(0, 4096))) ? [sql] : statements;
}

/** What one statement does to the transaction; `undefined` for ordinary work. */
export function controlOf(statement: string, dialect: Dialect): Control | undefined {
  const start = statement.replace(LEADING, "");
  const [words] = FIRST_WORDS.exec(start) ?? [];
  if (words === undefined) return undefined;
  const bare = start.replace(QUOTE_OR_COMMENT, (_, quoted?: string) => quoted ?? " ");
  const text = bare.replace(/\s+/g, " ").trim();
  const [, verb, name] = NAMED.exec(text) ?? [];
  if (verb && name) {
    const kind = /^s/i.test(verb) ? "savepoint" : /^rel/i.test(verb) ? "release" : "rollbackTo";
    const isExact = dialect === "postgres" && name.startsWith('"');
    return { words, kind, name: (isExact ? name : name.toLowerCase()).replace(/^["`]|["`]$/g, "") };
  }
  const lower = text.toLowerCase();
  const [, level] = LEVEL.exec(lower) ?? [];
  const [first = "", ...rest] = lower.replace(LEVEL, "").split(/[ ,]+/);
  const isPlain = /^(?:work|transaction|readwrite|notdeferrable)*$/.test(rest.join(""));
  if (first === "set") return level && isPlain ? { words, kind: "isolation", level } : undefined;
  if (["rollback", "abort"].includes(first)) return { words, kind: "rollback" };
  if (isPlain && ["begin", "start"].includes(first)) return { words, kind: "begin", level };
  return { words, kind: isPlain && ["commit", "end"].includes(first) ? "commit" : "forbidden" };
}
