"""A node on a directory, or the two nodes of a cluster, which a scenario kills and pauses."""

import os
import secrets
import signal
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx

from handfast import testing

from . import SECRET, TOKEN, eventually

TOPOLOGIES = ["directory", "cluster", "spread"]
TAKEOVER_MS = 2000
# In seconds. A lease outlasts a take-over.
LEASE = 5


class NodeProcess:
    """Unlike `Node`, it may end at a kill point before it is ready."""

    def __init__(self, log: Path, settings: list[str]) -> None:
        # This keeps other sockets off the port while the node is dead.
        self._port = socket.socket()
        self._port.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._port.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{self._port.getsockname()[1]}"
        self.url, self._log = f"http://{address}", log
        self._command = [testing.binary(), "serve", "--listen", address]
        self._command += [word for setting in settings for word in ("--set", setting)]
        self.start()

    def start(self, point: str | None = None, pauses: bool = False) -> None:
        self.point, self.pauses = point, pauses
        variables = {"SUITE_TOKEN": TOKEN, "SUBJECTS_KEY": SECRET * 2}
        variables |= {"HANDFAST_KILL_AT": point} if point else {}
        variables |= {"HANDFAST_TEST_PAUSE": "1"} if pauses else {}
        self.process = testing.Process(self._command, self._log, env=variables)

    def has_halted(self) -> bool:
        """Whether it has ended or is paused."""
        if self.process.poll() is not None:
            return True
        flags = os.WSTOPPED | os.WNOHANG | os.WNOWAIT
        with suppress(ChildProcessError):
            return os.waitid(os.P_PID, self.process.pid, flags) is not None
        return True

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        eventually(self.has_halted)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.process.kill()

    def close(self) -> None:
        self.kill()
        self._port.close()


class Topology:
    def __init__(self, kind: str, directory: Path, store_url: str) -> None:
        self.kind = kind
        settings = ["auth.tokens.suite.role=operate", "auth.tokens.suite.token_env=SUITE_TOKEN"]
        settings += ["resources.workers.url=worker:"]
        settings += [f"resources.workers.lease_ms={LEASE * 1000}"]
        if kind == "directory":
            settings += [f"data_dir={directory / 'data'}"]
        else:
            settings += [f"store.url={store_url}", f"store.schema=s{secrets.token_hex(4)}"]
            settings += ["store.durability=single", "store.subjects_key_env=SUBJECTS_KEY"]
            settings += [f"store.takeover_after_ms={TAKEOVER_MS}"]
        names = "a" if kind == "directory" else "ab"
        self.nodes = [NodeProcess(directory / f"{name}.log", settings) for name in names]
        self._http = httpx.Client(
            headers={"Authorization": f"Bearer {TOKEN}"}, trust_env=False, verify=False
        )

    def form(self) -> None:
        if self.kind == "spread":
            eventually(self._are_all_members)
            self.ask("POST", "/v1/cluster:spread")
        self.await_all_nodes()

    def try_asking(self, method: str, path: str, body: object = None, seconds: float = 10) -> Any:
        """The first success of any node, or `None`."""
        for node in self.nodes:
            if (found := self._request(node, method, path, body, seconds)) is not None:
                return found
        return None

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Repeats the request, because a starved cluster may change its owner at any time."""
        return eventually(lambda: self.try_asking(method, path, body))

    def owner(self) -> NodeProcess:
        return eventually(lambda: next(filter(self.is_owner, self.nodes), None))

    def is_owner(self, node: NodeProcess) -> bool:
        return self._status(node).get("role") == "owner"

    def has_rejoined(self, node: NodeProcess) -> bool:
        """Whether a woken node serves again, which it cannot while the other one has halted."""
        is_serving = self._request(node, "GET", "/v1/sagas", None, 5) is not None
        return is_serving or any(one.has_halted() for one in self.nodes)

    def await_take_over(self, halted: NodeProcess) -> None:
        """Returns once the other node has all the work, or has halted too."""

        def look(other: NodeProcess) -> bool:
            has_blocks = self.kind != "spread" or self._blocks(other) == 256
            return other.has_halted() or (self.is_owner(other) and has_blocks)

        eventually(lambda: all(look(node) for node in self.nodes if node is not halted))

    def await_all_nodes(self) -> None:
        self.owner()
        if self.kind == "spread":
            eventually(lambda: all(self._blocks(node) == 128 for node in self.nodes))
        elif self.kind == "cluster":
            eventually(self._are_all_members)

    def close(self) -> None:
        for node in self.nodes:
            node.close()
        self._http.close()

    def _are_all_members(self) -> bool:
        roles = [self._status(node).get("role", "") for node in self.nodes]
        return sorted(roles) == ["owner", "standby"]

    def _blocks(self, node: NodeProcess) -> int:
        status = self._status(node)
        own = [one for one in status.get("nodes", []) if one["name"] == status["node"]]
        return sum(one.get("share", {}).get("blocks", 0) for one in own)

    def _status(self, node: NodeProcess) -> Any:
        return self._request(node, "GET", "/v1/cluster", None, 5) or {}

    def _request(
        self, node: NodeProcess, method: str, path: str, body: object, seconds: float
    ) -> Any:
        if node.has_halted():
            return None
        with suppress(httpx.TransportError):
            response = self._http.request(method, node.url + path, json=body, timeout=seconds)
            assert response.status_code not in (400, 401, 403, 422), response.text
            return response.json() if response.is_success else None
        return None
