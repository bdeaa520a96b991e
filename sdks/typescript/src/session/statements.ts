/** Recognises the statements that begin and end transactions and savepoints. */

import { COMPOUND } from "./split.js";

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

const FIRST_WORDS = new RegExp(
  String.raw`^(?:begin|(?:start|prepare|set)\s+transaction|` +
    String.raw`xa|commit|end|abort|rollback|savepoint|release)\b`,
  "i",
);
const LEVEL = new RegExp(`isolation level (${LEVELS.join("|")})`);
const NAMED = /^(savepoint|release|rollback(?: work| transaction)? to)(?: savepoint\b)? ?(.+)$/i;
const ENDS_IN_COMPOUND = /(?<![\w$@.`])(?:commit|rollback|start\s+transaction)(?![\w$])/i;

/** What the `code` of one statement does to the transaction; `undefined` for ordinary work. */
export function controlOf(code: string, dialect: Dialect): Control | undefined {
  if (dialect === "mysql" && (COMPOUND.test(code) || /^create\b[^]*;/i.test(code))) {
    const [words] = ENDS_IN_COMPOUND.exec(code) ?? [];
    return words === undefined ? undefined : { words, kind: "forbidden" };
  }
  const [words] = FIRST_WORDS.exec(code) ?? [];
  if (words === undefined) return undefined;
  const text = code.replace(/\s+/g, " ");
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
