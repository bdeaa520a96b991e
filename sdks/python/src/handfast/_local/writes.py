"""Tells statements that only read from those that may write or lock rows."""

from __future__ import annotations

import functools
import logging
import re

from .statements import _split

_log = logging.getLogger("handfast")

_READS = re.compile(
    r"[(\s]*(SELECT|WITH|VALUES|TABLE|SHOW|EXPLAIN|DESCRIBE|PRAGMA|"
    r"SET|RESET|BEGIN|SAVEPOINT|RELEASE|ROLLBACK|COMMIT|PREPARE|XA)\b",
    re.IGNORECASE,
)
# A procedure counts as a write, because its work would otherwise be lost while its step is done.
_WRITES = re.compile(
    r"(REPLACE|CREATE|ALTER|DROP|RENAME|TRUNCATE|GRANT|REVOKE|COMMENT|REFRESH|NOTIFY|LOCK|"
    r"LOAD\s+(DATA|XML)|COPY\s+[^\s(]+(\s*\([^)]*\))?\s*FROM|CALL|DO|EXECUTE)\b",
    re.IGNORECASE,
)
_VERB = re.compile(r"[A-Za-z]+")
_QUOTED_NAMES = re.compile(r'"[^"]*"|`[^`]*`')
_WRITES_IN_A_QUERY = re.compile(
    r"(?<![\w$.@])(INSERT|UPDATE|DELETE|MERGE|FOR\s+(KEY\s+)?SHARE|SHARE\s+MODE)(?![\w$]|\s*\()",
    re.IGNORECASE,
)
_LOCKS = re.compile(r"\b(FOR\s+((NO\s+)?KEY\s+)?(UPDATE|SHARE)|SHARE\s+MODE)\b", re.IGNORECASE)


def may_write(sql: str, *, is_mysql: bool) -> bool:
    """It cannot see what a function does that a query calls."""
    parts = (_QUOTED_NAMES.sub("x", part).strip() for part in _split(sql, is_mysql))
    return any(map(_is_write, parts))


def _is_write(code: str) -> bool:
    if _WRITES.match(code) or _WRITES_IN_A_QUERY.search(code):
        return True
    if not _READS.match(code) and (verb := _VERB.search(code)):
        _warn_once(verb[0].upper())
    return False


@functools.lru_cache(maxsize=256)
def _warn_once(verb: str) -> None:
    _log.warning(
        "a statement with `%s` runs outside the transaction of its step or block. If it writes, "
        "that is no part of the work: use the function's `db`, or a session while it is joined",
        verb,
    )


def needs_commit(sql: str, *, is_mysql: bool) -> bool:
    """As `may_write`, but a query that only locks rows loses nothing in a rollback."""
    return may_write(_LOCKS.sub("", sql), is_mysql=is_mysql)
