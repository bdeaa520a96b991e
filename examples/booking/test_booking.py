"""Drives the booking whose script `BOOKING_START` names, and judges it by the other side's books.

The tests share one stage, and each has seats of its own.
"""

import contextlib
import json
import os
import signal
import subprocess
import threading
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import httpx
import psycopg
import pytest
from provider import Provider

PATIENCE_SECONDS = 120


def until(condition):
    """Polls for a state of another process, and returns the condition's first true value."""
    end, pause = time.monotonic() + PATIENCE_SECONDS, 0.02
    while not (value := condition()):
        assert time.monotonic() < end, "the booking makes no progress"
        time.sleep(pause)
        pause = min(pause * 1.5, 0.25)
    return value


class HoldingProvider(Provider):
    """Charges the card `held` at once, but responds only while `responds` is set."""

    def __init__(self):
        super().__init__(0)
        self.responds, self.holds = threading.Event(), threading.Event()
        self.refund_requests = []

    def charge(self, key, card, amount):
        response = super().charge(key, card, amount)
        if card == "held":
            self.holds.set()
            self.responds.wait(PATIENCE_SECONDS)
        return response

    def refund_transfer(self, id):
        self.refund_requests.append(id)
        return super().refund_transfer(id)


@dataclass
class Request:
    seat: str
    card: str = "visa"
    customer: str = "ann@example.test"
    id: str = field(default_factory=lambda: str(uuid.uuid4()))

    def body(self):
        return {"customer": self.customer, "seat": self.seat, "card": self.card}


class Stage:
    def __init__(self, process, provider):
        self.provider, self.printed, self.accepted = provider, {}, {}
        self.http = httpx.Client(trust_env=False, timeout=60)
        threading.Thread(target=self.read_output, args=[process.stdout], daemon=True).start()
        while "application" not in self.printed:
            assert process.poll() is None, "the stage has ended"
            time.sleep(0.1)
        self.db = self.connect(autocommit=True)

    def read_output(self, lines):
        for line in lines:
            name, _, value = line.strip().partition(": ")
            self.printed[name] = value

    def connect(self, **options):
        return psycopg.connect(self.printed["database"], **options)

    def rows(self, sql, *parameters):
        return self.db.execute(sql, parameters).fetchall()

    def get(self, server, path):
        return self.http.get(self.printed[server] + path)

    def command(self, *arguments):
        program = os.environ.get("HANDFAST_BINARY", "handfast")
        env = {"PATH": os.environ["PATH"], "HANDFAST_SERVER": self.printed["node"]}
        return subprocess.check_output([program, *arguments], env=env, text=True)

    def post(self, key, headers=(), **body):
        """Sends the request again until its outcome is known, as a client must."""
        headers = {"Content-Type": "application/json", **dict(headers)}
        headers.update({"Idempotency-Key": key} if key else {})

        def final_response():
            with contextlib.suppress(httpx.TransportError):
                url = self.printed["application"] + "/bookings"
                response = self.http.post(url, headers=headers, **body)
                if response.status_code != 409 and response.status_code < 500:
                    return response

        return until(final_response)

    def book(self, request, headers=()):
        response = self.post(request.id, headers, json=request.body())
        assert (response.status_code, response.json()) == (202, {"id": request.id})
        self.accepted[request.id] = request
        return response

    def cancel(self, id):
        return self.http.post(f"{self.printed['application']}/bookings/{id}/cancel")

    def transfer(self, amount):
        """A customer pays by bank transfer. Returns the provider's id of the payment."""
        response = self.http.post(self.printed["provider"] + "/transfers", json={"amount": amount})
        assert response.status_code == 201
        return response.json()["id"]

    def webhook(self, id, body):
        return self.http.post(f"{self.printed['application']}/bookings/{id}/payments", json=body)

    def report_payment(self, request, charge):
        response = self.webhook(request.id, {"charge": charge})
        assert (response.status_code, response.json()) == (202, {"id": request.id})

    def await_payment(self, request):
        until(lambda: [wait["branch"] for wait in self.run(request).get("waiting", [])] == ["paid"])

    def status(self, request):
        return self.get("application", f"/bookings/{request.id}").json()["status"]

    def outcome(self, request):
        """Waits for the end of a booking, and returns `confirmed` or the reason for rejection."""
        ended = """SELECT status, reason FROM bookings
            WHERE id = %s AND status NOT IN ('pending', 'cancelling')"""
        [(status, reason)] = until(lambda: self.rows(ended, request.id))
        assert (status, reason is None) in [("confirmed", True), ("rejected", False)]
        return reason or status

    def run(self, request):
        return self.get("node", f"/v1/transactions/booking-{request.id}").json()

    def charges(self, card):
        return [charge for charge in self.provider.books() if charge["card"] == card]

    def kill(self, name):
        os.kill(int(self.printed[f"process {name}"]), signal.SIGKILL)

    def restart(self, name):
        """Kills a program, and returns the id of its next process."""
        killed = self.printed[f"process {name}"]
        self.kill(name)
        until(lambda: self.printed[f"process {name}"] != killed)
        return self.printed[f"process {name}"]

    def node_refuses_connections(self):
        try:
            self.get("node", "/healthz")
        except httpx.TransportError as error:
            return isinstance(error, httpx.ConnectError)
        return False

    @contextlib.contextmanager
    def without_node(self):
        """Kills the node, and keeps its supervisor from starting it again meanwhile."""
        supervisor = int(self.printed["supervisor node"])
        os.kill(supervisor, signal.SIGSTOP)
        try:
            self.kill("node")
            until(self.node_refuses_connections)
            yield
        finally:
            os.kill(supervisor, signal.SIGCONT)

    @contextlib.contextmanager
    def blocked_at(self, table, begin_work):
        """Holds the work at its first write to the table, so that a kill is sure to hit it."""
        waiting = """SELECT 1 FROM pg_locks JOIN pg_database ON pg_database.oid = database
            WHERE datname = current_database() AND relation = %s::regclass AND NOT granted"""
        with self.connect() as db:
            db.execute(f"LOCK {table} IN EXCLUSIVE MODE")
            result = begin_work()
            until(lambda: self.rows(waiting, table))
            yield result


@pytest.fixture(scope="module")
def provider():
    with HoldingProvider() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.responds.set()
        server.shutdown()


@pytest.fixture(scope="module")
def stage(provider):
    env = {
        **os.environ,
        # A private server has the default settings, and so no prepared transactions.
        "BOOKING_POSTGRES": "",
        "BOOKING_PORT": "0",
        "BOOKING_PROVIDER": f"http://127.0.0.1:{provider.server_port}",
    }
    start = os.environ.get("BOOKING_START") or Path(__file__).parent / "python/start"
    with subprocess.Popen([start], env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            stage = Stage(process, provider)
            with stage.db, stage.http:
                assert stage.rows("SHOW max_prepared_transactions") == [("0",)]
                yield stage
        finally:
            process.terminate()


def check_books(stage):
    """Each confirmed booking has one charge, one ticket and one event, and no other has any."""
    requests = list(stage.accepted.values())
    confirmed = [request for request in requests if stage.outcome(request) == "confirmed"]
    until(lambda: not stage.rows("SELECT FROM handfast_outbox"))
    until(lambda: not stage.get("node", "/v1/transactions?state=open").json()["transactions"])

    saved = stage.rows("SELECT id::text, customer, seat FROM bookings")
    assert sorted(saved) == sorted((each.id, each.customer, each.seat) for each in requests)

    tickets = stage.rows("SELECT booking::text, seat, charge FROM tickets")
    sold = sorted((booking, seat) for booking, seat, _ in tickets)
    assert sold == sorted((each.id, each.seat) for each in confirmed)

    prices = dict(stage.rows("SELECT id, price FROM seats"))
    due = [(charge, stage.accepted[id].card, prices[seat]) for id, seat, charge in tickets]
    kept = [charge for charge in stage.provider.books() if not charge["refunded"]]
    assert sorted((each["id"], each["card"], each["amount"]) for each in kept) == sorted(due)

    events = stage.get("node", "/v1/events").json()["events"]
    recorded = sorted(
        ((event["stream"], event["type"], event["data"]) for event in events),
        key=lambda event: event[0],
    )
    assert recorded == [
        (f"booking-{id}", "TicketIssued", {"booking": id, "seat": seat, "customer": customer})
        for id, seat, customer in sorted((each.id, each.seat, each.customer) for each in confirmed)
    ]

    unsold = "SELECT section FROM seats WHERE id NOT IN (SELECT seat FROM tickets)"
    free = Counter(section for (section,) in stage.rows(unsold))
    until(lambda: stage.rows("SELECT sum(free) FROM free_seats")[0][0] <= free.total())
    assert stage.get("application", "/free-seats").json() == free


def test_a_repeated_request_books_once(stage):
    request = Request("A1", customer="Zoë '; -- {{input.card}}")
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(stage.book, [request] * 3))
    assert stage.book(request).headers["Idempotency-Replayed"] == "true"

    other_seat = stage.post(request.id, json={**request.body(), "seat": "A2"})
    assert (other_seat.status_code, other_seat.json()["code"]) == (422, "key_reused")

    # The office has no logins, so a new cookie makes no new caller.
    assert stage.book(request, {"Cookie": "a=b"}).headers["Idempotency-Replayed"] == "true"

    # In capitals, the id is another key, so the handler runs again, as it does after a crash.
    again = stage.post(request.id.upper(), json=request.body())
    assert (again.status_code, again.json()) == (202, {"id": request.id})
    assert "Idempotency-Replayed" not in again.headers

    assert stage.outcome(request) == "confirmed"
    assert stage.get("application", f"/bookings/{request.id}").json() == {
        "id": request.id,
        "customer": request.customer,
        "seat": "A1",
        "status": "confirmed",
        "reason": None,
    }
    check_books(stage)


def test_bad_requests_book_nothing(stage):
    request = Request("B1")
    good = request.body()
    bodies = [[], {}, {"customer": "ann", "seat": "B1"}, {**good, "seat": "Z9"}]
    bodies += [{**good, name: bad} for name in good for bad in (None, "", "x" * 65, "a\0b", {})]
    # A refusal does not use up the key.
    for body in bodies:
        assert stage.post(request.id, json=body).status_code in (400, 422), body
    assert stage.post(request.id, content="{").status_code in (400, 422)
    for key in (None, "no-uuid"):
        assert stage.post(key, json=good).status_code in (400, 422), key
    assert stage.get("application", f"/bookings/{request.id}").status_code == 404
    assert stage.get("application", "/bookings/no-uuid").status_code in (400, 404, 422)
    assert stage.cancel(request.id).status_code == 409
    assert stage.cancel("no-uuid").status_code in (400, 404, 422)

    stage.book(request)
    assert stage.outcome(request) == "confirmed"

    payment = {"charge": "tr_0"}
    assert stage.webhook(uuid.uuid4(), payment).status_code == 404
    assert stage.webhook("no-uuid", payment).status_code in (400, 404, 422)
    for body in [[], {}, *({"charge": bad} for bad in (None, "", "x" * 65, "a\0b", {}))]:
        assert stage.webhook(request.id, body).status_code in (400, 422), body
    check_books(stage)
    assert "tr_0" not in stage.provider.refund_requests


def test_one_of_the_customers_who_race_for_a_seat_pays(stage):
    requests = [Request("A3", "racer", f"racer-{number}") for number in range(5)]
    # Without the lock, every run would pass `quote` and charge before the first ticket exists.
    with (
        ThreadPoolExecutor(5) as threads,
        stage.blocked_at("tickets", lambda: list(threads.map(stage.book, requests))),
    ):
        assert len(stage.charges("racer")) == 1
    assert Counter(map(stage.outcome, requests)) == {"confirmed": 1, "seat taken": 4}
    assert len(stage.charges("racer")) == 1
    check_books(stage)


def test_a_customer_cancels_while_the_seat_is_taken(stage):
    holder, cancelled = Request("A11"), Request("A11", "withdrawn", "cat")
    with stage.blocked_at("tickets", lambda: stage.book(holder)):
        stage.book(cancelled)
        assert until(lambda: stage.run(cancelled).get("queued"))["behind"] == f"booking-{holder.id}"
        listed = stage.command("tx", "ls", "--state", "queued", "--label", "customer=cat")
        assert f"booking-{cancelled.id}" in listed

        response = stage.cancel(cancelled.id)
        assert (response.status_code, response.json()) == (202, {"id": cancelled.id})
        assert stage.outcome(cancelled) == "cancelled"
        assert stage.status(holder) == "pending"
        # The seat stays unsold, so that only the cancellation can keep the card from a charge.
        assert stage.cancel(holder.id).status_code == 202
        until(lambda: stage.run(holder).get("reason"))
    assert stage.outcome(holder) == "cancelled"
    check_books(stage)
    assert stage.charges("withdrawn") == []


def test_a_payment_while_the_node_is_down_confirms_its_booking(stage):
    request = Request("B9", "transfer")
    stage.book(request)
    stage.await_payment(request)
    charge = stage.transfer(25)
    with stage.without_node():
        stage.report_payment(request, charge)
    assert stage.outcome(request) == "confirmed"
    stage.report_payment(request, charge)
    check_books(stage)
    assert charge not in stage.provider.refund_requests


def test_a_payment_for_a_cancelled_booking_is_refunded_once(stage):
    request = Request("B10", "transfer")
    stage.book(request)
    stage.await_payment(request)
    assert stage.cancel(request.id).status_code == 202
    assert stage.outcome(request) == "cancelled"

    charge = stage.transfer(25)
    stage.report_payment(request, charge)
    until(lambda: charge in stage.provider.refund_requests)
    stage.report_payment(request, charge)
    check_books(stage)
    assert stage.provider.refund_requests.count(charge) == 1


def test_a_confirmed_booking_cannot_be_cancelled(stage):
    request = Request("B6")
    stage.book(request)
    assert stage.outcome(request) == "confirmed"
    assert stage.cancel(request.id).status_code == 409
    assert stage.status(request) == "confirmed"


def test_a_declined_card_leaves_the_seat_free(stage):
    declined, second = Request("A4", "declined"), Request("A4")
    stage.book(declined)
    assert stage.outcome(declined) == "card declined"
    shown = stage.get("application", f"/bookings/{declined.id}").json()
    assert (shown["status"], shown["reason"]) == ("rejected", "card declined")
    stage.book(second)
    assert stage.outcome(second) == "confirmed"
    check_books(stage)


def test_a_bug_pauses_runs_until_its_fix(stage):
    resumed, cancelled = Request("A5", "patient", "bob"), Request("A6", "impatient", "eve")
    rival = Request("A5", "rival")
    stage.db.execute("ALTER TABLE tickets RENAME charge TO payment")
    try:
        stage.book(resumed)
        stage.book(cancelled)
        until(lambda: all(stage.run(each).get("stuck") for each in (resumed, cancelled)))
        stage.book(rival)
        listed = stage.command("tx", "ls", "--label", "customer=bob")
        assert resumed.id in listed and cancelled.id not in listed

        stage.command("tx", "abort", f"booking-{cancelled.id}", "--reason", "she has called")
        assert stage.outcome(cancelled) == stage.run(cancelled)["reason"]["code"]
        assert [charge["refunded"] for charge in stage.charges("impatient")] == [True]
    finally:
        stage.db.execute("ALTER TABLE tickets RENAME payment TO charge")

    assert stage.status(resumed) == "pending"
    stage.command("tx", "retry", "--saga", "booking", "--state", "stuck", "--yes")
    assert [stage.outcome(resumed), stage.outcome(rival)] == ["confirmed", "seat taken"]
    assert [len(stage.charges("patient")), len(stage.charges("rival"))] == [1, 0]
    check_books(stage)

    stage.command("tx", "restart", f"booking-{cancelled.id}", "--yes")
    until(lambda: stage.rows("SELECT FROM bookings WHERE seat = 'A6' AND status = 'confirmed'"))
    assert stage.outcome(cancelled) == "confirmed"
    assert [charge["refunded"] for charge in stage.charges("impatient")] == [True, False]
    check_books(stage)


def test_no_failure_of_a_step_leaves_work_behind(stage, tmp_path):
    definition = tmp_path / "booking.json"
    definition.write_text(json.dumps(stage.get("node", "/v1/sagas/booking").json()["definition"]))
    assert "FLAW" not in stage.command("saga", "test", definition, "--every-failure")


@pytest.mark.parametrize(
    ("victims", "seats"),
    [(["app", "worker"], ["A7", "A8", "A9", "B2"]), (["node"], ["B3", "B4", "B5", "A10"])],
    ids=["app-and-worker", "node"],
)
def test_the_books_agree_after_a_kill(stage, victims, seats):
    counting, issuing, charging, saving = requests = [Request(seat) for seat in seats]
    charging.card = "held"
    stage.provider.responds.clear()
    stage.provider.holds.clear()
    charges_before = len(stage.provider.books())

    with ThreadPoolExecutor(1) as threads, contextlib.ExitStack() as held:
        held.callback(stage.provider.responds.set)
        held.enter_context(stage.blocked_at("free_seats", lambda: stage.book(counting)))
        assert stage.outcome(counting) == "confirmed"
        held.enter_context(stage.blocked_at("tickets", lambda: stage.book(issuing)))
        stage.book(charging)
        assert stage.provider.holds.wait(PATIENCE_SECONDS)
        at_insert = stage.blocked_at("bookings", lambda: threads.submit(stage.book, saving))
        response = held.enter_context(at_insert)
        for victim in victims:
            stage.kill(victim)
    response.result()

    assert [stage.outcome(request) for request in requests] == ["confirmed"] * 4
    assert len(stage.provider.books()) == charges_before + 4
    check_books(stage)


def test_orders_and_cancellations_are_taken_while_the_node_is_down(stage):
    orders = [Request(f"A{12 + number % 8}", "busy") for number in range(40)]
    before_restart, cancelled = Request("B7"), Request("B8", "unwanted")

    with ThreadPoolExecutor(2) as threads:
        traffic = [threads.submit(stage.book, order) for order in orders[:32]]
        traffic[3].result()
        with stage.without_node():
            stage.book(before_restart)
            processes = {name: stage.restart(name) for name in ("app", "worker")}
            traffic += [threads.submit(stage.book, order) for order in orders[32:]]
            for response in traffic:
                response.result()
            stage.book(cancelled)
            assert [stage.cancel(cancelled.id).status_code for _ in range(2)] == [202, 202]
            assert stage.status(cancelled) == "cancelling"

    assert Counter(map(stage.outcome, orders)) == {"confirmed": 8, "seat taken": 32}
    assert len(stage.charges("busy")) == 8
    assert [stage.outcome(before_restart), stage.outcome(cancelled)] == ["confirmed", "cancelled"]
    assert stage.charges("unwanted") == []
    assert {name: stage.printed[f"process {name}"] for name in processes} == processes
    check_books(stage)
