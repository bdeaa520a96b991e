/** Splits SQL into statements, as the database does. */

import type { Dialect } from "./statements.js";

/** One statement of a text. */
export interface Statement {
  text: string;
  /** The text without comments, and with empty strings. */
  code: string;
}

/** A string with backslashes. An unclosed one reaches to the end. */
const escaped = (quote: string): string =>
  String.raw`${quote}[^${quote}\\]*(?:(?:\\[^]|${quote}${quote})[^${quote}\\]*)*${quote}?`;
const plain = (quote: string): string => `${quote}[^${quote}]*${quote}?`;
const NOT_IN_WORD = String.raw`(?<![\w$\x80-\uffff])`;
/** PostgreSQL continues a string, with its escapes, at a quote that follows a line break. */
const CONTINUATION = String.raw`[ \t\f\v]*(?:--[^\n\r]*)?[\n\r](?:\s|--[^\n\r]*[\n\r])*`;
const E_STRING = `[eE]${escaped("'")}(?:${CONTINUATION}${escaped("'")})*`;

/** A semicolon, and everything that can hide one. The groups are a comment and a string. */
const tokensWith = (postgres: typeof plain, mysql: typeof plain): Record<Dialect, RegExp> => ({
  postgres: new RegExp(
    String.raw`(--[^\n\r]*|/\*)|;|"[^"]*"?|(${NOT_IN_WORD}${E_STRING}|${postgres("'")}|` +
      String.raw`${NOT_IN_WORD}(\$(?!\d)[\w\x80-\uffff]*\$)[^]*?(?:\3|$))`,
    "g",
  ),
  // The server runs what is inside `/*! … */`, so only its two ends are comments.
  mysql: new RegExp(
    String.raw`((?:--(?=\s)|#)[^\n]*|/\*M?!\d*|\*/(?!\*)|/\*[^]*?(?:\*/|$))|;|` +
      `\`[^\`]*\`?|(${mysql("'")}|${mysql('"')})`,
    "g",
  ),
});
const TOKENS = tokensWith(plain, escaped);
const INVERTED_TOKENS = tokensWith(escaped, plain);

/** MariaDB runs such a block at once. */
export const COMPOUND = /^(?:begin\s+not\s+atomic|if|case|loop|while|repeat|for)\b/i;
/** The start of a body, which has semicolons of its own. */
const OPENS_BODY: Record<Dialect, RegExp> = {
  postgres: /^create\b[^]*\bbegin\s+atomic\b(?!\s+end\b)/i,
  mysql: new RegExp(
    String.raw`${COMPOUND.source}|^create\b[^(]*\b(?:procedure|function|trigger|event)\b`,
    "i",
  ),
};

/** The statements of a text, without empty ones. For `isInverted`, see backslashes.ts. */
export function split(sql: string, dialect: Dialect, isInverted = false): Statement[] {
  const statements: Statement[] = [];
  let body: Statement | undefined;
  for (const part of betweenSemicolons(sql, (isInverted ? INVERTED_TOKENS : TOKENS)[dialect])) {
    if (body) {
      body.text += `;${part.text}`;
      body.code += `;${part.code}`;
      // In MySQL, only a full parser could find the end, so a body takes the rest of the text.
      if (dialect === "postgres" && part.code.toLowerCase() === "end") body = undefined;
    } else if (part.code !== "") {
      statements.push(part);
      if (OPENS_BODY[dialect].test(part.code)) body = part;
    }
  }
  return statements;
}

/** Whether the default reading leaves a quote or comment open, or has a backslash outside them. */
export function isMalformed(sql: string, dialect: Dialect): boolean {
  const parts = betweenSemicolons(`${sql}\n;`, TOKENS[dialect]);
  const hasBackslash = ({ code }: Statement) => code.replace(/"[^"]*"/g, "").includes("\\");
  // MySQL allows such a backslash, in `\N`.
  return parts.at(-1)?.text !== "" || (dialect === "postgres" && parts.some(hasBackslash));
}

function betweenSemicolons(sql: string, tokens: RegExp): Statement[] {
  const parts: Statement[] = [];
  let [start, at, code] = [0, 0, ""];
  for (;;) {
    tokens.lastIndex = at;
    const found = tokens.exec(sql);
    code += sql.slice(at, found?.index);
    if (!found) return [...parts, { text: sql.slice(start), code: code.trim() }];
    const [token, comment, string] = found;
    at = token === "/*" ? endOfComment(sql, found.index) : tokens.lastIndex;
    if (token === ";") {
      parts.push({ text: sql.slice(start, found.index), code: code.trim() });
      [start, code] = [at, ""];
    } else {
      code += comment ? " " : string ? "''" : token;
    }
  }
}

/** PostgreSQL's comments nest. */
function endOfComment(sql: string, start: number): number {
  let depth = 0;
  for (const mark of sql.slice(start).matchAll(/\/\*|\*\//g)) {
    depth += mark[0] === "/*" ? 1 : -1;
    if (depth === 0) return start + mark.index + 2;
  }
  return sql.length;
}
