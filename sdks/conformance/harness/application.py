"""A program that serves sagas in code, and the branches that scenarios declare."""

import hashlib
import hmac
import time
from dataclasses import dataclass, replace
from typing import Any

from . import SECRET, eventually
from .databases import Database
from .functions import Functions, Json
from .node import Node
from .program import Program
from .relay import Relay, Request

HOUR_MS = 3_600_000
ORDER = {"note": "{{gid}} :-{{", "count": 2, "price": "12345678901234567890.10", "lines": []}
PAID = {"name": "paid", "kind": "wait", "signal": "payment", "within_ms": HOUR_MS}
ABORT = {"name": "never", "kind": "wait", "require": "input.count < 0"}
QUICK = {"retry": {"first_ms": 10}, "undo_retry": {"first_ms": 10}}
ONCE = QUICK | {"retry": {"attempts": 1}}
TWICE = QUICK | {"retry": {"attempts": 2, "first_ms": 10}}
ABORTS = {"on_exhausted": "abort"}
NO_UNDO = {"undo": False, "compensation": "none"}


def step(name: str, **fields: object) -> Json:
    return {"name": name, "function": "transaction", "undo": True, **fields}


def external(name: str, **fields: object) -> Json:
    return step(name, function="external", **fields)


def with_body(call: Request, body: bytes) -> Request:
    """The node's call with another body, signed again."""
    now = str(int(time.time()))
    names = ["transaction", "branch", "call", "attempt"]
    headers = [call.headers[f"handfast-{name}"] for name in names]
    lines = [now, call.method, call.path, *headers, hashlib.sha256(body).hexdigest()]
    code = hmac.digest(SECRET.encode(), "\n".join(lines).encode(), "sha256").hex()
    signature = {"handfast-signature": f"t={now},v1={code}"}
    return replace(call, body=body, headers=call.headers | signature)


@dataclass
class Application:
    """Each has a prefix of its own, so that it meets no runs of other scenarios."""

    program: Program
    node: Node
    service: Relay
    functions: Functions
    database: Database
    name: str

    def saga(self, *branches: Json, version: int = 1) -> Json:
        fields = {"name": self.name, "version": version, "deadline_ms": 24 * HOUR_MS}
        return fields | {"branches": branches}

    def run(self, op: str, *sagas: Json, program: Program | None = None, **fields: object) -> Any:
        return (program or self.program).run(op, prefix=f"/{self.name}", sagas=sagas, **fields)

    def serve(self, *sagas: Json, program: Program | None = None) -> str:
        fields = {"database": self.database.url, "hook": self.functions.relay.url}
        served = self.run("code_serve", *sagas, program=program, secret=SECRET, **fields)
        self.service.target = f"http://127.0.0.1:{served['port']}"
        return self.service.target

    def register(self, *sagas: Json, **fields: Any) -> Any:
        return self.run("code_register", *sagas, database=self.database.url, **fields)

    def deploy(self, *sagas: Json, program: Program | None = None) -> str:
        assert self.register(*sagas) == {"newer": []}
        return self.serve(*sagas, program=program)

    def start(self, saga: Json, gid: str | None = None, **input: object) -> None:
        gid = gid or self.name
        # If a quick run ended before the node has responded, the client would report its outcome.
        with self.service.held():
            said = self.run("code_start", saga, gid=gid, input=ORDER | input)
        assert said == {"started": gid}, said

    def begin(self, *branches: Json, **input: Any) -> None:
        self.deploy(self.saga(*branches))
        self.start(self.saga(*branches), **input)

    def play(self, *branches: Json, **input: object) -> Any:
        self.begin(*branches, **input)
        return self.node.ended(self.name)

    def await_no_open_runs(self) -> None:
        """The list can show a run as open for a moment after it has ended."""
        path = f"/v1/transactions?saga={self.name}&state=open"
        eventually(lambda: not self.node.http.get(path).json()["transactions"])

    def pay(self, gid: str | None = None, data: object = None) -> None:
        path = f"/v1/transactions/{gid or self.name}:signal"
        self.node.http.post(path, json={"name": "payment", "data": data}).raise_for_status()

    def write(self, amount: int, **response: object) -> Json:
        return {"sql": [f"INSERT INTO entry VALUES ('{self.name}', {amount})"], **response}

    def entries(self) -> list[int]:
        return self.database.entries(self.name)
