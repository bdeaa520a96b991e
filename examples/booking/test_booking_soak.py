"""Operators repair the booking at random, beside kills of its processes and a restore of its node.

The judges are the books of `test_booking.py`, and a mailer that notes the order of its messages.
`BOOKING_SEED` and `BOOKING_ROUNDS` choose another or a longer soak.
"""

import contextlib
import json
import os
import random
import shutil
import subprocess
import threading
from collections import Counter, defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from test_booking import Request, check_books, provider, stage, until

__all__ = ["provider", "stage"]

SEED = int(os.environ.get("BOOKING_SEED", "1"))
ROUNDS = int(os.environ.get("BOOKING_ROUNDS", "400"))
CUSTOMERS = ["ann", "bob", "cat"]


class Mailer(BaseHTTPRequestHandler):
    """It has moved from `/old` to `/mails`."""

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_taken = self.path == "/mails" and self.server.is_up
        if is_taken:
            _, customer, number = self.headers["Handfast-Transaction"].split("-")
            self.server.arrived[customer].append(int(number))
        self.send_response(200 if is_taken else 503 if self.path == "/mails" else 404)
        self.send_header("Content-Length", "0")
        with contextlib.suppress(ConnectionError):
            self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module", autouse=True)
def mailer():
    server = ThreadingHTTPServer(("127.0.0.1", 0), Mailer)
    with server, pytest.MonkeyPatch.context() as patch:
        server.is_up, server.arrived = True, defaultdict(list)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        patch.setenv("BOOKING_MAILER", f"http://127.0.0.1:{server.server_port}")
        yield server
        server.shutdown()


class Soak:
    """Each public method is something that may happen in a round."""

    def __init__(self, stage, mailer):
        self._stage, self._mailer, self._random = stage, mailer, random.Random(SEED)
        self._columns = ["charge", "payment"]
        self.sent, self.taken = Counter(), Counter()
        self.cancelled_in_time = []

    def _tell(self, target, verb, **body):
        """A command to one gid, or to a filter. It may be refused, or meet a node that is down."""
        if isinstance(target, dict):
            body["filter"], path = target, f"transactions:{verb}"
        else:
            path = f"transactions/{target}:{verb}"
        with contextlib.suppress(httpx.TransportError):
            url = f"{self._stage.printed['node']}/v1/{path}"
            response = self._stage.http.post(url, json={"reason": "a soak", **body})
            assert response.status_code not in (400, 500), response.text
            if response.is_success:
                self.taken[verb] += len(response.json().get("taken", [target]))
            return response.is_success

    def _recent(self):
        return self._random.choice(list(self._stage.accepted.values())[-6:])

    def book(self):
        seat = f"{self._random.choice('AB')}{self._random.randint(1, 10)}"
        if self._random.random() < 0.7:
            seat = f"C{len(self._stage.accepted)}"
            self._stage.db.execute("INSERT INTO seats VALUES (%s, 'stalls', 40)", [seat])
            self._stage.db.execute("UPDATE free_seats SET free = free + 1 WHERE section = 'stalls'")
        card = f"card-{len(self._stage.accepted)}" if self._random.random() < 0.9 else "declined"
        self._stage.book(Request(seat, card, self._random.choice(CUSTOMERS)))

    def mail(self):
        customer = self._random.choice(CUSTOMERS)
        request = {"deliver": "mailer", "gid": f"mail-{customer}-{self.sent[customer]}"}
        request["do"] = self._random.choice(["POST /mails", "POST /mails", "POST /old"])
        request |= {"order_key": customer, "retry": {"first_ms": 50, "cap_ms": 500}}
        insert = "INSERT INTO handfast_outbox (request) VALUES (%s)"
        self._stage.db.execute(insert, [json.dumps(request)])
        self.sent[customer] += 1

    def toggle_bug(self):
        self._stage.db.execute("ALTER TABLE tickets RENAME {} TO {}".format(*self._columns))
        self._columns.reverse()

    def toggle_mailer(self):
        self._mailer.is_up = not self._mailer.is_up

    def cancel(self):
        with contextlib.suppress(httpx.TransportError):
            self._stage.cancel(self._recent().id)

    def abort(self):
        request = self._recent()
        if self._tell(f"booking-{request.id}", "abort") and request not in self.cancelled_in_time:
            self.cancelled_in_time.append(request)

    def retry(self):
        # After the restore, queued runs wait for this too.
        self._tell({"state": self._random.choice(["stuck", "queued"])}, "retry")

    def edit(self):
        branch = {"name": "deliver", "kind": "deliver", "resource": "mailer", "do": "POST /mails"}
        branch["retry"] = {"first_ms": 50, "cap_ms": 500}
        self._tell({"resource": "mailer", "state": "open"}, "edit", branch=branch)

    def extend(self):
        self._tell({"saga": "booking", "state": "running"}, "extend", by="1h")

    def restart_all(self):
        self._tell({"saga": "booking"}, "restart", again=True)

    def restart_one(self):
        """The customer has changed her mind."""
        if self.cancelled_in_time:
            self._tell(f"booking-{self.cancelled_in_time.pop(0).id}", "restart")

    def kill(self):
        self._stage.restart(self._random.choice(["node", "worker", "app"]))

    def _restore(self, tmp_path):
        """The backup lacks nothing, but the node cannot know that."""
        stage, data = self._stage, self._stage.printed["data"]
        with stage.without_node():
            stage.command("backup", tmp_path / "backup", "--data-dir", data)
            shutil.rmtree(data)
            stage.command("restore", tmp_path / "backup", "--data-dir", data)

        def resumes():
            with contextlib.suppress(subprocess.CalledProcessError):
                return stage.command("loss", "resume", "--reason", "nothing is lost") or True

        until(resumes)

    def _repair_all(self):
        if self._columns[0] != "charge":
            self.toggle_bug()
        self._mailer.is_up = True

        def is_idle():
            self.edit()
            self.retry()
            with contextlib.suppress(httpx.TransportError):
                has_rows = self._stage.rows("SELECT FROM handfast_outbox")
                listed = self._stage.get("node", "/v1/transactions?state=open").json()
                return not has_rows and listed.get("transactions") == []

        try:
            until(is_idle)
        except AssertionError as error:
            listed = self._stage.command("tx", "ls", "--state", "open")
            raise AssertionError(listed) from error

    def run(self, tmp_path):
        weights = {self.book: 8, self.mail: 8, self.toggle_bug: 2, self.toggle_mailer: 1}
        weights |= {self.cancel: 1, self.abort: 3, self.retry: 1, self.edit: 1, self.extend: 2}
        weights |= {self.restart_all: 2, self.restart_one: 1, self.kill: 0.5}
        self.book()
        for round in range(ROUNDS):
            self._random.choices(list(weights), list(weights.values()))[0]()
            if round == ROUNDS // 2:
                self._restore(tmp_path)
        self._repair_all()


def test_no_repair_breaks_the_books_or_the_order_of_messages(stage, mailer, tmp_path):
    soak = Soak(stage, mailer)
    soak.run(tmp_path)
    print(f"commands that were taken: {dict(soak.taken)}")
    check_books(stage)
    for request in soak.cancelled_in_time:
        assert stage.outcome(request) != "confirmed"
    for customer, count in soak.sent.items():
        # A message may arrive again, but never after a later one.
        arrived = mailer.arrived[customer]
        assert (arrived, set(arrived)) == (sorted(arrived), set(range(count)))
    assert all(soak.taken[verb] for verb in ("abort", "edit", "extend", "restart", "retry"))
