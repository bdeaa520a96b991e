"""Brings a program into a block with a leased gid.

A lease may lack a database just after the node's start, and a pool may have a connection that an
earlier scenario has cut. So `begin` repeats a block that such a fault has opened; `run` does not.
"""

import itertools
import os
import secrets
from pathlib import Path
from typing import Any

import httpx

from . import PATIENCE, eventually
from .database_relay import DatabaseRelay
from .databases import Database, MySql, Postgres
from .node import Node
from .program import Program
from .relay import Relay, Request

# No scenario waits for this, so none passes because the deadline has tidied up.
DEADLINE_MS = 600_000
LEASES, REPORTS = "/v1/session-leases", "/v1/session-leases:report"
IN_LEASED_GIDS = "-8f45-"


class World:
    """`ledger` and `shop` may decide, `stock` and `depot` may not, and `archive` gets no lease."""

    def __init__(self, directory: Path, service_url: str) -> None:
        server = os.environ["HANDFAST_TEST_POSTGRES"].split(",")[0]
        postgres = [Postgres(name, server) for name in ("ledger", "stock", "archive")]
        mysql = [MySql(name, os.environ["HANDFAST_TEST_MYSQL"]) for name in ("shop", "depot")]
        for one in postgres[:2]:
            one.let_node_lease()
        self.is_mariadb = mysql[0].is_mariadb
        self.databases: dict[str, Database] = {it.resource: it for it in [*postgres, *mysql]}
        self.relays = {name: DatabaseRelay(it.url) for name, it in self.databases.items()}
        resources = {"service": f"service+{service_url}"}
        for name, database in self.databases.items():
            database.let_node_end_connections()
            resources[name] = database.node_url
        self.node = Node(directory, resources, may_decide=["ledger", "shop"])

    def close(self) -> None:
        self.node.kill()
        for relay in self.relays.values():
            relay.close()


class Caller:
    """A program, and what passes between it and the node."""

    def __init__(self, world: World, language: str) -> None:
        self.world, self.network = world, Relay()
        self.program = Program(language, self.network.url)
        self._timeouts_ms = itertools.count(PATIENCE * 500)
        self._lease: Any = None
        self._last_gid = ""
        self.reset()

    def reset(self) -> None:
        """Another timeout gives a new client, which has neither a lease nor a refusal."""
        self._refused_begins: list[Request] = []
        self.timeout_ms, self.network.rule = next(self._timeouts_ms), self.pass_on
        for relay in self.world.relays.values():
            relay.lose(None)

    def close(self) -> None:
        self.program.kill()
        if not self.network.is_closed:
            self.network.close()

    def pass_on(self, request: Request) -> httpx.Response:
        response = request.send(self.world.node.url)
        if request.path == LEASES and response.is_success:
            self._lease = response.json()
        if response.status_code == 409 and response.json().get("code") == "take_lease":
            self._refused_begins.append(request)
        return response

    def requests(self) -> list[str]:
        """Those about the last block, each as its last word, such as `commit`."""
        sent = [one for one in self.network.requests if one not in self._refused_begins]
        paths = [one.path for one in sent if not one.path.startswith(LEASES)]
        return [path.replace(":", "/").split("/")[-1] for path in paths]

    def sent_to(self, path_end: str) -> list[Request]:
        return [one for one in self.network.requests if one.path.endswith(path_end)]

    def join(self, resource: str, *sql: str) -> Any:
        """Adds 10 to a new account."""
        self.world.databases[resource].account(self.account)
        add = f"UPDATE account SET balance = balance + 10 WHERE name = '{self.account}'"
        url = self.world.relays[resource].url
        return {"resource": resource, "database": url, "sql": [add, *sql]}

    def send(self, resources: list[str], sql: tuple[str, ...] = (), **fields: object) -> None:
        """Starts a block, whose first session also runs `sql`."""
        self.account, self._resources = f"n{secrets.token_hex(6)}", resources
        joins = [self.join(resources[0], *sql), *map(self.join, resources[1:])]
        self.network.requests.clear()
        fields |= {"deadline_ms": DEADLINE_MS, "timeout_ms": self.timeout_ms}
        self.program.send("session", joins=joins, **fields)

    def run(self, resources: list[str], **fields: Any) -> Any:
        self.send(resources, **fields)
        return self._note(self.program.read())

    def begin(self, resources: list[str], stop: str | None = None, **fields: Any) -> None:
        """Returns when a leased block is at the stop, by default that of its last join."""
        stop = stop or f"joined:{resources[-1]}"

        def attempt() -> bool:
            self.send(resources, stops=[stop], **fields)
            if self._note(self.program.read()) != {"at": stop}:
                return False
            if not self.requests():
                return True
            self.go()
            return False

        eventually(attempt)

    def go(self) -> Any:
        return self._note(self.program.go())

    def running_gid(self) -> str:
        prefix = self._lease["gid_prefix"]
        if not self._last_gid.startswith(prefix):
            return f"{prefix}{self._lease['first_number']}"
        return f"{prefix}{int(self._last_gid.removeprefix(prefix)) + 1}"

    def balances(self) -> set[int]:
        """Of the last block's accounts, once nothing holds them."""
        return {self.world.databases[name].balance(self.account) for name in self._resources}

    def shown_balances(self) -> set[int]:
        """What a reader sees now."""
        read = f"SELECT balance FROM account WHERE name = '{self.account}'"
        return {self.world.databases[name].run(read)[0][0] for name in self._resources}

    def _note(self, said: Any) -> Any:
        if IN_LEASED_GIDS in (said.get("gid") or ""):
            self._last_gid = said["gid"]
        return said
