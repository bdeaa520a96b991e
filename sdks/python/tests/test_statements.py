"""No string, comment or body hides a statement, or counts as one."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from handfast._local.statements import parse
from handfast._local.watch import Misuse, Watch
from handfast._local.writes import may_write

TABLE = Path(__file__).parents[2] / "conformance/statements.txt"
KINDS = {"hidden": "work", "set": "work", "commit": "end", "rollback": "end"}


def test_each_statement_of_the_shared_table_is_found():
    cases = [line for line in TABLE.read_text("utf-8").splitlines() if line and line[0] != "#"]
    assert cases
    for line in cases:
        dialect, verdicts, sql = line.replace("<LF>", "\n").replace("<CR>", "\r").split(" | ", 2)
        kinds = KINDS | {"begin": "end" if dialect == "mysql" else "work"}
        found = [":".join(filter(None, one)) for one in parse(sql, is_mysql=dialect == "mysql")]
        assert found == [kinds.get(verdict, verdict) for verdict in verdicts.split()], line


def postgres_with(setting):
    parameters = {"standard_conforming_strings": setting}
    return SimpleNamespace(info=SimpleNamespace(parameter_status=parameters.get))


def mysql_with(flags):
    return SimpleNamespace(server_status=flags)


def test_the_servers_setting_decides_an_ambiguous_string():
    for dialect, sql, usual, inverted in [
        ("postgres", r"SELECT '\''; ROLLBACK --'", postgres_with("on"), postgres_with("off")),
        ("mysql", r"SELECT 'a\'; ROLLBACK -- '", mysql_with(1), mysql_with(513)),
    ]:
        Watch(dialect).before_statement(sql, usual)
        with pytest.raises(Misuse, match="would end"):
            Watch(dialect).before_statement(sql, inverted)


def test_only_a_known_write_counts_as_one():
    writes = ["REPLACE INTO a VALUES (1)", 'COPY s."a b" (c) FROM STDIN', "RESET ALL; CALL pay()"]
    others = ["RESET ALL", "COPY (SELECT c FROM a) TO STDOUT", "FETCH 1 FROM c", "SELECT 'DELETE';"]
    assert [sql for sql in writes + others if may_write(sql, is_mysql=False)] == writes
