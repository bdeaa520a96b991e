"""A program that starts runs of one saga, and is also its worker."""

from typing import Any

from . import PATIENCE
from .application import ORDER
from .functions import Functions, Json
from .node import Node
from .program import Program
from .workers import worker_saga


class WorkerApplication:
    """Scenarios use it one after another, because starting a program takes longest of all."""

    def __init__(self, language: str, node: Node, functions: Functions) -> None:
        self.node, self.functions = node, functions
        self._language = language
        self.program = Program(language, node.url)
        self._is_working = False

    def declare(self, name: str, database_url: str, *branches: Json, **fields: object) -> None:
        self.saga = worker_saga(name, list(branches)) | fields
        self.fields: Json = {"sagas": [self.saga], "database": database_url}
        """What each command has."""
        self.fields |= {"hook": self.functions.relay.url, "timeout_ms": PATIENCE * 1000}

    def send(self, op: str, **fields: object) -> None:
        self.program.send(op, **self.fields | fields)

    def run(self, op: str, **fields: object) -> Any:
        self.send(op, **fields)
        return self.program.read()

    def work(self, **fields: object) -> None:
        assert (said := self.run("code_work", **fields)) == {"working": True}, said
        self._is_working = True

    def stop(self) -> None:
        if self._is_working:
            self._is_working = False
            assert (said := self.run("code_stop")) == {"working": False}, said

    def replace_program(self) -> None:
        self.program.kill()
        self.program = Program(self._language, self.node.url)
        self._is_working = False

    def gid(self, name: object) -> str:
        return f"{self.saga['name']}-{name}"

    def start(self, name: object, note: str = "", **fields: object) -> str:
        """The run must not be able to end at once, or else some programs report its outcome."""
        gid = self.gid(name)
        said = self.run("code_start", gid=gid, input=ORDER | {"note": note}, **fields)
        assert said == {"started": gid}, said
        return gid

    def called_gids(self) -> list[str]:
        return [call["gid"] for call in self.functions.calls if call["call"] == "do"]
