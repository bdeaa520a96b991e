"""Carries the application's settings from a connection that the SDK must close to its successor.

MariaDB lets nobody else finish a prepared branch while its connection lives. Django, and a
`Connection` of SQLAlchemy, then connect again without a word.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable
from typing import Any

Settings = dict[str, object]
"""Each value, by the expression that reads it."""

_LOST = "a connection had to be replaced, and the new one may lack what was `SET` on it"
# The limit overrides `sql_select_limit`. The libraries set `autocommit`, and `USE` the other two.
_VARIABLES = """SELECT '@@', variable_name FROM information_schema.system_variables
WHERE variable_scope = 'SESSION' AND read_only = 'NO' AND NOT (session_value <=> global_value)
AND variable_name NOT IN ('autocommit', 'character_set_database', 'collation_database')
UNION ALL SELECT '@', variable_name FROM information_schema.user_variables
WHERE variable_value IS NOT NULL LIMIT 100000"""
_COMMANDS = {"current_role()": "SET ROLE", "database()": "USE"}
# A session's `begin` shortens timeouts, and keeps their values in variables with this prefix.
_KEPT = "handfast_"


def read_settings(driver: Any) -> Settings | None:
    """It goes past the library, and also works while a branch is prepared."""
    try:
        return _read(driver)
    except Exception as error:
        logging.getLogger("handfast").warning("%s: %s", _LOST, error)
        return None


def restore_settings(settings: Settings, connect: Callable[[], Any]) -> Settings | None:
    """Returns those that the new connection has come with."""
    try:
        driver = connect()
        own = _read(driver)
        with contextlib.closing(driver.cursor()) as cursor:
            for name in sorted(own.keys() - settings.keys()):
                cursor.execute(f"SET {name} = {'DEFAULT' if name.startswith('@@') else 'NULL'}")
            for name, value in settings.items():
                if value == own.get(name):
                    continue
                if command := _COMMANDS.get(name):
                    cursor.execute(f"{command} {_quoted(str(value)) if value else 'NONE'}")
                else:
                    cursor.execute(f"SET {name.replace('%', '%%')} = %s", [value])
    except Exception as error:
        logging.getLogger("handfast").warning("%s: %s", _LOST, error)
        return None
    return own


def _read(driver: Any) -> Settings:
    with contextlib.closing(driver.cursor()) as cursor:
        cursor.execute(_VARIABLES)
        found = {(sign, name.lower()) for sign, name in cursor.fetchall()}
        sources = {name: name for name in _COMMANDS}
        # In this order, a collation follows its character set.
        for sign, name in sorted(found):
            # Without its scope, an isolation level would be set for one transaction.
            variable = f"@@SESSION.{name}" if sign == "@@" else f"@{_quoted(name)}"
            if sign == "@@" and ("@", _KEPT + name) in found:
                sources[variable] = f"nullif(@{_KEPT}{name}, @@GLOBAL.{name})"
            elif not name.startswith(_KEPT):
                sources[variable] = variable
        cursor.execute(f"SELECT {', '.join(sources.values())} LIMIT 1")
        values = zip(sources, cursor.fetchone(), strict=True)
    return {name: value for name, value in values if value is not None or name in _COMMANDS}


def _quoted(name: str) -> str:
    return f"`{name.replace('`', '``')}`"
