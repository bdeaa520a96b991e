"""The actions of a block, for the conformance program of the Python SDK."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from python_api import (
    IS_ASYNC,
    Json,
    OwnError,
    client,
    commit_alone,
    done,
    entered,
    execute,
    http,
    outside_if_told,
    run_blocking,
)

import handfast


class Actions:
    """Application code that catches every error and continues."""

    def __init__(self, block: Any, command: Json) -> None:
        self.sessions: dict[str | None, Any] = {}
        self.report: Json = {"raised": []} if {"actions", "streamed"} & command.keys() else {}
        self._block = block

    async def run(self, owner: Json, field: str = "actions") -> None:
        for action in owner.get(field, []):
            try:
                await self._run_one(action, self.sessions.get(action.get("join")))
            except Exception:
                self.report["raised"].append(action["id"])

    async def _run_one(self, action: Json, db: Any) -> None:
        if action["do"] == "sql" and "database" in action:
            await commit_alone(action["database"], [action["statement"]], action)
        elif action["do"] == "sql":
            with outside_if_told(action):
                await execute(db, [action["statement"]])
        elif action["do"] == "start_saga":
            with outside_if_told(action):
                await done(client(10_000).start_saga(action["saga"], None, action["gid"]))
        elif action["do"] == "deliver":
            data = action["data"]
            for field, (text, template) in action.get("templates", {}).items():
                data = data | {field: handfast.Template("{{text}}" + template, text=text)}
            await done(self._block.deliver(action["resource"], action["type"], data))
        elif action["do"] == "step":
            fields = {"body": {"amount": 30}, "undo": "POST /refunds"}
            step = self._block.step(action["id"], action["resource"], "POST /charges", **fields)
            assert await done(step) == fields["body"]
        elif action["do"] == "call":
            await self._call(action)
        elif action["do"] == "savepoint":
            async with entered(db.begin_nested()):
                await self.run(action)
                if "beside" in action:
                    await self._run_beside(action)
                if action.get("fail"):
                    raise OwnError
        else:
            await done(getattr(db, action["do"])())

    async def _run_beside(self, action: Json) -> None:
        if IS_ASYNC:
            await asyncio.create_task(self.run(action, "beside"))
        else:
            with ThreadPoolExecutor(1) as pool:
                pool.submit(run_blocking, self.run(action, "beside")).result()

    async def _call(self, action: Json) -> None:
        headers, responses = self._block.headers(), []
        statuses, bodies = (self.report.setdefault(name, []) for name in ("statuses", "responses"))
        for _ in range(action.get("times", 1)):
            statuses.append(None)
            bodies.append(None)
            response = await done(http().post(action["url"], json=action["body"], headers=headers))
            statuses[-1], bodies[-1] = response.status_code, response.text
            with contextlib.suppress(ValueError):
                bodies[-1] = response.json()
            responses.append(
                self._block.joined(response) if action.get("report", True) else response
            )
        for response in responses:
            response.raise_for_status()
