"""The real node, which scenarios kill and start again."""

import secrets
import signal
import socket
import subprocess
from pathlib import Path
from typing import Any

import httpx

from . import PATIENCE, SCOPED_TOKEN, SECRET, TOKEN, WRITE_TOKEN, eventually


def reserve_port() -> socket.socket:
    """A port that refuses connections. Only a server with SO_REUSEADDR, like the node, gets it."""
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return held


class Node:
    def __init__(self, binary: str, directory: Path, resources: dict[str, str]) -> None:
        self.binary, self.directory = binary, directory
        self.reserved = reserve_port()
        self.port: int = self.reserved.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"
        self.http = httpx.Client(
            base_url=self.url,
            headers={"Authorization": f"Bearer {TOKEN}"},
            timeout=PATIENCE,
            trust_env=False,
            verify=False,
        )
        files = {"token": TOKEN, "scoped": SCOPED_TOKEN, "write": WRITE_TOKEN, "secret": SECRET}
        for name, content in files.items():
            (directory / name).touch(0o600)
            (directory / name).write_text(content)
        self.cluster = f"c{secrets.token_hex(3)}"
        lines = [
            f'cluster = "{self.cluster}"',
            f'listen = "127.0.0.1:{self.port}"',
            "recovery_interval_ms = 1000",
            "test_clock = true",
            '[auth.tokens.suite]\nrole = "operate"\ntoken_file = "token"',
            '[auth.tokens.writer]\nrole = "write"\ntoken_file = "write"',
            '[auth.tokens.scoped]\nrole = "write"\ntoken_file = "scoped"',
            'resources = ["shop"]\nprefixes = ["shop-"]',
        ]
        for name, url in resources.items():
            lines.append(f'[resources.{name}]\nurl = "{url}"')
            if url.startswith("service+"):
                lines.append('signing_secret_file = "secret"')
        (directory / "handfast.toml").write_text("\n".join(lines))
        self.start()

    def start(self) -> None:
        with (self.directory / "node.log").open("a") as log:
            command = [self.binary, "serve", "--config", "handfast.toml"]
            self.process = subprocess.Popen(command, cwd=self.directory, stderr=log, env={})
        eventually(self.is_ready)

    def is_ready(self) -> bool:
        assert self.process.poll() is None, (self.directory / "node.log").read_text()
        try:
            return self.http.get("/readyz").is_success
        except httpx.TransportError:
            return False

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def advance(self, by_ms: int) -> None:
        """Skips time, for every transaction of this node."""
        self.http.post("/v1/clock:advance", json={"by_ms": by_ms}).raise_for_status()

    def ended(self, gid: str) -> Any:
        """The transaction, once every branch has applied its decision."""

        def look() -> Any:
            shown = self.http.get(f"/v1/transactions/{gid}").json()
            return shown.get("state") in ("committed", "aborted", "mixed") and shown

        return eventually(look)

    def waits_at(self, gid: str, branch: str) -> None:
        """Returns once the run waits there for a signal or a time."""

        def look() -> bool:
            shown = self.http.get(f"/v1/transactions/{gid}").json()
            return any(wait["branch"] == branch for wait in shown.get("waiting", []))

        eventually(look)
