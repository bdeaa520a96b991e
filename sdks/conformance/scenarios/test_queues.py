"""Runs that are started with a commit while another run holds their lock."""

import pytest
from harness import PATIENCE, eventually

PATIENCE_MS = PATIENCE * 1000
# An SDK asks again after growing pauses, about 10 times in 1.5 s.
REQUESTS_MAX = 20


class Seat:
    """A saga whose runs charge, and then hold one lock until they are paid."""

    def __init__(self, program, node, service, name):
        self.program, self.node, self.service, self.name = program, node, service, name
        charge = {"name": "charge", "resource": "service", "kind": "step"}
        charge |= {"do": "POST /charges", "undo": "POST /refunds"}
        paid = {"name": "paid", "kind": "wait", "signal": "payment"}
        saga = {"name": name, "version": 1, "deadline": "1h", "locks": [f"seat/{name}"]}
        applied = node.http.put(f"/v1/sagas/{name}", json=saga | {"branches": [charge, paid]})
        assert applied.is_success, applied.text
        self.holder = self.book("holder")
        node.waits_at(self.holder, "paid")

    def book(self, customer):
        gid = f"{self.name}-{customer}"
        call = {"call": f"START /{self.name}", "body": {"gid": gid, "input": {}}}
        start = {"name": "start", "resource": "sagas", "kind": "deliver", "do": call}
        saved = self.program.run("submit", gid=f"save-{gid}", branches=[start])
        assert saved.get("outcome") == "committed", saved
        return gid

    def queued(self, gid):
        """Returns the gid once its start, which follows the commit, has arrived."""
        path = f"/v1/transactions/{gid}"
        shown = eventually(lambda: self.node.http.get(path).json().get("queued"))
        assert shown["locks"] == [f"seat/{self.name}"]
        return gid

    def pay(self, gid):
        return self.program.run("signal", gid=gid, name="payment", data=gid)["status"]

    def outcome(self, gid, wait_ms=PATIENCE_MS):
        return self.program.run("wait", gid=gid, wait_ms=wait_ms)["outcome"]

    def calls(self):
        """The gid and the path of each call to the service, without repeats."""
        calls = [(one.headers["handfast-transaction"], one.path) for one in self.service.requests]
        return [call for call in dict.fromkeys(calls) if call[0].startswith(self.name)]


@pytest.fixture
def seat(program, node, service, name):
    return Seat(program, node, service, name)


@pytest.mark.parametrize("canceller", ["sdk", "operator"])
def test_a_queued_run_is_read_signalled_and_cancelled(seat, program, node, canceller):
    cancelled, last = (seat.queued(seat.book(customer)) for customer in ("bob", "cat"))
    assert seat.outcome(cancelled, wait_ms=1) == "unknown"
    assert [seat.pay(cancelled), seat.pay(last)] == ["kept", "kept"]
    if canceller == "sdk":
        assert program.run("cancel_run", name=seat.name, gid=cancelled) == {"cancelled": True}
    else:
        node.http.post(f"/v1/transactions/{cancelled}:abort", json={}).raise_for_status()
    assert seat.outcome(cancelled) == "aborted"
    assert program.run("signal", gid=cancelled, name="payment")["error"] == "too_late"

    seat.pay(seat.holder)
    assert program.run("wait", gid=last, wait_ms=PATIENCE_MS)["outputs"]["paid"] == last
    assert seat.calls() == [(seat.holder, "/charges"), (last, "/charges")]


def test_runs_under_one_lock_begin_in_the_order_of_their_commits(seat):
    gids = [seat.book(customer) for customer in "hbgaecfd"]
    assert [seat.pay(seat.queued(gid)) for gid in reversed(gids)] == ["kept"] * 8
    seat.pay(seat.holder)
    assert [seat.outcome(gid) for gid in gids] == ["committed"] * 8
    assert seat.calls() == [(gid, "/charges") for gid in [seat.holder, *gids]]


def test_waiting_for_a_queued_run_takes_few_requests(seat, start, network):
    gid, waiter = seat.queued(seat.book("bob")), start(network.url)
    assert waiter.run("wait", gid=gid, wait_ms=1500)["outcome"] == "unknown"
    assert len(network.requests) <= REQUESTS_MAX

    network.requests.clear()
    waiter.send("wait", gid=gid, wait_ms=PATIENCE_MS)
    eventually(lambda: network.requests)
    seat.pay(gid)
    seat.pay(seat.holder)
    assert waiter.read()["outputs"]["paid"] == gid


def test_repeating_the_start_of_a_queued_run_takes_few_requests(seat, start, network, name):
    """The node responds to such a start before the outcome, and an SDK must not spin then."""
    gid, waiter = seat.queued(seat.book("bob")), start(network.url)
    waiter.send("saga", name=name, gid=gid, input={})
    eventually(lambda: network.requests)
    assert seat.outcome(gid, wait_ms=1500) == "unknown"
    assert len(network.requests) <= REQUESTS_MAX

    seat.pay(gid)
    seat.pay(seat.holder)
    assert seat.outcome(gid) == "committed"
    # Python and Rust do not wait for a run that the node has called queued; the others poll.
    assert waiter.read().get("outcome") in ("committed", "unknown")
    assert seat.calls() == [(seat.holder, "/charges"), (gid, "/charges")]
