import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { split } from "../src/session/split.js";
import { type Dialect, controlOf, hidesStatements } from "../src/session/statements.js";

const TABLE = new URL("../../../conformance/statements.txt", import.meta.url);
const VERDICTS: Record<string, string> = { forbidden: "end", rollbackTo: "rollback_to" };

function verdictOf(code: string, dialect: Dialect): string {
  const control = controlOf(code, dialect);
  if (!control) return dialect === "mysql" && hidesStatements(code) ? "hidden" : "work";
  const verdict = VERDICTS[control.kind] ?? control.kind;
  return "name" in control ? `${verdict}:${control.name}` : verdict;
}

test("no string, comment or body hides a statement, or counts as one", () => {
  for (const line of readFileSync(TABLE, "utf8").match(/^\w.*/gm)!) {
    const text = line.replaceAll("<LF>", "\n").replaceAll("<CR>", "\r");
    const [dialect, verdicts, ...sql] = text.split(" | ") as [Dialect, string, string];
    const found = split(sql.join(" | "), dialect).map(({ code }) => verdictOf(code, dialect));
    assert.equal(found.join(" "), verdicts.replaceAll("set", "work"), line);
  }
});
