"""The table `handfast_projection`, with a row for each version of a read model.

A version is `building`, then `swapping`, then `live`. The transaction that makes it `swapping`
ends all earlier versions. The views follow in another one, because MySQL cannot change them in the
same; after a crash, that is done again.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, NamedTuple

from .._db.connection import Db, adapt, resolved, transaction_async
from .._db.sql import PROJECTION
from .._db.tables import create_table

# Names become part of statements. With its version, a table's must fit into 63 bytes.
_NAME = re.compile(r"[a-z][a-z0-9_]{0,47}")


class Mismatch(Exception):
    """The stored position does not belong to this read model or this node."""


class Replaced(Mismatch):
    """A later version of the read model has taken over."""


class Row(NamedTuple):
    name: str
    version: int
    position: int
    state: str
    tables: list[str]


class Versions:
    """Without `tables`, a read model has only version 1, and is always live."""

    def __init__(self, source: Any, name: str, version: int, tables: Sequence[str]) -> None:
        if isinstance(tables, str):
            raise TypeError("`tables` is a string: give a list")
        if not all(map(_NAME.fullmatch, [name, *tables])):
            what = "`name` and `tables`" if tables else "`name`"
            raise ValueError(f"{what} must be up to 48 of a-z, 0-9 and _, and begin with a letter")
        if type(version) is not int or version < 1 or (version > 1 and not tables):
            raise ValueError("`version` is a whole number from 1, and needs `tables`")
        self.name, self.version, self.tables = name, version, list(tables)
        self._source = source

    async def open(self, create: Callable[[Any], object] | None) -> Row:
        """The row of this version. If there is none, it is made, with the tables."""
        async with self._alone() as (connection, db):
            await create_table(db, PROJECTION)
            await self._lock_sqlite(db)
            rows = await self._select(db, "all")
            self._check_others(rows)
            if not any(row[:2] == (self.name, self.version) for row in rows):
                # In MySQL, a crash may have left them.
                await self._drop_tables(db, self.tables, self.version)
                if create:
                    await resolved(create(connection))
                await self._run(db, "insert", tables=" ".join(self.tables))
            row = await self._lock(db)
        if row.tables != self.tables:
            raise Mismatch(f"`{self.name}` has other `tables` in this version: raise `version`")
        return row

    @asynccontextmanager
    async def locked(self) -> AsyncIterator[tuple[Any, Db, Row]]:
        """A transaction that holds the row of this version."""
        async with transaction_async(self._source) as connection:
            db = adapt(connection)
            await self._lock_sqlite(db)
            row = await self._lock(db)
            await db.require_transaction()
            yield connection, db, row

    async def write(self, db: Db, row: Row) -> None:
        await self._run(db, "write", position=row.position, state=row.state)

    async def replace_earlier(self, db: Db) -> int:
        """Ends the earlier versions at the commit, and returns how far they have come."""
        rows = await self._select(db, "lock_earlier")
        await self._run(db, "replace")
        return max((row.position for row in rows), default=0)

    async def swap(self) -> Row:
        """Gives the views to this version, and drops the tables of earlier ones."""
        async with self._alone() as (_, db):
            await self._lock_sqlite(db)
            row = await self._lock(db)
            if row.state == "swapping":
                for name in self.tables:
                    await self._run(db, "show", view=name, table=f"{name}__v{self.version}")
                for old in await self._select(db, "earlier"):
                    for name in old.tables:
                        if name not in self.tables:
                            await self._run(db, "drop_view", view=name)
                    await self._drop_tables(db, old.tables, old.version)
                # Not the position: in MySQL, the row is not locked any more.
                await self._run(db, "finish")
        return row._replace(state="live")

    @asynccontextmanager
    async def _alone(self) -> AsyncIterator[tuple[Any, Db]]:
        """A transaction during which no other process changes tables or views."""
        async with transaction_async(self._source) as connection:
            db = adapt(connection)
            if db.dialect != "mysql":
                await self._run(db, "alone")
                yield connection, db
                return
            # MySQL's lock and timeout belong to the connection, which goes back to a pool.
            [(timeout,)] = (await db.run(["SELECT @@SESSION.lock_wait_timeout"])).rows
            try:
                if await self._run(db, "alone") != [(1,)]:
                    raise TimeoutError("another read model is changing its tables")
                yield connection, db
            finally:
                # If this fails, the connection is broken, and has lost both.
                with suppress(Exception):
                    release = "DO RELEASE_LOCK(CONCAT('handfast_projection ', CRC32(DATABASE())))"
                    await db.run([release, f"SET SESSION lock_wait_timeout = {int(timeout)}"])

    async def _lock(self, db: Db) -> Row:
        rows = await self._select(db, "lock")
        if rows and rows[0].state != "replaced":
            return rows[0] if self.tables else rows[0]._replace(state="live")
        self._check_others(await self._select(db, "all"))
        raise Mismatch(f"the row of `{self.name}` in `handfast_projection` is gone")

    def _check_others(self, rows: list[Row]) -> None:
        for row in rows:
            if row.name != self.name:
                if shared := set(row.tables) & set(self.tables):
                    raise Mismatch(f"`{min(shared)}` belongs to the read model `{row.name}`")
            elif row.version > self.version and row.state != "building":
                raise Replaced(f"version {row.version} of `{self.name}` has taken over")

    async def _lock_sqlite(self, db: Db) -> None:
        # SQLite locks no rows. This update matches none, and takes the lock of the database.
        if db.dialect == "sqlite":
            await self._run(db, "replace", version=0)

    async def _drop_tables(self, db: Db, names: list[str], version: int) -> None:
        # Later tables may refer to earlier ones.
        for name in reversed(names):
            await self._run(db, "drop_table", table=f"{name}__v{version}")

    async def _select(self, db: Db, statement: str) -> list[Row]:
        rows = [
            Row(name, int(version), int(position), state, tables.split())
            for name, version, position, state, tables in await self._run(db, statement)
        ]
        if not all(_NAME.fullmatch(name) for row in rows for name in row.tables):
            raise Mismatch("`handfast_projection` has a row that cannot be read")
        return rows

    async def _run(self, db: Db, statement: str, **words: object) -> list[tuple[Any, ...]]:
        words = {"name": self.name, "version": self.version, **words}
        texts = PROJECTION[db.dialect][statement]
        return (await db.run([text.format(**words) for text in texts])).rows
