"""The HTTP server for a worker's liveness and readiness probes."""

from __future__ import annotations

import contextlib
import re
import socket
import socketserver
from collections.abc import Callable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler

from .executor import start_thread

Address = tuple[str, int]


def parse_address(text: str) -> Address:
    found = re.fullmatch(r"(\[.+\]|[^:/]+):([0-9]{1,5})", str(text))
    if not found or int(found[2]) > 65535:
        raise ValueError(f"`health_address` is `{text}`: write HOST:PORT, such as 0.0.0.0:8081")
    return found[1].strip("[]"), int(found[2])


@contextlib.contextmanager
def serving(address: Address, checks: Mapping[str, Callable[[], bool]]) -> Iterator[None]:
    """`checks` has a function for each path."""

    class Handler(BaseHTTPRequestHandler):
        timeout = 10

        def do_GET(self) -> None:
            check = checks.get(self.path.partition("?")[0])
            self.send_response_only(404 if check is None else 200 if check() else 503)
            self.send_header("content-length", "0")
            self.end_headers()

        def handle(self) -> None:
            # A probe that has timed out has closed its connection.
            with contextlib.suppress(OSError):
                super().handle()

        def log_message(self, format: str, *args: object) -> None:
            pass

    # `HTTPServer` would look up the host's name.
    class Server(socketserver.ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    try:
        server = Server(address, Handler)
    except OSError as error:
        cause = f"the worker cannot listen at its `health_address` ({error.strerror})"
        raise OSError(error.errno, f"{cause}: use a free port of this host") from error
    with server:
        start_thread(server.serve_forever, ignores_breakpoints=True)
        try:
            yield
        finally:
            server.shutdown()
