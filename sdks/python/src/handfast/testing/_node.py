"""Starts, kills and restarts the process of a node."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from pathlib import Path

import httpx

from .._io import block
from .._link.node_calls import millis
from ..client import Handfast


def binary() -> str:
    """The path of the program. Raises `FileNotFoundError` if there is none."""
    found = shutil.which(os.environ.get("HANDFAST_BINARY") or "handfast")
    if found is None:
        raise FileNotFoundError("no `handfast` program: put it on the PATH, or set HANDFAST_BINARY")
    return found


class Node:
    """A node on a free loopback port with a temporary directory. It is ready when this returns.

    `resources` maps names to addresses; `settings` are those of `handfast serve --set`.
    Its clock runs as usual, and `advance` moves it ahead.
    """

    def __init__(
        self,
        resources: Mapping[str, str] | None = None,
        settings: Mapping[str, object] | None = None,
        *,
        timeout: float = 60,
    ) -> None:
        self._command = [binary(), "serve", "--json", "--test-clock"]
        for name, address in (resources or {}).items():
            self._command += ["--resource", f"{name}={address}"]
        for key, value in (settings or {}).items():
            text = str(value).lower() if isinstance(value, bool) else value
            self._command += ["--set", f"{key}={text}"]
        self._timeout = timeout
        self._process: subprocess.Popen[bytes] | None = None
        self.directory = Path(tempfile.mkdtemp(prefix="handfast-"))
        self.url = "http://127.0.0.1:0"
        try:
            self.start()
        except BaseException:
            self.close()
            raise

    def start(self) -> None:
        """Starts the node again after `kill`, with the same address and data."""
        if self._process is not None:
            raise RuntimeError("the node runs already: call `kill` first")
        listen = self.url.removeprefix("http://")
        command = [*self._command, "--listen", listen, "--data-dir", str(self.directory / "data")]
        # The developer's own settings must not point a test at real data.
        env = {name: text for name, text in os.environ.items() if not name.startswith("HANDFAST_")}
        with (self.directory / "log").open("wb") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env
            )
        end = time.monotonic() + self._timeout
        with httpx.Client(trust_env=False, verify=False) as http:
            while not self._is_ready(http):
                if self._process.poll() is not None or time.monotonic() > end:
                    self.kill()
                    raise RuntimeError(f"the node did not become ready:\n{self.log()}")
                time.sleep(0.01)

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
            clock = block(hf._link.json("POST", "/v1/clock:advance", body, once=True))
        return datetime.fromtimestamp(clock["now_ms"] / 1000, timezone.utc)

    def log(self) -> str:
        """What the node has logged since its last start."""
        return (self.directory / "log").read_text(errors="replace")

    def kill(self) -> None:
        """Ends the node as a crash would."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def pause(self) -> None:
        """Freezes the node. Its connections stay open."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Lets a paused node go on."""
        self._signal(signal.SIGCONT)

    def _signal(self, number: int) -> None:
        if self._process is not None:
            self._process.send_signal(number)

    def close(self) -> None:
        """Stops the node, which first finishes what it has decided, and removes its directory."""
        try:
            if self._process is not None:
                self.resume()
                self._process.terminate()
                self._process.wait(10)
        except subprocess.TimeoutExpired:
            pass
        finally:
            self.kill()
            shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
