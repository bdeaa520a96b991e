"""Programs that call each other, and the places at which a scenario holds their work."""

import json
import threading
from collections import defaultdict
from typing import Any

import httpx

from . import PATIENCE, SECRET, TOKEN
from .program import Program
from .relay import Relay, Request


class Programs:
    """Keeps the programs that survive a scenario, because starting one takes longest of all."""

    def __init__(self, node_url: str, database_url: str) -> None:
        self._node_url, self._database_url = node_url, database_url
        self._callers: dict[str, list[Program]] = defaultdict(list)
        self._servers: dict[tuple[str, str], tuple[Program, str]] = {}

    def callers(self, language: str, count: int) -> list[Program]:
        running = [one for one in self._callers[language] if one.is_running()]
        running += [Program(language, self._node_url) for _ in range(count - len(running))]
        self._callers[language] = running
        return running[:count]

    def server(self, language: str, token: str = TOKEN) -> tuple[Program, str]:
        """A program that serves, and its address."""
        found = self._servers.get((language, token))
        if found is None or not found[0].is_running():
            program = Program(language, self._node_url, token)
            fields = {"database": self._database_url, "secret": SECRET}
            port = program.run("serve", **fields, timeout_ms=PATIENCE * 1000)["port"]
            found = self._servers[language, token] = program, f"http://127.0.0.1:{port}"
        return found

    def kill(self) -> None:
        for program in [one for some in self._callers.values() for one in some]:
            program.kill()
        for program, _ in self._servers.values():
            program.kill()


class Gate:
    """Holds the threads of a relay until the scenario opens it."""

    def __init__(self) -> None:
        self.reached, self.opened = threading.Event(), threading.Event()

    def hold(self) -> None:
        self.reached.set()
        self.opened.wait(PATIENCE)


class Network:
    """Carries all requests: to the node, to the called service, and from its stops.

    A gate's place is a stop of the called service, `request`, `response` or `commit`.
    """

    def __init__(self, node_url: str) -> None:
        self.to_node, self.to_callee = Relay(), Relay()
        self._node_url = node_url
        self.gates: dict[tuple[str, str], Gate] = {}
        self.reset()

    def reset(self) -> None:
        for gate in self.gates.values():
            gate.opened.set()
        self.gates = {}
        self.responses: dict[str, httpx.Response] = {}
        self.to_node.reset()
        self.to_callee.reset()
        self.to_node.target = self._node_url
        self.to_node.rule, self.to_callee.rule = self._pass_to_node, self.pass_to_callee

    def close(self) -> None:
        self.to_node.close()
        self.to_callee.close()

    def gate(self, gid: str, place: str) -> Gate:
        return self.gates.setdefault((gid, place), Gate())

    def stops_url(self, gid: str) -> str:
        return f"{self.to_callee.url}/stops/{gid}"

    def node_requests(self, gid: str) -> list[Request]:
        return [one for one in self.to_node.requests if gid in one.path or gid.encode() in one.body]

    def commit_body(self, gid: str) -> Any:
        return next(
            json.loads(one.body) for one in self.node_requests(gid) if ":commit" in one.path
        )

    def pass_to_callee(self, request: Request) -> httpx.Response:
        if request.path.startswith("/stops/"):
            self._hold(*request.path.replace("%3A", ":").split("/")[2:])
            return httpx.Response(200)
        gid = request.headers["handfast-join"].split("/")[0]
        self._hold(gid, "request")
        response = self.responses[gid] = self.to_callee.forward(request)
        self._hold(gid, "response")
        return response

    def _pass_to_node(self, request: Request) -> httpx.Response:
        self._hold(*request.path.rpartition("/")[2].rpartition(":")[::2])
        return self.to_node.forward(request)

    def _hold(self, gid: str, place: str) -> None:
        if gate := self.gates.get((gid, place)):
            gate.hold()
