"""No string, comment or body hides a statement, or counts as one."""

from pathlib import Path

from handfast._local.statements import parse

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
