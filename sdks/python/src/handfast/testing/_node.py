"""Starts, kills and restarts the process of a node."""

from __future__ import annotations

import functools
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx

from .. import wire
from .._io import block
from .._link.node_calls import millis
from ..client import Handfast
from ._process import Process


def binary() -> str:
    """The path of the program. Raises `FileNotFoundError` if there is none."""
    found = shutil.which(os.environ.get("HANDFAST_BINARY") or "handfast")
    if found is None:
        raise FileNotFoundError("no `handfast` program: put it on the PATH, or set HANDFAST_BINARY")
    return found


def _reserve_port(stack: ExitStack) -> int:
    """Keeps other sockets off a killed node's port. Only Linux lets the node share a held port."""
    if sys.platform != "linux":
        return 0
    held = stack.enter_context(socket.socket())
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return int(held.getsockname()[1])


class Node:
    """A node on a free loopback port with a temporary directory. It is ready when this returns.

    `resources` maps names to addresses; `settings` are those of `handfast serve --set`, and
    `config` is its file of settings. A `directory` of your own takes the data and the log, and is
    kept. `env` is that of `Process`. Its clock runs as usual, and `advance` moves it ahead.
    """

    process: Process
    """The process of its last start."""

    def __init__(
        self,
        resources: Mapping[str, str] | None = None,
        settings: Mapping[str, object] | None = None,
        *,
        timeout: float = 60,
        config: Path | None = None,
        directory: Path | None = None,
        env: Mapping[str, str] | None = None,
    ) -> None:
        self._command = [
            binary(),
            "serve",
            "--json",
            *(["--config", str(config)] if config else []),
        ]
        for name, address in (resources or {}).items():
            self._command += ["--resource", f"{name}={address}"]
        for key, value in {"test_clock": True, **(settings or {})}.items():
            text = str(value).lower() if isinstance(value, bool) else value
            self._command += ["--set", f"{key}={text}"]
        self._timeout, self._env = timeout, env
        with ExitStack() as stack:
            self.directory = directory or Path(tempfile.mkdtemp(prefix="handfast-"))
            if directory is None:
                stack.callback(shutil.rmtree, self.directory, ignore_errors=True)
            self.url = f"http://127.0.0.1:{_reserve_port(stack)}"
            self._launch()
            self._stack = stack.pop_all()

    def start(self) -> None:
        """Starts the node again after `kill`, with the same address and data."""
        if self.process.poll() is None:
            raise RuntimeError("the node runs already: call `kill` first")
        self._launch()

    def _launch(self) -> None:
        listen = self.url.removeprefix("http://")
        command = [*self._command, "--listen", listen, "--data-dir", str(self.directory / "data")]
        self.process = Process(command, self.directory / "log", env=self._env)
        try:
            with httpx.Client(trust_env=False, verify=False) as http:
                is_ready = functools.partial(self._is_ready, http)
                self.process.wait_until(is_ready, timeout=self._timeout, interval=0.01)
        except BaseException as error:
            self.kill()
            if isinstance(error, RuntimeError):
                raise RuntimeError(f"the node did not become ready:\n{self.log()}") from None
            raise

    def _is_ready(self, http: httpx.Client) -> bool:
        for line in self.log().split("\n")[:-1]:
            if '"message":"listening"' in line:
                self.url = json.loads(line)["url"]
                try:
                    return http.get(f"{self.url}/readyz").is_success
                except httpx.HTTPError:
                    return False
        return False

    def advance(self, by: float | timedelta, *, token: str | None = None) -> datetime:
        """Skips `by` seconds, and returns the node's time once the due timers have been taken."""
        body = {"by_ms": millis(by.total_seconds() if isinstance(by, timedelta) else by)}
        with Handfast(self.url, token=token, timeout=self._timeout) as hf:
            clock: wire.ClockTime = block(
                hf._link.json("POST", "/v1/clock:advance", body, once=True)
            )
        return datetime.fromtimestamp(clock["now_ms"] / 1000, UTC)

    def log(self) -> str:
        """What the node has logged since its last start."""
        return self.process.output()

    def kill(self) -> None:
        """Ends the node as a crash would."""
        self.process.kill()

    def pause(self) -> None:
        """Freezes the node. Its connections stay open."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Lets a paused node go on."""
        self.process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        """Stops the node, which first finishes what it has decided, and removes its directory."""
        with self._stack, suppress(subprocess.TimeoutExpired):
            self._stack.callback(self.kill)
            self.resume()
            self.process.terminate()
            self.process.wait(10)

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
