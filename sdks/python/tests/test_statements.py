"""No string, comment or body hides a statement, or counts as one."""

import pytest

from handfast._local.statements import parse

POSTGRES = [
    ("/* /* */ */ COMMIT", "end"),
    ("/* /* */ ; COMMIT */ SELECT 1", "work"),
    ("-- why\rCOMMIT", "end"),
    (";;COMMIT;", "end"),
    ("SELECT 1 # 2; END", "work end"),
    ("SELECT 'begin atomic'; COMMIT", "work end"),
    (r"""SELECT '\', E'''\';', "a;'"; ROLLBACK""", "work end"),
    ("SELECT $é$ $$; COMMIT $é$, a$b$; ABORT", "work end"),
    ("DO $$ BEGIN x; END $$; BEGIN", "work work"),
    ("CREATE FUNCTION f() BEGIN ATOMIC SELECT CASE WHEN a THEN 1 END; END; END", "work end"),
    ("CREATE FUNCTION f() BEGIN ATOMIC END; END", "work end"),
    ("PREPARE /**/ TRANSACTION 'a'; ROLLBACK /* ; */ TO a", "end rollback_to"),
    ('SAVEPOINT"a;b"; RELEASE savepoint_b', "savepoint release"),
]
MYSQL = [
    ("# why\n/*!50000 COMMIT */", "end"),
    ("/* /* */ COMMIT", "end"),
    ("SELECT 1--1; /*M! ROLLBACK */", "work end"),
    (r"""SELECT '\'; COMMIT', "; COMMIT", `; COMMIT`, 2*/*;*/3""", "work"),
    ("BEGIN NOT ATOMIC BEGIN SELECT `commit`, TRUNCATE(1, 0); END; END", "work"),
    ("BEGIN NOT ATOMIC SELECT 1; END; COMMIT", "end"),
    ("IF 1 THEN DROP TABLE t; END IF", "end"),
    ("CREATE TEMPORARY TABLE t (n int); CREATE TABLE u (n int)", "work end"),
    ("SET @@autocommit = 1; SET autocommit = 0; SET @autocommit = 1", "end work work"),
    ("ANALYZE TABLE t; ANALYZE SELECT 1; XA END 'a'", "end work end"),
]


@pytest.mark.parametrize(("is_mysql", "cases"), [(False, POSTGRES), (True, MYSQL)])
def test_each_statement_is_found(is_mysql, cases):
    for sql, expected in cases:
        assert " ".join(one.kind for one in parse(sql, is_mysql=is_mysql)) == expected, sql
