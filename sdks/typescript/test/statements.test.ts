import assert from "node:assert/strict";
import { test } from "node:test";

import { split } from "../src/session/split.js";
import { type Dialect, controlOf } from "../src/session/statements.js";

const CASES: Record<Dialect, [string, string][]> = {
  postgres: [
    ["/* /* */ */ COMMIT", "commit"],
    ["/* /* */ ; COMMIT */ SELECT 1", "work"],
    ["-- why\rCOMMIT", "commit"],
    ["SELECT 1 # 2; END", "work commit"],
    ["SELECT 'begin atomic'; COMMIT", "work commit"],
    [String.raw`SELECT '\', E'''\';', "a;'"; ROLLBACK`, "work rollback"],
    ["SELECT $é$ $$; COMMIT $é$, a$b$; COMMIT", "work commit"],
    ["CREATE FUNCTION f() AS $$ BEGIN x; END $$; COMMIT", "work commit"],
    ["CREATE FUNCTION f() BEGIN ATOMIC SELECT CASE WHEN a THEN 1 END; END; END", "work commit"],
    ["CREATE FUNCTION f() BEGIN ATOMIC END; END", "work commit"],
    ["PREPARE /**/ TRANSACTION 'a'; ROLLBACK /* ; */ TO a;;", "forbidden rollbackTo"],
  ],
  mysql: [
    ["# why\n/*!50000 COMMIT */", "commit"],
    ["/* /* */ COMMIT", "commit"],
    ["SELECT 1--1; /*M! ROLLBACK */", "work rollback"],
    ["SELECT '\\'; COMMIT', \"; COMMIT\", `; COMMIT`, 2*/*;*/3", "work"],
    ["BEGIN NOT ATOMIC BEGIN SELECT `commit`; END; END", "work"],
    ["BEGIN NOT ATOMIC SELECT 1; END; COMMIT", "forbidden"],
    ["IF 1 THEN COMMIT; END IF", "forbidden"],
    ["CREATE TEMPORARY TABLE t (begin int); COMMIT", "work commit"],
    ["CREATE TABLE t (n int); truncate t; LOCK TABLES t WRITE", "forbidden forbidden forbidden"],
    [
      "SET @a = 1, @@autocommit = 1; SET autocommit = 0; SET @autocommit = 1",
      "forbidden work work",
    ],
    ["DROP TEMPORARY TABLE t; CHECKSUM TABLE t; ANALYZE SELECT 1", "work work work"],
    ["IF 1 THEN SELECT TRUNCATE(1.5, 0); END IF", "work"],
    ["IF 1 THEN DROP TABLE t; END IF", "forbidden"],
  ],
};

for (const dialect of ["postgres", "mysql"] as const) {
  test(`${dialect}: no string, comment or body hides a statement, or counts as one`, () => {
    for (const [sql, expected] of CASES[dialect]) {
      const kinds = split(sql, dialect).map(({ code }) => controlOf(code, dialect)?.kind ?? "work");
      assert.equal(kinds.join(" "), expected, sql);
    }
  });
}
