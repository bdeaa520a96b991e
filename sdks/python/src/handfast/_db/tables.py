"""Creates the SDK's tables, also while other processes do the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from .connection import Db


async def create_table(db: Db, sql: Mapping[str, Mapping[str, Sequence[str]]]) -> None:
    """`sql` has the table's `schema` for each database."""
    statements = sql[db.dialect]["schema"]
    if db.dialect == "postgres":
        # `IF NOT EXISTS` does not see a table that another transaction is creating. In one
        # statement, the lock also lasts on a connection that commits each statement by itself.
        # All SDKs take the same lock.
        lock = "PERFORM pg_advisory_xact_lock(hashtext('handfast_install'))"
        statements = [f"DO $$ BEGIN {'; '.join([lock, *statements])}; END $$"]
    await db.run(statements)
