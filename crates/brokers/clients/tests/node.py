"""The node under test, and a service for its sagas."""

import json
import os
import subprocess
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from handfast import testing

HANDFAST = os.environ["HANDFAST_BINARY"]
ENVIRONMENT = {name: text for name, text in os.environ.items() if not name.startswith("HANDFAST_")}
PATIENCE_SECONDS = 120
http = build_opener(ProxyHandler({}))


def unique():
    return "n" + uuid.uuid4().hex[:16]


def until(find):
    end, pause = time.monotonic() + PATIENCE_SECONDS, 0.1
    while not (found := find()):
        assert time.monotonic() < end, "it has not happened in time"
        time.sleep(pause)
        pause = min(pause * 1.2, 0.5)
    return found


class Node:
    def __init__(self, directory):
        self.directory, self.launcher = directory, None

    def start(self, url, resources=None, replies=None, settings=(), **subscriptions):
        """Starts it with a broker `bus`. A subscription reads that, unless it says otherwise."""
        lines = [*settings] + [
            f"resources.{name}.url = '{at}'"
            for name, at in {"bus": url, **(resources or {})}.items()
        ]
        lines += [f"resources.bus.replies = '{replies}'"] if replies else []
        for name, fields in subscriptions.items():
            for key, value in {"resource": "bus", **fields}.items():
                lines.append(f"subscriptions.{name}.{key} = {json.dumps(value)}")
        config = self.directory / "node.toml"
        config.write_text("\n".join(lines))
        if self.launcher:
            return self.restart()
        options = {"config": config, "directory": self.directory, "timeout": PATIENCE_SECONDS}
        self.launcher = testing.Node(settings={"test_clock": False}, **options)
        self.url, self.kill = self.launcher.url, self.launcher.kill

    def restart(self):
        self.launcher.kill()
        self.launcher.start()

    def api(self, line, body=None):
        method, path = line.split()
        data = None if body is None else json.dumps(body).encode()
        request = Request(
            self.url + path, data, {"content-type": "application/json"}, method=method
        )
        try:
            return json.load(http.open(request, timeout=PATIENCE_SECONDS))
        except HTTPError as refusal:
            return json.load(refusal)

    def command(self, *words):
        command = [HANDFAST, *words, "--server", self.url]
        return subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True).stdout

    def metrics(self):
        return http.open(self.url + "/metrics").read().decode()

    def events(self, prefix, at_least=0):
        found, path = [], f"GET /v1/events?limit=1000&prefix={prefix}&after="

        def has_read_enough():
            while page := self.api(f"{path}{found[-1]['position'] if found else 0}").get("events"):
                found.extend(page)
            return len(found) >= at_least

        until(has_read_enough)
        return found

    def append(self, *events):
        answer = self.api("POST /v1/events:append", {"events": events})
        assert "position" in answer, answer

    def group(self, name, is_so=bool):
        return until(
            lambda: "name" in (it := self.api(f"GET /v1/groups/{name}")) and is_so(it) and it
        )

    def has_read_all(self, name):
        return self.group(name, lambda group: group.get("broker_lag") == 0 and group["lag"] == 0)

    def deliver(self, message, **input):
        branch = {"name": "tell", "resource": "bus", "kind": "deliver", "message": message}
        return self.api("POST /v1/transactions", {"input": input, "branches": [branch]})

    def apply_saga(self):
        """The saga `order` posts its input to the resource `desk`."""
        do = {"call": "POST /", "body": "{{input}}"}
        step = {"name": "book", "resource": "desk", "kind": "step", "do": do, "undo": "POST /undo"}
        saga = {"name": "order", "version": 1, "input": {"type": "object"}, "branches": [step]}
        answer = self.api("PUT /v1/sagas/order", saga)
        assert "code" not in answer, answer


class Desk(ThreadingHTTPServer):
    """Keeps the headers and body of each call once. It answers only while it `is_open`."""

    daemon_threads = True
    request_queue_size = 1024

    def __init__(self):
        super().__init__(("127.0.0.1", 0), DeskHandler)
        self.calls, self.is_open = {}, threading.Event()
        self.is_open.set()
        self.resources = {"desk": f"service+http://127.0.0.1:{self.server_port}"}

    def server_bind(self):
        # The base class would look up the name of its address.
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]

    def handle_error(self, *_):
        """A node that is killed drops its connections."""

    def bodies(self, at_least):
        until(lambda: len(self.calls) >= at_least)
        return [body for _, body in list(self.calls.values())]


class DeskHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.path == "/":
            self.server.calls[self.headers["idempotency-key"]] = (self.headers, json.loads(body))
        self.server.is_open.wait()
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass
