"""The process that renews a worker's leases while a function holds the interpreter's lock.

It runs as a script, with only the standard library. The first line of its input has the settings,
and each further line replaces the renewal to send. It writes a line for each response.
Times are those of `time.monotonic`, which all processes of a machine share.
"""

from __future__ import annotations

import contextlib
import functools
import http.client
import json
import os
import queue
import signal
import ssl
import sys
import threading
import time
from typing import Any
from urllib.parse import urlsplit

_LOOK_EVERY_SECONDS = 0.1


class _Renewer:
    def __init__(self, settings: dict[str, Any]) -> None:
        self._settings = settings
        self._newest_line = b""
        self._output: queue.SimpleQueue[dict[str, Any]] = queue.SimpleQueue()
        self._renewed_at = 0.0

    def run(self) -> None:
        # With a thread for each pipe, neither process ever waits for the other.
        for work in (self._read, self._write):
            threading.Thread(target=work, daemon=True).start()
        line = b""
        renewal: dict[str, Any] = {"running": []}
        while self._has_parent():
            if line is not self._newest_line:
                line = self._newest_line
                renewal = json.loads(line)
            is_due = renewal["running"] and time.monotonic() >= renewal["due_at"]
            if is_due and not self._is_parent_stopped():
                self._renew(renewal)
            time.sleep(_LOOK_EVERY_SECONDS)

    def _read(self) -> None:
        for line in sys.stdin.buffer:
            self._newest_line = line
        os._exit(0)

    def _write(self) -> None:
        while True:
            print(json.dumps(self._output.get()), flush=True)

    def _has_parent(self) -> bool:
        """The input does not end with the worker if a fork of it has inherited the pipe."""
        return os.name != "posix" or os.getppid() == self._settings["parent"]

    def _is_parent_stopped(self) -> bool:
        path = f"/proc/{self._settings['parent']}/stat"
        with contextlib.suppress(OSError), open(path, "rb") as status:
            return status.read().rpartition(b") ")[2].startswith(b"T")
        return False

    def _renew(self, renewal: dict[str, Any]) -> None:
        sent_at = time.monotonic()
        silent = sent_at - max(self._renewed_at, renewal["polled_at"])
        body = {**renewal["body"], "running": renewal["running"], "silent_ms": round(silent * 1000)}
        try:
            response = self._post(renewal, body)
            renewal["due_at"] = sent_at + response["lease_ms"] / 4000
        except (OSError, http.client.HTTPException, ValueError, LookupError, TypeError) as error:
            if isinstance(error, ssl.SSLCertVerificationError):
                self._output.put({"error": str(error)})
            renewal["address"] = (renewal["address"] + 1) % len(self._settings["urls"])
            renewal["due_at"] = sent_at + renewal["lease_ms"] / 20_000
            return
        self._renewed_at = sent_at
        stops = response.get("stop", [])
        lost = {stop["lease"] for stop in stops if stop["reason"] == "lost"}
        renewal["running"] = [lease for lease in renewal["running"] if lease not in lost]
        renewal["running"] += response.get("other_leases", [])
        self._output.put({"sent_at": sent_at, "polled_at": renewal["polled_at"], "stops": stops})

    def _post(self, renewal: dict[str, Any], body: dict[str, Any]) -> Any:
        url = urlsplit(self._settings["urls"][renewal["address"]])
        timeout = max(renewal["lease_ms"] / 3000, 1)
        connection = (
            http.client.HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
            if url.scheme == "https"
            else http.client.HTTPConnection(url.netloc, timeout=timeout)
        )
        with contextlib.closing(connection):
            connection.request("POST", url.path, json.dumps(body), renewal["headers"])
            return json.load(connection.getresponse())

    @functools.cached_property
    def _tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self._settings["ca_file"])


if __name__ == "__main__":
    # A signal may go to the whole group, and a stopping worker still needs its leases.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    try:
        _Renewer(json.loads(sys.stdin.buffer.readline())).run()
    finally:
        # An orderly exit would need the input's lock, which the reading thread holds.
        os._exit(0)
