"""Finds the statements of a string that end a transaction or concern a savepoint."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

# PostgreSQL continues a string, with its escapes, at a quote that follows a line break.
_CONTINUATION = r"[ \t\f\v]*(?:--[^\n\r]*)?[\n\r](?:\s|--[^\n\r]*[\n\r])*"
# A semicolon, and everything that can hide one. An unclosed quote reaches to the end.
_POSTGRES_TOKENS = re.compile(
    r"(?P<comment>--[^\n\r]*|/\*)|;|\"[^\"]*\"?|"
    rf"(?P<string>(?<![\w$])[eE]'(?:[^'\\]+|\\.|'(?:{_CONTINUATION})?')*'?|'[^']*'?|"
    r"(?<![\w$])(?P<tag>\$(?:[^\W\d]\w*)?\$).*?(?:(?P=tag)|\Z))",
    re.DOTALL,
)
# The server runs what is inside `/*! … */`, so only its two ends are comments.
_MYSQL_TOKENS = re.compile(
    r"(?P<comment>(?:--(?=\s)|#)[^\n]*|/\*M?!\d*|\*/(?!\*)|/\*.*?(?:\*/|\Z))|;|`[^`]*`?|"
    r"(?P<string>'(?:[^'\\]+|\\.)*'?|\"(?:[^\"\\]+|\\.)*\"?)",
    re.DOTALL,
)
# `standard_conforming_strings = off` and NO_BACKSLASH_ESCAPES invert what a backslash does to a
# quote: every string is as one with `E`, or a backslash takes no character with it.
_INVERTED_TOKENS = {
    _POSTGRES_TOKENS: re.compile(
        _POSTGRES_TOKENS.pattern.replace(r"(?<![\w$])[eE]'", "'"), re.DOTALL
    ),
    _MYSQL_TOKENS: re.compile(_MYSQL_TOKENS.pattern.replace(r"\\.", r"\\"), re.DOTALL),
}
_NO_BACKSLASH_ESCAPES = 512  # A flag of MySQL's protocol.
_QUOTED_NAME = re.compile(r'"[^"]*"')
_COMMENT_MARKS = re.compile(r"/\*|\*/")

_ROWS = re.compile(r"\s*(SELECT|INSERT|UPDATE|DELETE)\s", re.IGNORECASE)
_SAVEPOINT = re.compile(
    r"(?:(?P<begin>SAVEPOINT)|(?P<release>RELEASE)|ROLLBACK\s+(?:(?:WORK|TRANSACTION)\s+)?TO)\b\s*"
    r"(?:SAVEPOINT\b\s*)?(?P<name>\"[^\"]+\"|`[^`]+`|[\w$]+)",
    re.IGNORECASE,
)
_ENDS = re.compile(r"(COMMIT|END|ROLLBACK|ABORT|PREPARE\s+TRANSACTION)\b", re.IGNORECASE)
# MariaDB does commit before it creates a temporary sequence.
_COMMITS_NOTHING = r"CREATE\s+(OR\s+REPLACE\s+)?TEMPORARY\s+TABLE\b|DROP\s+(TEMPORARY|PREPARE)\b"
_ENDS_IN_MYSQL = re.compile(
    rf"(?!{_COMMITS_NOTHING})"
    r"(BEGIN|START|CREATE|ALTER|DROP|RENAME|TRUNCATE|LOCK|GRANT|REVOKE|OPTIMIZE|REPAIR|CHECK|FLUSH|"
    r"RESET|(UN)?INSTALL|ANALYZE\s+(\w+\s+)?TABLES?|XA\s+(END|PREPARE|COMMIT|ROLLBACK)|"
    r"(CACHE|LOAD)\s+INDEX|SET\s+PASSWORD|"
    r"SET\b.*(?<![^@]@)\bautocommit(?=\s*:?=(?!\s*(0|OFF|FALSE)\b)))\b",
    re.IGNORECASE | re.DOTALL,
)
# PostgreSQL only stores such a body. Its last part is `END`.
_FUNCTION_BODY = re.compile(r"CREATE\b.*\bBEGIN\s+ATOMIC\b(?!\s+END\b)", re.IGNORECASE | re.DOTALL)
# MariaDB runs such a block at once.
_COMPOUND = re.compile(r"(BEGIN\s+NOT\s+ATOMIC|IF|CASE|LOOP|WHILE|REPEAT|FOR)\b", re.IGNORECASE)
_ENDS_IN_COMPOUND = re.compile(
    r";\s*(BEGIN\s*(;|\Z|WORK\b)|(FLUSH|RESET)\s)|"
    r"\b(LOCK|ANALYZE|OPTIMIZE|REPAIR|CHECK|FLUSH)\s+(LOCAL\s+|NO_WRITE_TO_BINLOG\s+)?"
    r"(TABLES?|LOGS|PRIVILEGES|STATUS)\b|"
    r"(?<![\w$@.`])(COMMIT|ROLLBACK|START\s+TRANSACTION|ALTER|RENAME|GRANT|REVOKE|"
    rf"TRUNCATE(?!\s*\()|(?!{_COMMITS_NOTHING})(CREATE|DROP))(?![\w$])",
    re.IGNORECASE,
)


class Statement(NamedTuple):
    """`kind` is `work`, `end`, or one of `savepoint`, `release` and `rollback_to` with a `name`."""

    kind: str
    name: str | None = None


_WORK, _END = Statement("work"), Statement("end")


def is_plain_work(sql: str) -> bool:
    """Tells the usual string quickly: one statement that reads or writes rows."""
    return ";" not in sql and bool(_ROWS.match(sql))


def inverts_backslashes(driver: Any) -> bool:
    """Whether the server has reported such a setting to this connection of a driver."""
    if status := getattr(getattr(driver, "info", None), "parameter_status", None):
        return bool(status("standard_conforming_strings") == "off")
    return bool(getattr(driver, "server_status", 0) & _NO_BACKSLASH_ESCAPES)


def parse(sql: str, *, is_mysql: bool, is_inverted: bool = False) -> list[Statement]:
    """What each statement of the string does to the transaction."""
    if is_plain_work(sql):
        return [_WORK]
    usual = _classify_all(_split(sql, is_mysql), is_mysql)
    # An end stays one, because MySQL runs the statements before a malformed one.
    if ("\\'" not in sql and '\\"' not in sql) or _END in usual:
        return usual
    if is_inverted or _is_malformed(sql, is_mysql):
        return _classify_all(_split(sql, is_mysql, is_inverted=True), is_mysql)
    return usual


def _is_malformed(sql: str, is_mysql: bool) -> bool:
    # An open quote or comment swallows the added semicolon.
    *parts, unclosed = _split(f"{sql}\n;", is_mysql)
    # MySQL allows a backslash outside quotes, in `\N`.
    return bool(unclosed) or (not is_mysql and "\\" in _QUOTED_NAME.sub("", "".join(parts)))


def _classify_all(codes: Iterator[str], is_mysql: bool) -> list[Statement]:
    parts = filter(None, (code.strip() for code in codes))
    statements = []
    for code in parts:
        if is_mysql and _COMPOUND.match(code):
            # Only a full parser could find its end, so it takes the rest of the string.
            ends = _ENDS_IN_COMPOUND.search(";".join([code, *parts]))
            statements.append(Statement("end" if ends else "work"))
            break
        if not is_mysql and _FUNCTION_BODY.match(code):
            next((part for part in parts if part.upper() == "END"), None)
        statements.append(_classify(code, is_mysql))
    return statements


def texts(sql: str) -> list[str]:
    """The statements of a string for PostgreSQL, without comments."""
    parts = _split(sql, is_mysql=False, keeps_strings=True)
    return list(filter(None, (part.strip() for part in parts)))


def _classify(code: str, is_mysql: bool) -> Statement:
    if found := _SAVEPOINT.match(code):
        kind = "savepoint" if found["begin"] else "release" if found["release"] else "rollback_to"
        name = found["name"]
        keeps_case = not is_mysql and name.startswith('"')
        return Statement(kind, (name if keeps_case else name.lower()).strip('"`'))
    ends = _ENDS.match(code) or (is_mysql and _ENDS_IN_MYSQL.match(code))
    return Statement("end" if ends else "work")


def _split(
    sql: str, is_mysql: bool, *, keeps_strings: bool = False, is_inverted: bool = False
) -> Iterator[str]:
    """The parts between semicolons, without comments and with empty strings."""
    tokens = _MYSQL_TOKENS if is_mysql else _POSTGRES_TOKENS
    if is_inverted:
        tokens = _INVERTED_TOKENS[tokens]
    pieces, at = [], 0
    while token := tokens.search(sql, at):
        pieces.append(sql[at : token.start()])
        at = _end_of_comment(sql, token.start()) if token[0] == "/*" else token.end()
        if token[0] == ";":
            yield "".join(pieces)
            pieces = []
        else:
            is_emptied = token["string"] and not keeps_strings
            pieces.append(" " if token["comment"] else "''" if is_emptied else token[0])
    yield "".join(pieces) + sql[at:]


def _end_of_comment(sql: str, start: int) -> int:
    """PostgreSQL's comments nest."""
    depth = 0
    for mark in _COMMENT_MARKS.finditer(sql, start):
        depth += 1 if mark[0] == "/*" else -1
        if depth == 0:
            return mark.end()
    return len(sql)
