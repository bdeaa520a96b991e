"""Copies of a running program, for a language whose programs are slow to start."""

import os
import signal
import socket
import subprocess
import threading
from pathlib import Path

from . import PATIENCE


class Original:
    """A program that has loaded its libraries, and only forks. It ends with this process."""

    def __init__(self, command: list[str], directory: Path, variables: dict[str, str]) -> None:
        self._requests, other_end = socket.socketpair()
        self._lock = threading.Lock()
        self._requests.settimeout(PATIENCE)
        with other_end:
            self._process = subprocess.Popen(
                [*command, "forks"], cwd=directory, env=variables, stdin=other_end
            )

    def fork(self, *values: str) -> Copy:
        (its_input, stdin), (stdout, its_output) = os.pipe(), os.pipe()
        with self._lock:
            socket.send_fds(self._requests, [" ".join(values).encode()], [its_input, its_output])
            os.close(its_input)
            os.close(its_output)
            return Copy(self, int(self._response()), stdin, stdout)

    def await_halt(self, pid: int) -> None:
        """Returns once this copy has stopped or ended. Only its parent can wait for that."""
        with self._lock:
            self._requests.sendall(str(pid).encode())
            self._response()

    def _response(self) -> bytes:
        try:
            response = self._requests.recv(64)
        except TimeoutError:
            # A late response would be taken for that of the next request.
            self._requests.close()
            raise
        assert response, f"the program ended with {self._process.wait()}"
        return response


class Copy:
    """Stands in for a `subprocess.Popen`."""

    def __init__(self, original: Original, pid: int, stdin: int, stdout: int) -> None:
        self.original, self.pid = original, pid
        self.stdin, self.stdout = os.fdopen(stdin, "wb"), os.fdopen(stdout, "rb")

    def send_signal(self, number: signal.Signals) -> None:
        os.kill(self.pid, number)
