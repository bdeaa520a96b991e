"""A program that a test starts, waits for and kills."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any


class Process(subprocess.Popen[bytes]):
    """A `Popen` that appends its output to the file `log`.

    Without `env`, it gets this process's variables, except those that begin with `HANDFAST_`.
    """

    def __init__(
        self,
        command: Sequence[str | Path],
        log: Path,
        *,
        env: Mapping[str, str] | None = None,
        **options: Any,
    ) -> None:
        if env is None:
            # The developer's own settings must not point a test at real data.
            env = {key: text for key, text in os.environ.items() if not key.startswith("HANDFAST_")}
        with log.open("ab") as file:
            self._log, self._log_start = log, file.tell()
            super().__init__(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=env, **options
            )

    def output(self) -> str:
        """What it has written so far."""
        return self._log.read_bytes()[self._log_start :].decode(errors="replace")

    def wait_until[T](
        self, is_ready: Callable[[], T | None], *, timeout: float = 120, interval: float = 0.05
    ) -> T:
        """Returns the first true result. Raises `RuntimeError` if it ends first, or on timeout."""
        end = time.monotonic() + timeout
        while self.poll() is None:
            if result := is_ready():
                return result
            if time.monotonic() > end:
                break
            time.sleep(interval)
        raise RuntimeError(f"{self._log.stem} did not become ready:\n{self.output()}")

    def kill(self) -> None:
        """Ends it as a crash would, and waits for that."""
        super().kill()
        self.wait()
