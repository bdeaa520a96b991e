"""Creates the SDK's tables, also while other processes do the same."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from .connection import Db
from .driver_errors import explain_missing_right

_CREATED = re.compile(r"CREATE (?:TABLE|INDEX) IF NOT EXISTS (\w+)")
_EXISTS = {
    # A table later in the search path may be another tenant's, unless the role can have no own.
    "postgres": "to_regclass(quote_ident(current_schema()) || '.{0}') IS NOT NULL "
    "OR to_regclass('{0}') IS NOT NULL AND NOT has_schema_privilege(current_schema(), 'CREATE')",
    "mysql": "EXISTS (SELECT 1 FROM information_schema.tables "
    "WHERE table_schema = DATABASE() AND table_name = '{0}')",
}


async def create_table(db: Db, sql: Mapping[str, Mapping[str, Sequence[str]]]) -> None:
    """`sql` has the table's `schema` for each database."""
    statements = sql[db.dialect]["schema"]
    if await _all_exist(db, statements):
        return
    if db.dialect == "postgres":
        # `IF NOT EXISTS` does not see a table that another transaction is creating. In one
        # statement, the lock also lasts on a connection that commits each statement by itself.
        # All SDKs take the same lock.
        lock = "PERFORM pg_advisory_xact_lock(hashtext('handfast_install'))"
        statements = [f"DO $$ BEGIN {'; '.join([lock, *statements])}; END $$"]
    try:
        await db.run(statements)
    except Exception as error:
        explain_missing_right(error, db.dialect)
        raise


async def _all_exist(db: Db, statements: Sequence[str]) -> bool:
    """Even with `IF NOT EXISTS`, a statement needs the right to create. SQLite has no rights."""
    created = [_CREATED.match(statement) for statement in statements]
    if db.dialect not in _EXISTS or not all(created):
        return False
    tests = [f"({_EXISTS[db.dialect].format(found[1])})" for found in created if found]
    return bool((await db.run([f"SELECT {' AND '.join(tests)}"])).rows[0][0])
