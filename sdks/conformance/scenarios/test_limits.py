"""Workers' steps that wait: for their limit, at their own request, or while suspended."""

import threading

import pytest
from harness import PATIENCE, eventually
from harness.application import ONCE, external, step
from harness.topology import Topology
from harness.ward import Ward

pytestmark = pytest.mark.part("workers")


class Provider:
    """Counts the functions that are inside it at once, and holds them until it opens."""

    def __init__(self):
        self.opened = threading.Event()
        self.inside = self.most_inside = 0
        self._lock = threading.Lock()

    def serve(self, _gid):
        with self._lock:
            self.inside += 1
            self.most_inside = max(self.most_inside, self.inside)
        self.opened.wait(PATIENCE)
        with self._lock:
            self.inside -= 1
        return {}


@pytest.fixture(scope="module")
def topology(tmp_path_factory):
    topology = Topology("directory", tmp_path_factory.mktemp("node"), "")
    try:
        topology.form()
        yield topology
    finally:
        topology.close()


@pytest.fixture(scope="module")
def any_wards(language, topology, ledger):
    wards = [Ward(language, topology, ledger.url) for _ in range(2)]
    yield wards
    for ward in wards:
        ward.close()


@pytest.fixture
def wards(request, any_wards):
    failures = request.session.testsfailed
    yield any_wards
    for ward in any_wards:
        # A scenario that fails leaves its workers running.
        if request.session.testsfailed > failures:
            ward.replace_program()
        ward.reset()


@pytest.fixture
def ward(wards):
    return wards[0]


@pytest.fixture
def provider():
    provider = Provider()
    yield provider
    provider.opened.set()


def waits_for(ward, gid, cause):
    return any(cause in branch.get("waits_for", "") for branch in ward.show(gid)["branches"])


def await_full_limit(ward, gids, provider):
    """Returns once each run is inside the provider, or waits for the limit."""
    eventually(
        lambda: provider.inside + sum(waits_for(ward, gid, "`limit`") for gid in gids) == len(gids)
    )


def test_a_limit_holds_over_two_workers(wards, provider):
    first, second = wards
    saga = first.saga("limited", external("charge", limit={"concurrency": 2}, **ONCE))
    first.rules["do charge"] = second.rules["do charge"] = provider.serve
    # With one place, the first worker leaves the rest of the limit to the second.
    first.work(saga, concurrency=1)
    gids = [first.start(saga, 0)]
    eventually(lambda: provider.inside)
    second.work(saga, concurrency=8)
    gids += [first.start(saga, number) for number in range(1, 6)]

    await_full_limit(first, gids, provider)
    assert (len(first.calls), len(second.calls)) == (1, 1)
    provider.opened.set()
    assert {first.end_of(gid) for gid in gids} == {"committed"}
    assert provider.most_inside == 2
    assert sorted(call["gid"] for call in first.calls + second.calls) == gids
    first.stop()
    second.stop()


def test_a_worker_changes_a_limit_without_a_new_version(ward, provider):
    ward.work(ward.saga("changed", external("charge", limit={"concurrency": 1})))
    ward.stop()
    saga = ward.saga("changed", external("charge", limit={"concurrency": 3, "rate": "1000/s"}))
    ward.rules["do charge"] = provider.serve
    ward.work(saga, concurrency=8)
    gids = [ward.start(saga, number) for number in range(5)]

    eventually(lambda: provider.inside >= 3)
    await_full_limit(ward, gids, provider)
    provider.opened.set()
    assert {ward.end_of(gid) for gid in gids} == {"committed"}
    assert provider.most_inside == 3
    ward.stop()


def test_retrying_later_uses_no_attempt_and_rolls_back(ward, ledger):
    saga = ward.saga("later", external("charge", **ONCE), step("book", **ONCE))

    def charge(gid):
        return {"retry_later_ms": 150} if ward.calls_of(gid).count("do charge") <= 2 else {}

    def book(gid):
        attempt = ward.calls_of(gid).count("do book")
        written = {"sql": [f"INSERT INTO entry VALUES ('{gid}', {attempt})"]}
        return written | {"retry_later_ms": 150} if attempt <= 2 else written

    ward.rules |= {"do charge": charge, "do book": book}
    ward.work(saga)
    gid = ward.start(saga)
    assert ward.end_of(gid) == "committed"
    assert ward.calls_of(gid) == ["do charge"] * 3 + ["do book"] * 3
    assert len({call["key"] for call in ward.calls[:3]}) == 1
    assert ledger.entries(gid) == [3]
    ward.stop()
    assert [result.get("retry_after_ms") for result in ward.settled.values()].count(150) == 4


def test_a_suspended_step_runs_its_first_attempt_after_the_resumption(ward):
    saga = ward.saga("suspended", external("reserve"), external("charge", **ONCE))
    other = ward.saga("other", external("mail"))
    ward.work(saga, other)
    suspension = {"saga": saga["name"], "step": "charge"}
    ward.topology.ask("POST", "/v1/suspensions", suspension)
    gid = ward.start(saga)
    eventually(lambda: waits_for(ward, gid, "suspen") or ward.has_ended(gid))
    assert ward.end_of(ward.start(other)) == "committed"
    assert ward.calls_of(gid) == ["do reserve"]

    ward.topology.ask("POST", "/v1/suspensions:resume", suspension)
    assert ward.end_of(gid) == "committed"
    assert ward.calls_of(gid) == ["do reserve", "do charge"]
    ward.stop()
