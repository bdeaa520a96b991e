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
/** MySQL commits before these statements. Only in an XA branch does it refuse them itself. */
const DDL =
  String.raw`create(?!\s+(?:or\s+replace\s+)?temporary\s+table\b)|` +
  String.raw`drop(?!\s+(?:temporary|prepare)\b)|alter|rename|grant|revoke|truncate(?!\s*\()`;
const COMMITS_IMPLICITLY = new RegExp(
  String.raw`^(?:${DDL}|lock|optimize|repair|check|flush|reset|(?:un)?install|` +
    String.raw`analyze\s+(?:\w+\s+)?tables?|(?:cache|load)\s+index|set\s+password|` +
    String.raw`set(?=\b[^]*(?<![^@]@)\bautocommit\s*:?=(?!\s*(?:0|off|false)\b)))\b`,
  "i",
);
const ENDS_IN_COMPOUND = new RegExp(
  String.raw`;\s*(?:begin\s*(?:;|$|work\b)|(?:flush|reset)\s)|` +
    String.raw`\b(?:lock|analyze|optimize|repair|check|flush)\s+` +
    String.raw`(?:(?:local|no_write_to_binlog)\s+)?(?:tables?|logs|privileges|status)\b|` +
    String.raw`(?<![\w$@.\`])(?:commit|rollback|start\s+transaction|${DDL})(?![\w$])`,
  "i",
);
const LOCKS = new RegExp(
  String.raw`^lock\b|\b(?:for\s+(?:(?:no\s+)?key\s+)?(?:update|share)|lock\s+in\s+share|` +
    String.raw`pg_(?:try_)?advisory_(?:xact_)?lock(?:_shared)?|get_lock)\b`,
  "i",
);

/** Any other word before a parenthesis may be a function that writes. */
const HARMLESS =
  "select|from|join|lateral|on|using|where|and|or|not|in|any|all|exists|as|by|having|union|" +
  "distinct|when|then|else|over|filter|values|array|row|cast|count|sum|min|max|avg|coalesce|" +
  String.raw`nullif|lower|upper|concat|now|row_number|(?:array|string)_agg|(?:to_)?jsonb?(?:_\w+)?|` +
  "ifnull|greatest|least|round|floor|ceil|length|trim|substring|unnest|group_concat|extract|date|" +
  "date_trunc|date_format|to_char|set_config|current_setting";
const WRITES = new RegExp(
  String.raw`^(?!(?:select|with|show|set)\b)|\b(?:insert|update|delete|merge)\s|` +
    String.raw`(?:\b(?!(?:${HARMLESS})\b)\w+|["\`\x80-\uffff])\s*\(`,
  "i",
);

/** Whether a statement may change or lock rows, also through a function. */
export function mayWrite({ code }: { code: string }): boolean {
  return FIRST_WORDS.test(code) ? COMPOUND.test(code) : WRITES.test(code) || takesLock(code);
}

const CHANGES = new RegExp(
  String.raw`^(?:insert|update|delete|merge|replace|call|load\s+(?:data|xml)|refresh|${DDL})\b|` +
    String.raw`^copy\s+[^(\s][^]*\bfrom\b|` +
    String.raw`^with\b[^]*[()]\s*(?:insert|update|delete|merge)\s+[^\s(]`,
  "i",
);
const TEMPORARY = /^(?:create|drop)\s+temp(?:orary)?\b/i;

/** Whether this `code` is meant to change data. A function in a `SELECT` does not show that. */
export function surelyWrites(code: string, dialect: Dialect): boolean {
  const runsBody = dialect === "postgres" ? /^do\b/i.test(code) : COMPOUND.test(code);
  return runsBody || (CHANGES.test(code) && !TEMPORARY.test(code));
}

/** Whether this `code` asks for a lock by name, as `SELECT … FOR UPDATE` does. */
export function takesLock(code: string): boolean {
  return LOCKS.test(code);
}

/** Whether MySQL runs further statements for this `code`, which the SDK cannot see. */
export function hidesStatements(code: string): boolean {
  return /^(?:call|execute|set\s+statement)\b/i.test(code) || COMPOUND.test(code);
}

/** What the `code` of one statement does to the transaction; `undefined` for ordinary work. */
export function controlOf(code: string, dialect: Dialect): Control | undefined {
  if (dialect === "mysql") {
    const hasBody = COMPOUND.test(code) || /^create\b[^]*;/i.test(code);
    const [words] = (hasBody ? ENDS_IN_COMPOUND : COMMITS_IMPLICITLY).exec(code) ?? [];
    if (words !== undefined) return { words, kind: "forbidden" };
    if (hasBody) return undefined;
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
