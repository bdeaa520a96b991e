"""Counts threads across the processes of a server, with locks on files, which a crash frees."""

from __future__ import annotations

import os
import socket
import tempfile


class Slots:
    """One thread's use of the `count` slots with this name. It holds at most one."""

    def __init__(self, name: str, count: int) -> None:
        self._name, self._count = name, count
        self._held: int | None = None

    @property
    def is_held(self) -> bool:
        return self._held is not None

    def take(self) -> bool:
        """Returns false if others hold all slots."""
        for index in range(self._count):
            if self._held is None:
                self._held = self._lock(index, is_shared=False)
        return self.is_held

    def has_taken(self, least: int) -> bool:
        """Whether so many slots are held, by any thread."""
        free = 0
        for index in range(self._count):
            if (file := self._lock(index, is_shared=True)) is not None:
                _unlock(file)
                free += 1
            if self._count - free < least:
                return False
        return True

    def release(self) -> None:
        if self._held is not None:
            _unlock(self._held)
            self._held = None

    def _lock(self, index: int, *, is_shared: bool) -> int | None:
        import fcntl

        # Containers can share a temporary directory, and have the same process ids.
        name = f"handfast-{socket.gethostname()}-{os.getuid()}-{self._name}-{index}"
        path = os.path.join(tempfile.gettempdir(), name)
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        try:
            fcntl.flock(file, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except OSError as error:
            os.close(file)
            if isinstance(error, BlockingIOError):
                return None
            raise
        return file


def _unlock(file: int) -> None:
    import fcntl

    # Closing alone would leave the lock to a child that was forked meanwhile.
    fcntl.flock(file, fcntl.LOCK_UN)
    os.close(file)
