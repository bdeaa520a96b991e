"""Tells statements that only read from those that may write or lock rows."""

from __future__ import annotations

import re

from .statements import _split

_READS = re.compile(
    r"[(\s]*(SELECT|WITH|VALUES|TABLE|SHOW|EXPLAIN|DESCRIBE|PRAGMA|"
    r"SET|BEGIN|SAVEPOINT|RELEASE|ROLLBACK)\b",
    re.IGNORECASE,
)
_QUOTED_NAMES = re.compile(r'"[^"]*"|`[^`]*`')
_WRITES_IN_A_QUERY = re.compile(
    r"(?<![\w$.@])(INSERT|UPDATE|DELETE|MERGE|FOR\s+(KEY\s+)?SHARE|SHARE\s+MODE)(?![\w$]|\s*\()",
    re.IGNORECASE,
)
_LOCKS = re.compile(r"\b(FOR\s+((NO\s+)?KEY\s+)?(UPDATE|SHARE)|SHARE\s+MODE)\b", re.IGNORECASE)


def may_write(sql: str, *, is_mysql: bool) -> bool:
    """It cannot see what a function does that a query calls."""
    parts = (_QUOTED_NAMES.sub("x", part).strip() for part in _split(sql, is_mysql))
    return any(not _READS.match(code) or _WRITES_IN_A_QUERY.search(code) for code in parts if code)


def needs_commit(sql: str, *, is_mysql: bool) -> bool:
    """As `may_write`, but a query that only locks rows loses nothing in a rollback."""
    return may_write(_LOCKS.sub("", sql), is_mysql=is_mysql)
