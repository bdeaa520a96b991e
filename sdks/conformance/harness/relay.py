"""An HTTP server that records requests, passes them on, and loses what it is told to lose."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx

from . import PATIENCE

NOT_PASSED = {"connection", "content-encoding", "content-length", "host", "transfer-encoding"}
# It keeps no connection, because scenarios kill what it connects to.
CLIENT = httpx.Client(
    limits=httpx.Limits(max_connections=None, max_keepalive_connections=0),
    timeout=PATIENCE,
    trust_env=False,
    verify=False,
)


@dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes

    def send(self, url: str) -> httpx.Response:
        return CLIENT.request(self.method, url + self.path, headers=self.headers, content=self.body)


# Gets a request, and returns its answer; None closes the connection without one.
Rule = Callable[[Request], httpx.Response | None]


class Relay:
    """Without a `target` it is a service that answers with the body of the request."""

    def __init__(self) -> None:
        self.reset()
        self.is_passing = threading.Event()
        self.is_passing.set()
        relay = self

        class Handler(BaseHTTPRequestHandler):
            def relay(self) -> None:
                # Scenarios kill either side at any time.
                with suppress(OSError, httpx.TransportError):
                    relay.handle(self)

            do_GET = do_POST = do_PUT = do_DELETE = relay

            def log_message(self, format: str, *args: object) -> None:
                pass

        ThreadingHTTPServer.request_queue_size = 128
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        self.is_closed = False
        self.acceptor = threading.Thread(target=self.accept, daemon=True)
        self.acceptor.start()

    def accept(self) -> None:
        """Unlike `serve_forever`, it does not poll for its end."""
        while not self.is_closed:
            self.server.handle_request()

    def reset(self) -> None:
        self.target: str | None = None
        self.rule: Rule = self.forward
        self.requests: list[Request] = []

    def close(self) -> None:
        self.is_closed = True
        socket.create_connection(("127.0.0.1", self.server.server_port)).close()
        self.acceptor.join()
        self.server.server_close()

    def forward(self, request: Request) -> httpx.Response:
        if self.target:
            return request.send(self.target)
        json = {"content-type": "application/json"}
        return httpx.Response(200, headers=json, content=request.body or b"{}")

    def lose_first_answers(self) -> None:
        """Every different request arrives, but only its repetition is answered."""
        seen = set()

        def rule(request: Request) -> httpx.Response | None:
            answer, key = self.forward(request), (request.method, request.path, request.body)
            if key in seen or request.method == "GET":
                return answer
            seen.add(key)
            return None

        self.rule = rule

    @contextmanager
    def held(self) -> Iterator[None]:
        """Requests that arrive during the block wait for its end."""
        self.is_passing.clear()
        try:
            yield
        finally:
            self.is_passing.set()

    def of(self, gid: str) -> list[Request]:
        return [one for one in self.requests if one.headers.get("handfast-transaction") == gid]

    def handle(self, http: BaseHTTPRequestHandler) -> None:
        headers = {name.lower(): value for name, value in http.headers.items()}
        body = http.rfile.read(int(headers.get("content-length", 0)))
        headers = {name: value for name, value in headers.items() if name not in NOT_PASSED}
        request = Request(http.command, http.path, headers, body)
        self.is_passing.wait()
        self.requests.append(request)
        if answer := self.rule(request):
            http.send_response_only(answer.status_code)
            for name, value in answer.headers.items():
                if name not in NOT_PASSED:
                    http.send_header(name, value)
            http.send_header("Content-Length", str(len(answer.content)))
            # Java's client would reuse the connection, although the response is HTTP/1.0.
            http.send_header("Connection", "close")
            http.end_headers()
            http.wfile.write(answer.content)
