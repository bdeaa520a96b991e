"""One worker that a scenario makes sick, with its functions' bodies and its way to the node."""

import json
import secrets
import threading
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import httpx

from . import PATIENCE, eventually
from .application import ORDER
from .functions import Json
from .program import Program
from .relay import Relay, Request
from .topology import Topology
from .workers import worker_saga


class Ward:
    """Scenarios use it one after another, because starting a program takes longest of all."""

    def __init__(self, language: str, topology: Topology, database_url: str) -> None:
        self._language = language
        self._database_url = database_url
        self.topology = topology
        self.network = Relay()
        self.network.rule = self._pass
        self._hook = Relay()
        self._hook.rule = self._respond
        self._gates: dict[str, threading.Event] = {}
        self.program = Program(language, self.network.url)
        self.reset()

    def reset(self) -> None:
        self.open(*self._gates)
        self._gates = {}
        self._prefix = f"n{secrets.token_hex(6)}"
        self.rules: dict[str, Callable[[str], Json]] = {}
        """From a call such as `do charge` to the hook's response for a gid."""
        self.calls: list[Json] = []
        self.arrivals: dict[str, list[Request]] = defaultdict(list)
        """The requests that have reached each gate."""
        self.leases: dict[tuple[str, str], str] = {}
        """The newest lease of each gid and call."""
        self.dropped_renewals: set[str] = set()
        self.renewed: set[str] = set()
        """The leases in the worker's last waiting request."""
        self.settled: dict[str, Json] = {}

    def saga(self, name: str, *branches: Json, **fields: object) -> Json:
        return worker_saga(f"{self._prefix}-{name}", list(branches)) | fields

    def work(self, *sagas: Json, **fields: object) -> None:
        self._work = {"sagas": sagas, "database": self._database_url, "hook": self._hook.url}
        self._work |= {"timeout_ms": PATIENCE * 1000, **fields}
        assert (said := self.program.run("code_work", **self._work)) == {"working": True}, said

    def restart_if_dead(self) -> None:
        """The new worker may die before it responds."""
        while not self.program.is_running():
            self.replace_program()
            self.program.send("code_work", **self._work)
            self.program.lines.get(timeout=PATIENCE)

    def replace_program(self) -> None:
        self.program.kill()
        self.program = Program(self._language, self.network.url)

    def stop(self) -> None:
        self.open(*self._gates)
        assert (said := self.program.run("code_stop")) == {"working": False}, said

    def close(self) -> None:
        self.program.kill()
        self.open(*self._gates)
        self.network.close()
        self._hook.close()

    def gate(self, name: str) -> str:
        """A URL that responds only after `open`."""
        self._gates.setdefault(name, threading.Event())
        return f"{self._hook.url}/{name}"

    def open(self, *names: str) -> None:
        for name in names:
            self._gates[name].set()

    def start(self, saga: Json, name: object = "run") -> str:
        gid = f"{saga['name']}-{name}"
        body = {"gid": gid, "input": ORDER, "wait": "none"}
        self.topology.ask("POST", f"/v1/sagas/{saga['name']}:run", body)
        return gid

    def command(self, gid: str, verb: str, **body: object) -> None:
        self.topology.ask("POST", f"/v1/transactions/{gid}:{verb}", body)

    def show(self, gid: str) -> Any:
        return self.topology.ask("GET", f"/v1/transactions/{gid}")

    def has_ended(self, gid: str) -> bool:
        return self.show(gid)["state"] in ("committed", "aborted", "mixed")

    def end_of(self, gid: str) -> str:
        eventually(lambda: self.has_ended(gid))
        return self.show(gid)["state"]

    def queue_of(self, saga: Json) -> Json:
        queues = self.topology.ask("GET", "/v1/workers")["queues"]
        return next((one for one in queues if one["saga"] == f"{saga['name']}@1"), {})

    def calls_of(self, gid: str) -> list[str]:
        return [f"{one['call']} {one['step']}" for one in self.calls if one["gid"] == gid]

    def _respond(self, request: Request) -> httpx.Response:
        if request.method == "GET":
            self.arrivals[request.path[1:]].append(request)
            self._gates[request.path[1:]].wait()
            return httpx.Response(200, json={})
        given = json.loads(request.body)
        self.calls.append(given)
        rule = self.rules.get(f"{given['call']} {given['step']}")
        return httpx.Response(200, json=rule(given["gid"]) if rule else {})

    def _pass(self, request: Request) -> httpx.Response:
        url = self.topology.nodes[0].url
        if not request.path.endswith(":poll"):
            return request.send(url)
        poll = json.loads(request.body)
        if poll.get("wait_ms"):
            self.renewed = set(poll.get("running") or [])
        if poll.get("running"):
            poll["running"] = [one for one in poll["running"] if one not in self.dropped_renewals]
        response = replace(request, body=json.dumps(poll).encode()).send(url)
        if response.is_success:
            orders = response.json()
            for call in orders.get("calls", []):
                self.leases[call["gid"], f"{call['verb']} {call['step']}"] = call["lease"]
            for result in poll.get("results") or []:
                if result["lease"] not in orders.get("send_again", []):
                    self.settled[result["lease"]] = result
        return response
