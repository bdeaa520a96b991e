"""Operators repair the booking at random, beside kills of its processes and a restore of its node.

The judges are the books of `test_booking.py`, and a mailer that notes the order of its messages.
The backup is older than the outputs in the barrier, and lacks orders from the outbox table.
`BOOKING_SEED` and `BOOKING_ROUNDS` choose another or a longer soak.
"""

import contextlib
import importlib
import json
import os
import random
import re
import shutil
import threading
from collections import Counter, defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest
import sqlalchemy.orm
from test_booking import Request, check_books, provider, stage, until

from handfast import Handfast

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
        self._repriced = set()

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

    def _read(self, path):
        """Waits for a node that is starting."""

        def body():
            with contextlib.suppress(httpx.TransportError):
                response = self._stage.get("node", f"/v1/{path}")
                return response.status_code in (200, 404) and response.json()

        return until(body)

    def _new_seat(self):
        seat = f"C{len(self._stage.accepted)}"
        self._stage.db.execute("INSERT INTO seats VALUES (%s, 'stalls', 40)", [seat])
        self._stage.db.execute("UPDATE free_seats SET free = free + 1 WHERE section = 'stalls'")
        return seat

    def _order(self, seat, card=None):
        """Returns the gid of the booking's run."""
        card = card or f"card-{len(self._stage.accepted)}"
        request = Request(seat, card, self._random.choice(CUSTOMERS))
        self._stage.book(request)
        return f"booking-{request.id}"

    def book(self):
        seat = f"{self._random.choice('AB')}{self._random.randint(1, 10)}"
        if self._random.random() < 0.7:
            seat = self._new_seat()
        return self._order(seat, None if self._random.random() < 0.9 else "declined")

    def mail(self):
        customer = self._random.choice(CUSTOMERS)
        request = {"deliver": "mailer", "gid": f"mail-{customer}-{self.sent[customer]}"}
        request["do"] = self._random.choice(["POST /mails", "POST /mails", "POST /old"])
        request |= {"order_key": customer, "retry": {"first_ms": 50, "cap_ms": 500}}
        insert = "INSERT INTO handfast_outbox (request) VALUES (%s)"
        self._stage.db.execute(insert, [json.dumps(request)])
        self.sent[customer] += 1
        return request["gid"]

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
        self._tell({"state": "stuck"}, "retry")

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
        """Work goes on after the backup, so the restored node lacks runs, results and events."""
        stage, backup = self._stage, tmp_path / "backup"
        if self._columns[0] == "charge":
            self.toggle_bug()
        # The bug keeps these open. The second waits for the first one's seat, before any step.
        seat = self._new_seat()
        first = self._order(seat)
        until(lambda: self._read(f"transactions/{first}").get("branches", [{}])[0].get("output"))
        second, third = self._order(seat), self._order(self._new_seat())
        until(lambda: not stage.rows("SELECT FROM handfast_outbox"))
        until(lambda: "state" in self._read(f"transactions/{third}"))
        stage.command("backup", backup)

        until(lambda: self._tell(first, "abort"))
        lost = {self._order(self._new_seat()), self.book(), self.book(), self.mail(), self.mail()}
        self._repair_all()
        self._blank_outputs([first, second, third])
        is_counted = """SELECT FROM free_seats HAVING
            sum(free) = (SELECT count(*) FROM seats) - (SELECT count(*) FROM tickets)"""
        until(lambda: stage.rows(is_counted))
        # The node takes one more order, whose first step never runs.
        with (
            stage.blocked_at("handfast_barrier", lambda: self._order(self._new_seat())) as last,
            stage.without_node(),
        ):
            shutil.rmtree(stage.printed["data"])
            stage.command("restore", backup, "--data-dir", stage.printed["data"])
            # The read model has counted events that are lost, so it begins anew.
            stage.db.execute("DELETE FROM handfast_projection")
            seats = "SELECT count(*) FROM seats WHERE section = free_seats.section"
            stage.db.execute(f"UPDATE free_seats SET free = ({seats})")
            stage.restart("worker")

        until(lambda: {*lost, last} <= {row.get("gid") for row in self._read("loss")["rows"]})
        assert {first, second, third} <= set(self._read("loss")["held"])
        self._recover()
        # The barrier could not tell its price, and has not let the step run again.
        assert second in self._repriced

    def _blank_outputs(self, gids):
        """Runs a second worker, which does not wait three days."""
        with pytest.MonkeyPatch.context() as patch:
            patch.syspath_prepend(Path(__file__).parent / "python")
            patch.setenv("BOOKING_PROVIDER", self._stage.printed["provider"])
            patch.setenv("BOOKING_DATABASE", self._stage.printed["database"])
            saga, tables = map(importlib.import_module, ["saga", "tables"])
        engine = sqlalchemy.create_engine(tables.DATABASE_URL, poolclass=sqlalchemy.NullPool)
        options = {"database": sqlalchemy.orm.sessionmaker(engine), "remove_barrier_rows_after": 0}
        unblanked = "SELECT FROM handfast_barrier WHERE gid = ANY(%s) AND seen_ms < 1e15"
        with Handfast(self._stage.printed["node"]) as hf, hf.worker(saga.booking, **options):
            until(lambda: not self._stage.rows(unblanked, gids))

    def _request_of(self, gid):
        return self._stage.accepted[gid.removeprefix("booking-").partition(":")[0]]

    def _has_arrived(self, gid):
        mail = re.fullmatch(r"mail-(\w+)-(\d+)", gid)
        return mail and int(mail[2]) in self._mailer.arrived[mail[1]]

    def _recover(self):
        """Follows "After a restore" in the manual, and decides by the other side's books."""
        for row in self._read("loss")["rows"]:
            self._settle_lost_row(row["gid"], row["kept_as"])

        def none_is_held():
            held = self._read("loss")["held"]
            for gid in held:
                self._settle_held(gid, self._read(f"transactions/{gid}"))
            return not held

        until(none_is_held)
        self._stage.command("loss", "resume", "--reason", "all is checked")

        def is_idle():
            runs = self._read("transactions?state=open")["transactions"]
            for run in runs:
                if run.get("stuck") and run.get("saga"):
                    self._give_lost_price(run["gid"])
            return not runs

        until(is_idle)

    def _settle_lost_row(self, gid, kept_as):
        if gid.startswith("mail-"):
            is_complete = self._has_arrived(gid)
        else:
            request = self._request_of(gid)
            status = self._stage.status(request)
            is_complete = status in ("confirmed", "rejected")
            assert is_complete or not self._stage.charges(request.card)
            if status == "confirmed" and "state" not in self._read(f"transactions/{gid}"):
                data = {"booking": request.id, "seat": request.seat, "customer": request.customer}
                event = {"id": gid, "stream": gid, "type": "TicketIssued", "data": data}
                url = f"{self._stage.printed['node']}/v1/events:append"
                self._stage.http.post(url, json={"events": [event]}).raise_for_status()
        until(lambda: self._read(f"transactions/{kept_as}").get("stuck"))
        if is_complete:
            assert self._tell(kept_as, "resolve", branch="request", outcome="committed")
        else:
            assert self._tell(kept_as, "retry")

    def _settle_held(self, gid, run):
        if self._has_arrived(gid) and run["state"] != "committed":
            # It becomes stuck when the customer's earlier messages are resolved.
            if run.get("stuck"):
                self._tell(gid, "resolve", branch="deliver", outcome="committed")
            return
        is_decided = run["state"] in ("committing", "committed", "aborting", "aborted")
        may_abort = run.get("saga") and not is_decided
        if may_abort and self._stage.status(self._request_of(gid)) == "rejected":
            assert self._tell(gid, "abort")
        self._tell(gid, "retry")

    def _give_lost_price(self, gid):
        quote = self._read(f"transactions/{gid}")["branches"][0]
        if quote.get("waits_for") != "operator":
            self._tell(gid, "retry")
            return
        charge = self._stage.charges(self._request_of(gid).card)[-1]
        self._tell(gid, "resolve", branch="quote", outcome="committed", output=charge["amount"])
        self._repriced.add(gid)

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
