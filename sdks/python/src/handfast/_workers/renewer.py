"""The worker's side of `renewer_main`. A thread could not renew without the interpreter's lock."""

from __future__ import annotations

import contextlib
import io
import json
import logging
import os
import subprocess
import sys
from pathlib import Path
from typing import Any, NamedTuple

from .. import wire

_log = logging.getLogger("handfast")

_SCRIPT = Path(__file__).with_name("renewer_main.py")


class Renewed(NamedTuple):
    """A successful renewal of the leases that the worker had after its poll of `polled_at`."""

    sent_at: float
    polled_at: float
    stops: list[wire.WorkerStop]


class Renewer:
    """If the process fails, this warns once, and the worker goes on without it."""

    def __init__(self) -> None:
        self._resources = contextlib.ExitStack()
        self._is_running = self._has_leases = self._is_quiet = False
        self._partial_line = b""

    def start(self, urls: list[str], ca_file: str | None) -> None:
        try:
            self._spawn()
        except OSError as error:
            self._warn(f"cannot start ({error})")
            return
        self._is_running = True
        self._send({"parent": os.getpid(), "urls": urls, "ca_file": ca_file or _public_ca_file()})

    def _spawn(self) -> None:
        # In a frozen or embedding program, the executable would start the application again.
        name = Path(sys.executable or "").name.lower()
        if getattr(sys, "frozen", False) or not ("python" in name or "pypy" in name):
            raise OSError("`sys.executable` is no Python interpreter")
        with contextlib.ExitStack() as its_ends:
            its_input, self._input = _pipe(its_ends, self._resources)
            self._output, its_output = _pipe(self._resources, its_ends)
            os.set_blocking(self._output.fileno(), False)
            command = [sys.executable, "-I", "-S", str(_SCRIPT)]
            self._process = subprocess.Popen(
                command, stdin=its_input, stdout=its_output, stderr=subprocess.DEVNULL
            )
        self._resources.callback(self._process.wait)
        self._resources.callback(self._process.kill)

    def update(self, renewal: dict[str, Any]) -> None:
        """Tells what to renew if no further update comes."""
        if self._is_running and (self._has_leases or renewal["running"]):
            self._has_leases = bool(renewal["running"])
            self._send(renewal)

    def take_renewals(self) -> list[Renewed]:
        """Those since the last call. It never waits."""
        data = self._output.read(1 << 16) if self._is_running else None
        if data == b"":
            self._note_end()
        if not data:
            return []
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        renewals = []
        for fields in map(json.loads, lines):
            if "error" in fields:
                self._warn(f"cannot reach the node ({fields['error']})")
            else:
                renewals.append(Renewed(**fields))
        return renewals

    def close(self) -> None:
        self._is_quiet = True
        self._is_running = False
        self._resources.close()

    def _send(self, fields: dict[str, Any]) -> None:
        data = json.dumps(fields).encode() + b"\n"
        try:
            while data:
                data = data[self._input.write(data) :]
        except OSError, ValueError:
            self._note_end()

    def _note_end(self) -> None:
        self._is_running = False
        self._warn("has ended")

    def _warn(self, event: str) -> None:
        if not self._is_quiet:
            self._is_quiet = True
            _log.warning(
                "the process that renews this worker's leases %s, so a function that holds the GIL "
                "for long loses its call: set the resource's `lease_ms` above that time",
                event,
            )


def _pipe(
    reader: contextlib.ExitStack, writer: contextlib.ExitStack
) -> tuple[io.FileIO, io.FileIO]:
    """Without a buffer, which a fork would write a second time."""
    source, sink = os.pipe()
    return reader.enter_context(io.FileIO(source)), writer.enter_context(io.FileIO(sink, "w"))


def _public_ca_file() -> str | None:
    """The authorities that httpx has loaded. Python itself finds those of the environment."""
    certifi = sys.modules.get("certifi")
    if certifi is None or os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR"):
        return None
    return str(certifi.where())
