"""An HTTP server that records its requests: a service for the node, or a stand-in for a node."""

import contextlib
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from handfast import Aborted, json


class Request(NamedTuple):
    method: str
    path: str
    headers: dict
    body: object


class Recorder:
    """`answer` returns a status and a JSON value, or `None` to cut the connection."""

    def __init__(self):
        self.requests = []
        self.answer = lambda request: (200, request.body or {})
        recorder = self

        class Handler(BaseHTTPRequestHandler):
            def handle(self):
                # A cancelled caller closes its connection before the response.
                with contextlib.suppress(ConnectionError):
                    super().handle()

            def handle_any(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                headers = {name.lower(): value for name, value in self.headers.items()}
                request = Request(self.command, self.path, headers, json.loads(body or "null"))
                recorder.requests.append(request)
                if answer := recorder.answer(request):
                    self.send_response(answer[0])
                    self.send_header("Content-Type", "application/json")
                    self.end_headers()
                    self.wfile.write(json.dumps(answer[1]).encode())

            do_GET = do_POST = do_PUT = do_DELETE = handle_any

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True).start()

    def paths(self):
        return [request.path for request in self.requests]

    def close(self):
        self._server.shutdown()
        self._server.server_close()


def eventually(condition):
    end, pause = time.monotonic() + 60, 0.01
    while not (value := condition()):
        assert time.monotonic() < end
        time.sleep(pause)
        pause = min(pause * 1.5, 0.2)
    return value


def ended(hf, gid):
    """The state in which a transaction ends everywhere."""
    eventually(lambda: hf.get(gid)["state"] in ("committed", "aborted", "mixed"))
    return hf.get(gid)["state"]


def start_run(hf, saga, input=None, gid=None):
    """The gid of a new run. On a busy node, a quick worker can abort it before the response."""
    try:
        return hf.start_saga(saga, input, gid).gid
    except Aborted as aborted:
        return aborted.gid
