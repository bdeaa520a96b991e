"""A start that loses its response never takes the outcome of other work under the same gid."""

import json

import httpx
import pytest
from harness.application import ORDER
from harness.workers import worker_saga

STEP = {"name": "a", "resource": "service", "kind": "step", "do": "POST /a"}
# It commits without a worker.
CHECK = {"name": "check", "kind": "wait", "require": "input.count > 0"}
REFUSED = {"error": "other_content"}
# The client then makes one attempt for each request, so any repeat is the run's own.
ONE_ATTEMPT = {"timeout_ms": 0}


def store(node, definition):
    node.http.put(f"/v1/sagas/{definition['name']}", json=definition).raise_for_status()


def store_in_workers(program, node, name, version=1):
    saga = worker_saga(name, [CHECK], version)
    store(node, program.run("code_definition", sagas=[saga])["definition"])
    return saga


def commit_other_work(node, name, kind="run"):
    if kind == "run":
        other = {"gid": name, "input": ORDER | {"count": 7}}
        node.http.post(f"/v1/sagas/{name}:run", json=other).raise_for_status()
    else:
        other = {"open": True, "owner": "another"} if kind == "block" else {"branches": [STEP]}
        node.http.post("/v1/transactions", json={"gid": name, **other}).raise_for_status()
    if kind == "block":
        node.http.post(f"/v1/transactions/{name}:commit", json={}).raise_for_status()
    assert node.ended(name)["outcome"] == "committed"


def lose_starts(network, count, arriving=0):
    """Of the first `count` starts, the first `arriving` reach the node. None gets a response."""

    def rule(request):
        number = methods(network).count("POST")
        if request.method != "POST" or number > count:
            return network.forward(request)
        if number <= arriving:
            network.forward(request)
        return None

    network.rule = rule


def omit_differs(network):
    """As the node does if the gid may be the request's own, and as earlier releases always do."""
    inner = network.rule

    def rule(request):
        response = inner(request)
        if response is None or response.status_code != 422:
            return response
        return httpx.Response(
            422, json={k: v for k, v in response.json().items() if k != "differs"}
        )

    network.rule = rule


def methods(network):
    return [request.method for request in network.requests]


@pytest.fixture(params=["submit", "saga"])
def run_plainly(request, start, network, node, service, name):
    """Runs a plain transaction or a stored saga under the gid of another run."""
    store(node, {"name": name, "version": 1, "branches": [STEP]})
    commit_other_work(node, name)
    fields = {"branches": [STEP]} if request.param == "submit" else {"name": name, "input": ORDER}
    return lambda: start(network.url).run(request.param, gid=name, **fields)


@pytest.fixture
def run_in_workers(start, program, network, node, service, name):
    saga = store_in_workers(program, node, name)
    return lambda **fields: start(network.url).run("code_run", sagas=[saga], input=ORDER, **fields)


def test_other_content_is_refused_after_a_lost_answer(run_plainly, network):
    network.lose_first_answers()
    assert run_plainly() == REFUSED


def test_a_refusal_without_differs_is_unknown_after_a_lost_answer(run_plainly, network):
    network.lose_first_answers()
    omit_differs(network)
    assert run_plainly().get("outcome") == "unknown"
    assert methods(network) == ["POST", "POST"]


@pytest.mark.part("workers")
@pytest.mark.parametrize("kind", ["run", "block", "plain"])
def test_a_run_in_workers_is_refused_after_a_lost_answer(run_in_workers, network, node, name, kind):
    commit_other_work(node, name, kind)
    network.lose_first_answers()
    assert run_in_workers(gid=name) == REFUSED


@pytest.mark.part("workers")
def test_a_run_in_workers_is_unknown_at_once_without_differs(run_in_workers, network, node, name):
    commit_other_work(node, name)
    network.lose_first_answers()
    omit_differs(network)
    assert run_in_workers(gid=name) == {"outcome": "unknown", "gid": name}
    assert methods(network) == ["POST", "POST"]


@pytest.mark.part("workers")
def test_another_version_finds_its_run_after_a_lost_answer(start, program, network, node, name):
    old, new = (store_in_workers(program, node, name, version) for version in (1, 2))
    assert program.run("code_run", sagas=[old], gid=name, input=ORDER)["outcome"] == "committed"
    network.lose_first_answers()
    ended = start(network.url).run("code_run", sagas=[new], gid=name, input=ORDER)
    assert ended.get("outcome") == "committed", ended
    # The node has accepted the request for the first version.
    starts = [request for request in network.requests if request.method == "POST"]
    assert json.loads(starts[-1].body)["version"] == 1


@pytest.mark.part("unlimited_runs")
def test_a_start_is_repeated_until_it_is_refused(run_in_workers, network, node, name):
    commit_other_work(node, name)
    lose_starts(network, 3)
    assert run_in_workers(gid=name, **ONE_ATTEMPT) == REFUSED
    assert methods(network)[:4] == ["POST"] * 4


@pytest.mark.part("unlimited_runs")
def test_a_repeated_start_remembers_its_lost_attempts(run_in_workers, network, node, name):
    commit_other_work(node, name)
    lose_starts(network, 3)
    omit_differs(network)
    assert run_in_workers(gid=name, **ONE_ATTEMPT) == {"outcome": "unknown", "gid": name}
    assert methods(network) == ["POST"] * 4


@pytest.mark.part("unlimited_runs")
@pytest.mark.parametrize("arriving", [0, 1])
def test_a_repeated_start_keeps_its_generated_gid(run_in_workers, network, arriving):
    lose_starts(network, 3, arriving)
    ended = run_in_workers(**ONE_ATTEMPT)
    assert ended.get("outcome") == "committed", ended
    assert methods(network)[:4] == ["POST"] * 4
    (body,) = {request.body for request in network.requests[:4]}
    assert json.loads(body)["gid"] == ended["gid"]
