"""An open transaction that the commit of one local transaction decides."""

from __future__ import annotations

from typing import Any

from .. import barrier
from .._db.driver_errors import is_refusal
from .._link.node_calls import Link
from .._local.enclosing import outside_transaction
from .._local.interface import abandon
from .._local.libraries import local_of
from ..errors import Aborted, AlreadyCommitted, Unknown
from ..outcome import unknown
from .open_transaction import Open
from .work import log, settle


class OpenOutbox(Open):
    """Sends `:abort` only while it is certain that the local transaction has not committed."""

    def __init__(
        self, link: Link, gid: str | None, db: Any, is_async: bool, **options: Any
    ) -> None:
        super().__init__(link, gid, **options)
        self._is_async = is_async
        self._local = local_of(db, is_async)

    async def enter(self) -> None:
        await self._local.check(may_adopt=self._may_adopt)
        await super().enter()
        self._locals[""] = self._local
        try:
            with outside_transaction():
                await self._local.begin(None)
            await self._watch("SAVEPOINT")
        except BaseException as error:
            await self.exit(error)
            raise

    async def _watch(self, verb: str) -> None:
        """After a swallowed deadlock MySQL goes on in a new transaction, without this savepoint."""
        if self._local.database == "mysql":
            await self._local.send([f"{verb} handfast_outbox"])

    async def finish(self) -> None:
        local = self._local
        # The mark comes last: in PostgreSQL it fails after a swallowed error, whereas `COMMIT`
        # would roll back and report success.
        try:
            await self._watch("RELEASE SAVEPOINT")
            if self._is_async:
                await barrier.mark_async(self.gid, local.db)
            else:
                barrier.mark(self.gid, local.db)
        except barrier.Marked:
            await self.link.io.shielded(local.roll_back())
            raise AlreadyCommitted((await self._commit()).transaction) from None
        except BaseException as error:
            await self._give_up(error, "the mark could not be written")
            raise
        await self.link.io.shielded(self._commit_locally())

    async def _commit_locally(self) -> None:
        local = self._local
        try:
            await local.commit()
        except BaseException as error:
            if is_refusal(error):
                await self._give_up(error, "the database refused to commit")
                raise
            await abandon(local, self._has_committed)
            if not isinstance(error, Exception):
                raise
            why = "the local commit gave no answer; Handfast asks the database at the deadline"
            raise unknown(self.link, self.gid, why) from error
        await self._release()

    async def _release(self) -> None:
        try:
            self.result = await self._commit()
        except Unknown as error:
            self.outcome = "committed"
            log.warning("the messages of `%s` leave at its deadline: %s", self.gid, error.why)
        except Aborted as error:
            self.outcome = "unknown"
            why = "the local transaction has committed, but somebody aborted its messages"
            raise unknown(self.link, self.gid, why, error.transaction) from error
        finally:
            await settle(self._local)
