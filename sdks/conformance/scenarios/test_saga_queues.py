"""Runs of a saga in code that wait for a slot of their key, for their turn, or for a delay."""

import pytest
from harness import eventually
from harness.application import HOUR_MS, PAID, external
from harness.node import Node
from harness.worker_application import WorkerApplication

pytestmark = pytest.mark.part("workers")

BY_TENANT = {"key": "{{input.note}}"}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    node = Node(tmp_path_factory.mktemp("node"), {"workers": "worker:"})
    yield node
    node.kill()


@pytest.fixture(scope="module")
def any_app(language, node, any_functions):
    app = WorkerApplication(language, node, any_functions)
    yield app
    app.program.kill()


@pytest.fixture
def app(any_app, functions):
    yield any_app
    any_app.stop()


def pay(app, gid):
    assert "status" in app.program.run("signal", gid=gid, name="payment", data=gid)
    assert app.node.ended(gid)["state"] == "committed"


def test_each_key_has_its_limit_and_its_runs_begin_in_order(app, node, ledger, name):
    queue = BY_TENANT | {"concurrency": 2}
    app.declare(name, ledger.url, external("charge"), PAID, queue=queue)
    assert app.run("code_definition")["definition"]["queue"] == queue
    app.work()
    begun = [app.start(run, "acme") for run in "fb"]
    third, cancelled, fourth, fifth = queued = [app.start(run, "acme") for run in "eadc"]
    other = app.start("other", "zeta")
    for gid in [*begun, other]:
        node.waits_at(gid, "paid")
    for gid in queued:
        shown = node.show(gid)["queued"]
        assert shown["key"] == "acme" and shown["behind"] in begun

    assert app.program.run("cancel_run", name=name, gid=cancelled) == {"cancelled": True}
    assert node.ended(cancelled)["state"] == "aborted"
    pay(app, other)
    for ending, beginning in [(begun[1], third), (third, fourth), (begun[0], fifth)]:
        assert "queued" in node.show(beginning)
        pay(app, ending)
        node.waits_at(beginning, "paid")
    assert sorted(app.called_gids()[:3]) == sorted([*begun, other])
    assert app.called_gids()[3:] == [third, fourth, fifth]


def test_the_only_run_of_a_key_passes_the_backlog_of_another(app, node, ledger, name):
    app.declare(name, ledger.url, external("charge"), queue=BY_TENANT)
    definition = app.run("code_definition")["definition"]
    node.http.put(f"/v1/sagas/{name}", json=definition).raise_for_status()
    backlog = [app.start(number, "acme") for number in range(8)]
    only = app.start("only", "zeta")

    def waiting_calls():
        queues = node.http.get("/v1/workers").json()["queues"]
        return sum(one["waiting"] for one in queues if one["saga"] == f"{name}@1")

    eventually(lambda: waiting_calls() == len(backlog) + 1)
    app.work(concurrency=1)
    assert {node.ended(gid)["state"] for gid in [*backlog, only]} == {"committed"}
    assert only in app.called_gids()[:2]


def test_a_delayed_run_exists_at_once_and_begins_at_its_time(app, node, ledger, name):
    app.declare(name, ledger.url, external("charge"))
    app.work()
    # The deadline is shorter, and must not count this time.
    gid = app.start("later", delay_ms=48 * HOUR_MS)
    queued = node.show(gid)["queued"]
    assert queued["delayed_until_ms"] - queued["since_ms"] == 48 * HOUR_MS

    node.advance(47 * HOUR_MS)
    assert (node.show(gid)["queued"], app.called_gids()) == (queued, [])
    node.advance(HOUR_MS)
    assert (node.ended(gid)["state"], app.called_gids()) == ("committed", [gid])
