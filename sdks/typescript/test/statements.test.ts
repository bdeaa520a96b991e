import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { statementsOf } from "../src/session/backslashes.js";
import type { DriverConnection, Loan } from "../src/session/drivers/driver.js";
import { SharedConnection } from "../src/session/shared.js";
import { type Dialect, controlOf, hidesStatements } from "../src/session/statements.js";
import { Turns } from "../src/session/turns.js";
import { collectWarnings } from "./support/warnings.js";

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
    const statements = statementsOf(sql.join(" | "), dialect);
    const found = statements.map(({ code }) => verdictOf(code, dialect));
    assert.equal(found.join(" "), verdicts.replaceAll("set", "work"), line);
  }
});

test("the server's setting decides only an ambiguous text", async () => {
  for (const [dialect, setting, sql, expected] of [
    ["postgres", "on", "SELECT '\\''; ROLLBACK --'", "asked sent"],
    ["postgres", "off", "SELECT '\\''; ROLLBACK --'", "asked refused"],
    ["postgres", "off", "SAVEPOINT a; SELECT '\\''; ROLLBACK", "sent asked refused"],
    ["postgres", "off", "SELECT 'a\\''; SELECT 1", "sent"],
    ["mysql", "", "SELECT 'a\\'; ROLLBACK -- '", "asked sent"],
    ["mysql", "ANSI,NO_BACKSLASH_ESCAPES", "SELECT 'a\\'; ROLLBACK -- '", "asked refused"],
  ] as const) {
    const events: string[] = [];
    const note = (event: string) => {
      events.push(event);
      return Promise.resolve([{ setting }]);
    };
    const driver: Partial<DriverConnection> = {
      dialect,
      query: () => note("asked"),
      joined: (loan) => loan,
    };
    const loan = new SharedConnection(driver as DriverConnection).join() as Loan;
    await loan
      .run(sql, () => note("sent"))
      .catch((error: Error) => {
        assert.match(error.message, /`ROLLBACK` is not allowed/);
        return note("refused");
      });
    assert.equal(events.join(" "), expected, sql);
  }
});

test("only a long wait for another nested transaction warns, and names its likely cause", (t) => {
  const warnings = collectWarnings(t, "HANDFAST_NESTED_WAIT");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const sender = { borrower: {}, scope: undefined, trail: [], callbackEpoch: 0, opened: [] };
  for (const isStalled of [false, true]) {
    const turns = new Turns();
    const [open] = turns.take(sender);
    void turns.take(sender);
    open.hasBegun = true;
    if (!isStalled) turns.end(open);
    t.mock.timers.tick(60_000);
    assert.equal(/shared promise/.test(warnings.join()), isStalled);
  }
});
