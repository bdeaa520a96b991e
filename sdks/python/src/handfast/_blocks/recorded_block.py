"""The blocks of the test mode: local transactions or savepoints, with recorded deliveries."""

from __future__ import annotations

import re
from typing import Any

from .. import json, wire
from .._db.driver_errors import is_conflict
from .._fields.starts import started_saga
from .._link import test_mode
from .._link.node_calls import Link
from .._local.interface import Local, roll_back
from .._local.libraries import savepoint_in
from .._local.seals import unseal
from ..outcome import Committed
from ..template import map_strings
from .added_branch import Addition
from .open_transaction import Open
from .service_calls import Calls

_ESCAPED_BRACES = re.compile(r"\{\{'(\{\{?)'\}\}")


class RecordedBlock(Open):
    async def enter(self) -> None:
        self._begin()
        self._recorded = test_mode.recorded()
        self._deliveries: list[dict[str, Any]] = []
        self._views: list[wire.BranchView] = []
        self.is_open = True

    async def _begin_branch(self, name: str, resource: str, local: Local) -> Local:
        try:
            await local.check(may_adopt=self._may_adopt)
        except ValueError:
            local = savepoint_in(local)
            # This check refuses again, unless the open transaction can be the test's own.
            await local.check(may_adopt=self._may_adopt)
        unseal(local.db)
        try:
            await local.begin(None)
        except BaseException:
            await self.link.io.shielded(roll_back(local))
            raise
        return local

    def _require_calls(self) -> Calls:
        raise test_mode.needs_node("a call that another service joins")

    async def _send(self, addition: Addition) -> Any:
        name = addition.name
        sent = json.loads(addition.body or b"")
        branch = map_strings(sent, lambda text: _ESCAPED_BRACES.sub(r"\1", str(text)))
        resource = branch.get("resource", "")
        view: wire.BranchView = {"id": name, "name": name, "resource": resource, "state": "done"}
        if branch.keys() & {"if", "for_each", "require"}:
            raise test_mode.needs_node(f"the expression of `{name}`")
        if addition.kind == "deliver":
            self._deliveries.append(branch)
        elif addition.kind in ("step", "wait"):
            view["output"] = self._recorded._output_of(name)
        else:
            raise test_mode.needs_node(f"the branch `{name}`")
        self._views.append(view)
        return view.get("output")

    async def finish(self) -> None:
        try:
            for local in self._locals.values():
                if local.database == "postgres":
                    # After a swallowed error, `COMMIT` would roll back and report success.
                    await local.send(["SELECT 1"])
            for local in self._locals.values():
                await local.commit()
        except BaseException as error:
            await self._give_up(error, "a session could not commit")
            raise
        self.outcome = "committed"
        self.result = Committed(self._record("committed"))
        await self._end_locals()

    async def _send_abort(
        self, error: BaseException, what: str | None, headers: dict[str, str] | None = None
    ) -> wire.Transaction:
        seen = self._record("aborted")
        why = f"{what or 'the block failed'}: {type(error).__name__}"
        seen["reason"] = {"code": "caller_abort", "message": why, "retryable": is_conflict(error)}
        return seen

    def _record(self, outcome: wire.When) -> wire.Transaction:
        for branch in self._deliveries:
            if branch.get("when", "committed") != outcome:
                continue
            if saga := started_saga(branch):
                self._recorded._add_start(saga, branch["do"]["body"])
            else:
                self._recorded.delivered.append(_delivery_of(branch))
        return {"gid": self.gid, "outcome": outcome, "state": outcome, "branches": self._views}


class RecordedOutbox(RecordedBlock):
    def __init__(
        self, link: Link, gid: str | None, db: Any, is_async: bool, **options: Any
    ) -> None:
        super().__init__(link, gid, **options)
        self._db = db
        self._is_async = is_async

    async def enter(self) -> None:
        await super().enter()
        try:
            await self.join("", "", self._db, self._is_async)
        except BaseException as error:
            await self.exit(error)
            raise


def _delivery_of(branch: dict[str, Any]) -> test_mode.RecordedDelivery:
    do = branch.get("do", {})
    call: dict[str, Any] = {"call": do} if isinstance(do, str) else do
    message = branch.get("message") or call.get("message") or {}
    data = message.get("data", call.get("body"))
    return test_mode.RecordedDelivery(
        branch["name"], branch["resource"], call.get("call"), message.get("type"), data
    )
