"""A transfer between two services that have a database each, and the servers that it needs."""

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx

from . import PATIENCE, eventually
from .databases import Database, MySql, Postgres
from .node import Node
from .program import Program
from .relay import Relay, Request, Rule
from .services import Network, Programs

# No scenario waits for this: it moves the node's clock.
DEADLINE_MS = 600_000


class World:
    """Has a node of its own, whose clock scenarios can move, and which may end connections."""

    def __init__(self, directory: Path, service: Relay) -> None:
        self.ledger = Postgres("ledger", os.environ["HANDFAST_TEST_POSTGRES"].split(",")[0])
        self.shop = MySql("shop", os.environ["HANDFAST_TEST_MYSQL"])
        resources = {"service": f"service+{service.url}"}
        for database in (self.ledger, self.shop):
            database.let_node_end_connections()
            resources[database.resource] = database.node_url
        self.service = service
        self.node = Node(directory, resources)
        self.network = Network(self.node.url)
        self.programs = Programs(self.network.to_node.url, self.ledger.url)

    def pass_deadlines(self) -> None:
        self.node.advance(DEADLINE_MS + 1000)

    def has_prepared(self) -> bool:
        ids = self.ledger.prepared() + self.shop.prepared()
        return any(f"_{self.node.cluster}_" in id for id in ids)


class Transfer:
    """The caller takes 10 in its database. The called service adds 10, and sends a message."""

    def __init__(self, world: World, gid: str, *, is_reversed: bool = False) -> None:
        self.world, self.gid = world, gid
        self.source, self.target = (world.ledger, world.shop)[:: -1 if is_reversed else 1]
        for database in (self.source, self.target):
            database.account(gid)
        tell = {"id": "tell", "do": "deliver", "resource": "service", "type": "Moved", "data": {}}
        self.body = {"joins": [self.join(self.target, 10)], "actions": [tell]}
        url = f"{world.network.to_callee.url}/joined"
        self.call = {"id": "call", "do": "call", "url": url, "body": self.body}
        self.fields = {"gid": gid, "deadline_ms": DEADLINE_MS, "timeout_ms": PATIENCE * 1000}
        self.fields |= {"joins": [self.join(self.source, -10)], "actions": [self.call]}

    def join(self, database: Database, amount: int) -> dict[str, Any]:
        sql = [f"UPDATE account SET balance = balance + {amount} WHERE name = '{self.gid}'"]
        return {"resource": database.resource, "database": database.url, "sql": sql}

    def call_first(self, **body: object) -> dict[str, Any]:
        """Adds an earlier call, which goes to `/first`. Its service gets this body."""
        url = f"{self.world.network.to_callee.url}/first"
        first = {"id": "first", "do": "call", "url": url, "body": {"joins": []} | body}
        self.fields["actions"].insert(0, first)
        return first

    def route(self, first: Rule | None = None, second: Rule | None = None) -> None:
        """Sets the gateway's rules for the two calls. By default it passes them on."""

        def rule(request: Request) -> httpx.Response | None:
            chosen = (first if request.path == "/first" else second) or passed
            return chosen(replace(request, path="/joined"))

        passed = self.world.network.pass_to_callee
        self.world.network.to_callee.rule = rule

    def savepoint(self, *actions: object, **more: object) -> dict[str, Any]:
        """An action that is rolled back in the caller's database."""
        own = {"id": "savepoint", "do": "savepoint", "join": self.source.resource, "fail": True}
        return own | {"actions": list(actions)} | more

    def run(self, caller: Program, **more: object) -> Any:
        return caller.run("session", **self.fields | more)

    def start(self, caller: Program, stop: str) -> None:
        self.caller, self.gate, network = caller, None, self.world.network
        is_callers, self.place = stop.startswith("caller-"), stop.removeprefix("caller-")
        if self.place == "joined":
            self.place += f":{(self.source if is_callers else self.target).resource}"
        if not is_callers:
            self.gate = network.gate(self.gid, self.place)
            self.body["stops_url"] = network.stops_url(self.gid)
        caller.send("session", **self.fields, stops=[self.place] * is_callers)

    def await_stop(self) -> None:
        if self.gate:
            eventually(lambda: self.gate.reached.is_set() or not self.caller.lines.empty())
            assert self.gate.reached.is_set(), self.caller.read()
        else:
            line = self.caller.read()
            assert line == {"at": self.place}, line

    def go(self) -> None:
        if self.gate:
            self.gate.opened.set()
        elif self.caller.is_running():
            self.caller.write("{}")

    def outcome(self) -> str:
        """Fails unless both databases and the message agree with the node."""
        state = self.world.node.ended(self.gid)["state"]
        balances = self.source.balance(self.gid), self.target.balance(self.gid)
        found = (state, *balances, bool(self.world.service.of(self.gid)))
        whole = [("committed", 90, 110, True), ("aborted", 100, 100, False)]
        assert found in whole, (self.gid, found)
        return state
