"""What keeps deployments and the repairs of operators from harming a run."""

import json
from dataclasses import replace

import httpx
import pytest
from harness import eventually
from harness.application import ONCE, PAID, TWICE, external, step
from harness.topology import LEASE, Topology
from harness.ward import Ward

pytestmark = pytest.mark.part("workers")

BLANKED = {"handfast.omitted": True}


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
    rule = any_ward.network.rule
    yield any_ward
    any_ward.network.rule = rule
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


def test_a_worker_blanks_the_rows_of_its_ended_runs_and_repeats_no_step(ward, ledger):
    saga, other = ward.saga("order", step("book"), PAID), ward.saga("other", step("book"))
    output = {"guest": "ann"}
    ward.rules["do book"] = lambda _: {"output": output}
    calls, repeats, rule = {}, [], ward.network.rule

    def repeat_calls(request):
        """Hands a call out again, as a restored node does."""
        response = rule(request)
        is_poll = request.path.endswith(":poll") and response.is_success
        if not is_poll or not json.loads(request.body).get("take"):
            return response
        orders = response.json()
        calls.update({call["gid"]: call for call in orders["calls"]})
        if repeats:
            orders["calls"].append(repeats.pop())
        return httpx.Response(200, json=orders)

    def outputs():
        rows = ledger.run(
            "SELECT gid, convert_from(begun_answer, 'UTF8') FROM handfast_barrier "
            f"WHERE gid IN ('{still_open}', '{ended}', '{foreign}')"
        )
        return {gid: json.loads(answer) for gid, answer in rows}

    ward.work(other)
    foreign = ward.start(other)
    assert ward.end_of(foreign) == "committed"
    ward.stop()

    ward.network.rule = repeat_calls
    ward.work(saga, remove_rows_after_ms=1)
    still_open, ended = ward.start(saga, "open"), ward.start(saga, "ended")
    eventually(lambda: len(outputs()) == 3)
    ward.command(ended, "signal", name="payment")
    eventually(lambda: outputs()[ended] == BLANKED)
    assert outputs() == {still_open: output, ended: BLANKED, foreign: output}

    # As if these two were blanked in 1970.
    ledger.run(
        f"UPDATE handfast_barrier SET seen_ms = {10**15} WHERE gid IN ('{still_open}', '{foreign}')"
    )
    lease = calls[ended]["lease"] + "0"
    ward.dropped_renewals.add(lease)
    repeats.append(calls[ended] | {"lease": lease})
    result = eventually(lambda: ward.settled.get(lease))
    assert (result["outcome"], json.loads(result["body"])) == ("done", BLANKED)
    assert ward.calls_of(ended) == ["do book"]
    eventually(lambda: foreign not in outputs())
    assert outputs() == {still_open: output, ended: BLANKED}
    ward.stop()


def test_finished_runs_are_erased_and_keep_their_outcome(ward):
    name, rule = store_waiting_saga(ward)["name"], ward.network.rule
    single, ended, waiting = (f"{name}-{number}" for number in range(3))
    for gid in (single, ended, waiting):
        labels = {} if gid == single else {"labels": {"customer": name}}
        body = {"gid": gid, "input": {"guest": "ann"}, "wait": "none", **labels}
        ward.topology.ask("POST", f"/v1/sagas/{name}:run", body)
    for gid in (single, ended):
        ward.command(gid, "signal", name="payment")
        ward.command(gid, "signal", name="sent")
        assert ward.end_of(gid) == "committed"

    def erase(**target):
        return ward.program.run("code_erase", sagas=[], **target)

    def in_short_pages(request):
        body = json.loads(request.body)
        body["filter"]["limit"] = 1
        return rule(replace(request, body=json.dumps(body).encode()))

    assert erase(gid=single) == {"erased": [single], "unfinished": []}
    repeated = ward.program.run("saga", name=name, gid=single, input={"guest": "ann"})
    assert (repeated["outcome"], repeated["outputs"]) == ("committed", {})
    ward.network.rule = in_short_pages
    assert erase(name=name) == {"erased": [ended], "unfinished": [waiting]}
    assert ward.show(ended)["erased"]
    for doubt in ("unknown", "unchecked"):
        ward.network.rule = lambda _, key=doubt: httpx.Response(200, json={"taken": [], key: ["b"]})
        assert "erased" not in erase(name=name)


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
    listed = ward.program.run("code_list", name=saga["name"], sagas=[])["gids"]
    assert sorted(listed) == gids
