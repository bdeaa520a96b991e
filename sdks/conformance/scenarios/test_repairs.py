"""What keeps deployments and the repairs of operators from harming a run."""

from dataclasses import replace

import pytest
from harness import eventually
from harness.application import ONCE, PAID, TWICE, external, step
from harness.topology import LEASE, Topology
from harness.ward import Ward

pytestmark = pytest.mark.part("workers")


@pytest.fixture(scope="module")
def topology(tmp_path_factory):
    topology = Topology("directory", tmp_path_factory.mktemp("node"), "")
    try:
        topology.form()
        yield topology
    finally:
        topology.close()


@pytest.fixture(scope="module")
def any_ward(language, topology, ledger):
    ward = Ward(language, topology, ledger.url)
    yield ward
    ward.close()


@pytest.fixture
def ward(request, any_ward):
    failures = request.session.testsfailed
    yield any_ward
    # A scenario that fails leaves its worker running.
    if request.session.testsfailed > failures:
        any_ward.replace_program()
    any_ward.reset()


def store_waiting_saga(ward):
    """A saga without functions, whose runs wait for two signals."""
    name = ward.saga("waiting")["name"]
    branches = [PAID, PAID | {"name": "sent", "signal": "sent"}]
    definition = {"name": name, "version": 1, "branches": branches}
    ward.topology.ask("PUT", f"/v1/sagas/{name}", definition)
    return definition


def test_deployments_use_no_attempts(ward):
    awaited = ward.start(store_waiting_saga(ward))
    saga = ward.saga("long", external("render", **TWICE))
    waits = {"await_run": awaited}
    ward.rules["do render"] = lambda gid: waits if len(ward.calls_of(gid)) <= 3 else {}
    for deployment in (1, 2, 3):
        ward.work(saga, grace_ms=1)
        gid = ward.start(saga)
        eventually(lambda gid=gid, calls=deployment: len(ward.calls_of(gid)) == calls)
        ward.stop()
    ward.work(saga)
    assert ward.end_of(gid) == "committed"
    ward.stop()


def test_a_call_that_arrives_while_a_step_blocks_its_process_is_not_lost(ward):
    slow = ward.saga("slow", external("render", **ONCE))
    order = ward.saga("order", external("charge", **ONCE))
    ward.rules["do render"] = lambda _: {"block_ms": LEASE * 1600}
    ward.work(slow, order)
    blocked = ward.start(slow)
    eventually(lambda: ward.calls_of(blocked))
    gid = ward.start(order)
    assert (ward.end_of(blocked), ward.end_of(gid)) == ("committed", "committed")
    assert ward.calls_of(gid) == ["do charge"]
    ward.stop()


def test_a_step_is_the_parent_of_the_saga_that_it_starts_and_a_delivery_is_not(ward):
    child = store_waiting_saga(ward)["name"]
    saga = ward.saga("trip", external("pay"), {"name": "thank", "function": "after_commit"})
    for name in ("pay", "thank"):
        ward.rules[f"do {name}"] = lambda gid, name=name: {
            "start_child": {"saga": child, "gid": f"{name}-{gid}"}
        }
    ward.work(saga)
    gid = ward.start(saga)
    assert ward.end_of(gid) == "committed"
    assert [ward.show(f"{name}-{gid}").get("parent") for name in ("pay", "thank")] == [gid, None]
    ward.stop()


def test_a_worker_removes_the_rows_of_its_ended_runs(ward, ledger):
    saga, other = ward.saga("order", step("book"), PAID), ward.saga("other", step("book"))
    ward.work(other)
    foreign = ward.start(other)
    assert ward.end_of(foreign) == "committed"
    ward.stop()

    def with_rows():
        rows = ledger.run("SELECT gid FROM handfast_barrier")
        return {gid for (gid,) in rows} & {still_open, ended, foreign}

    ward.work(saga, remove_rows_after_ms=1)
    still_open, ended = ward.start(saga, "open"), ward.start(saga, "ended")
    eventually(lambda: len(with_rows()) == 3)
    ward.command(ended, "signal", name="payment")
    eventually(lambda: ended not in with_rows())
    assert with_rows() == {still_open, foreign}
    ward.stop()


def test_a_list_has_each_run_once_though_they_change_between_its_pages(ward):
    saga = store_waiting_saga(ward)
    gids = [ward.start(saga, number) for number in range(7)]
    unchanged, rule = list(gids), ward.network.rule

    def in_short_pages(request):
        response = rule(replace(request, path=f"{request.path}&limit=2"))
        while unchanged:
            ward.command(unchanged.pop(), "signal", name="payment")
        return response

    ward.network.rule = in_short_pages
    try:
        listed = ward.program.run("code_list", name=saga["name"], sagas=[])["gids"]
    finally:
        ward.network.rule = rule
    assert sorted(listed) == gids
