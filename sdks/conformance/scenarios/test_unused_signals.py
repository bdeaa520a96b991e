"""A wait's undo gets each signal that its run does not use, in a worker and on a route."""

import pytest
from harness import eventually
from harness.application import HOUR_MS, PAID, step
from harness.hosts import Route, Worker
from harness.node import Node

WORKER = pytest.param(Worker, marks=pytest.mark.part("workers"))
ROUTE = pytest.param(Route, marks=pytest.mark.part("code_sagas"))
REFUNDED = PAID | {"id": "data.charge", "undo": True, "undo_retry": {"first_ms": 10}}
PACKED = {"name": "packed", "kind": "wait", "signal": "packed", "within_ms": HOUR_MS}


@pytest.fixture(scope="module")
def node(tmp_path_factory, any_service):
    resources = {"workers": "worker:", "service": f"service+{any_service.url}"}
    node = Node(tmp_path_factory.mktemp("node"), resources)
    yield node
    node.kill()


@pytest.fixture(params=[WORKER, ROUTE])
def host(request, watched, node, service, functions, ledger, name):
    program, network = watched
    host = request.param(program, node, service, functions, ledger, name, network)
    yield host
    host.stop()


def test_a_waits_undo_runs_once_for_each_unused_id(host, node, functions, name):
    def pay(**data):
        return host.program.run("signal", gid=name, name="payment", data=data)

    def refund(call):
        return host.write(call["outputs"]["paid"]["amount"])

    functions.on("undo", "paid", lambda call: refund(call) | {"fail": True}, refund)
    host.launch(host.saga(step("reserve"), REFUNDED, PACKED))
    node.waits_at(name, "paid")
    assert pay(amount=9) == {"error": "bad_expression"}
    taken = pay(charge="taken", amount=1)
    assert (taken["status"], taken.get("unused_as")) == ("taken", None)
    node.waits_at(name, "packed")
    assert pay(charge="taken", amount=1, resent=True)["status"] == "repeated"

    second = pay(charge="second", amount=2)
    assert second["status"] == "ignored"
    assert node.ended(second["unused_as"])["state"] == "committed"
    again = pay(charge="second", amount=2, resent=True)
    assert (again["status"], again["unused_as"]) == ("repeated", second["unused_as"])
    assert host.entries() == [2]

    node.command(name, "abort")
    assert node.ended(name)["state"] == "aborted"
    eventually(lambda: sorted(host.entries()) == [1, 2])

    late = pay(charge="late", amount=3)
    assert late["status"] == "ignored"
    assert node.ended(late["unused_as"])["state"] == "committed"
    for charge in ("taken", "second", "late"):
        resent = pay(charge=charge, amount=9)
        assert resent["status"] == "repeated"
        node.ended(resent["unused_as"])
    assert sorted(host.entries()) == [1, 2, 3]

    undos = functions.of("undo", "paid")
    amounts = [("second", 2), ("second", 2), ("taken", 1), ("late", 3)]
    assert [call["outputs"] for call in undos] == [
        {"paid": {"charge": charge, "amount": amount}} for charge, amount in amounts
    ]
    assert {(call["gid"], call["input"]["count"]) for call in undos} == {(name, 2)}
    failed, *keys = [call["key"] for call in undos]
    assert failed == keys[0]
    assert len({*keys, functions.of("do", "reserve")[0]["key"]}) == 4


def test_a_waits_undo_needs_an_id(host):
    without_id = {field: value for field, value in REFUNDED.items() if field != "id"}
    said = host.run("code_definition", host.saga(without_id))
    assert said.get("error") == "other" and "id" in said["message"].lower(), said
