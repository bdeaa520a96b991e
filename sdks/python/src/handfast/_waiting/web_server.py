"""Finds the WSGI server of this process. WSGI itself does not say how many requests it can run."""

from __future__ import annotations

import functools
import os
import select
import socketserver
import sys
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class WebServer:
    """The threads, in one process or several, that take their requests from the same queue."""

    id: str
    """The same in all those processes."""
    threads: int
    has_queue: Callable[[], bool]
    """Whether a request waits for one of the threads."""


def current() -> WebServer | None:
    """`None` if the server has no limit, or is not known."""
    try:
        return None if sys.platform == "win32" else _find(os.getpid())
    except (AttributeError, KeyError):
        # A version of the server with other attributes must not fail the request.
        return None


@functools.cache
def _find(pid: int) -> WebServer | None:
    uwsgi: Any = sys.modules.get("uwsgi")
    if hasattr(uwsgi, "numproc"):
        master = uwsgi.masterpid() or uwsgi.started_on
        has_queue = functools.partial(_has_connection, uwsgi.sockets)
        return WebServer(str(master), uwsgi.numproc * uwsgi.cores, has_queue)
    # No server offers its object to the application, but its main loop is on some thread's stack.
    for innermost in sys._current_frames().values():
        for frame, _ in traceback.walk_stack(innermost):
            describe = _MAIN_LOOPS.get((frame.f_globals.get("__name__", ""), frame.f_code.co_name))
            if describe and (server := describe(frame.f_locals["self"], str(pid))):
                return server
    return None


def _has_connection(listeners: Sequence[Any]) -> bool:
    poll = select.poll()
    for listener in listeners:
        poll.register(listener, select.POLLIN)
    return bool(poll.poll(0))


def _gunicorn_processes(worker: Any, pid: str) -> WebServer:
    has_queue = functools.partial(_has_connection, worker.sockets)
    # With `reuse_port`, each process has a queue of its own.
    if worker.cfg.reuse_port:
        return WebServer(pid, 1, has_queue)
    return WebServer(str(worker.ppid), worker.cfg.workers, has_queue)


def _gunicorn_threads(worker: Any, pid: str) -> WebServer:
    """A process accepts connections even if all its threads are busy, and others are not."""
    threads = worker.cfg.threads
    return WebServer(pid, threads, lambda: worker.nr_conns > threads)


def _waitress(dispatcher: Any, pid: str) -> WebServer:
    return WebServer(pid, len(dispatcher.threads), lambda: bool(dispatcher.queue))


def _development_server(server: Any, pid: str) -> WebServer | None:
    is_wsgi = hasattr(server, "app") or hasattr(server, "application")
    if not is_wsgi or type(server).process_request is not socketserver.BaseServer.process_request:
        return None
    return WebServer(pid, 1, functools.partial(_has_connection, [server]))


_MAIN_LOOPS: dict[tuple[str, str], Callable[[Any, str], WebServer | None]] = {
    ("gunicorn.workers.sync", "run"): _gunicorn_processes,
    ("gunicorn.workers.gthread", "run"): _gunicorn_threads,
    ("waitress.task", "handler_thread"): _waitress,
    ("socketserver", "serve_forever"): _development_server,
}
