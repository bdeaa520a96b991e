"""Requests in the outbox table, and an application that outlives its node."""

import json
import os

import pytest
from harness import PATIENCE, eventually
from harness.application import ORDER, PAID, external
from harness.databases import MySql, Postgres
from harness.node import Node
from harness.worker_application import WorkerApplication

pytestmark = pytest.mark.part("workers")

PATIENCE_MS = PATIENCE * 1000
# Neither the node's templates nor a driver's placeholders or character set may change it.
TEXT = '{{gid}} :-{{ Zoë 日本語 🙂 it\'s "a\\b" %s ? $1 :name'


@pytest.fixture(scope="module")
def databases():
    """New ones, because a table belongs to the first cluster that reads it."""
    ledger = Postgres("ledger", os.environ["HANDFAST_TEST_POSTGRES"].split(",")[0])
    shop = MySql("shop", os.environ["HANDFAST_TEST_MYSQL"])
    ledger.create_outbox_table()
    shop.create_outbox_table()
    return {"ledger": ledger, "shop": shop}


@pytest.fixture(params=["ledger", "shop"])
def database(request, databases):
    return databases[request.param]


@pytest.fixture(scope="module")
def node(tmp_path_factory, databases, any_service):
    resources = {name: database.node_url for name, database in databases.items()}
    resources |= {"workers": "worker:", "service": f"service+{any_service.url}"}
    node = Node(tmp_path_factory.mktemp("node"), resources, outboxes=databases)
    yield node
    node.kill()


@pytest.fixture(scope="module")
def any_app(language, node, any_functions):
    app = WorkerApplication(language, node, any_functions)
    yield app
    app.program.kill()


@pytest.fixture
def app(request, any_app, functions):
    failures = request.session.testsfailed
    yield any_app
    # A scenario that fails may leave a command unfinished, and the node down.
    if request.session.testsfailed > failures:
        any_app.replace_program()
        any_app.node.kill()
        any_app.node.start()
    any_app.stop()


def start_of(gid, note=TEXT):
    return {"do": "start", "gid": gid, "input": ORDER | {"note": note}}


def commit(app, *requests, **fields):
    assert app.run("code_with_commit", requests=requests, **fields) == {"done": True}


def await_empty_table(database):
    eventually(lambda: not database.run("SELECT 1 FROM handfast_outbox"))


def test_committed_requests_take_effect_once_with_their_text(app, node, service, database, name):
    app.declare(name, database.url, external("charge"), PAID)
    app.work()
    paid, cancelled, mail = map(app.gid, ["paid", "cancelled", "mail"])
    commit(app, start_of(cancelled))
    node.waits_at(cancelled, "paid")

    data = {"note": TEXT}
    requests = [
        {"do": "cancel", "gid": cancelled, "reason": TEXT},
        {"do": "deliver", "gid": mail, "resource": "service", "type": "Placed", "data": data},
        start_of(paid),
        {"do": "signal", "gid": paid, "name": "payment", "data": data},
    ]
    ended = app.run("code_with_commit", requests=requests, wait_ms=PATIENCE_MS)
    assert (ended.get("outcome"), ended.get("gid")) == ("committed", paid), ended
    assert node.ended(paid)["branches"][1]["output"] == data
    assert TEXT in node.ended(cancelled)["reason"]["message"]
    assert node.ended(mail)["state"] == "committed"
    await_empty_table(database)
    assert [json.loads(request.body)["data"] for request in service.of(mail)] == [data]
    assert app.called_gids() == [cancelled, paid]
    assert all(call["input"] == ORDER | data for call in app.functions.calls)


def test_a_rolled_back_start_never_runs(app, database, name):
    app.declare(name, database.url, external("charge"))
    app.work()
    gid = app.gid("order")
    lost = app.run("code_with_commit", requests=[start_of(gid, "lost")], fail=True, wait_ms=100)
    assert lost == {"outcome": "unknown", "gid": gid}

    # An earlier row would have taken the gid.
    saved = app.run("code_with_commit", requests=[start_of(gid, "saved")], wait_ms=PATIENCE_MS)
    assert saved.get("outcome") == "committed", saved
    assert [call["input"]["note"] for call in app.functions.calls] == ["saved"]


def test_a_handle_waits_for_a_run_that_has_not_appeared(app, start, network, databases, name):
    app.declare(name, databases["ledger"].url, external("charge"))
    app.work()
    gid, waiter = app.gid("order"), start(network.url)
    # The rollback keeps the run away until the scenario inserts the row itself.
    waiting = {"requests": [start_of(gid)], "fail": True, "wait_ms": PATIENCE_MS}
    waiter.send("code_with_commit", **app.fields, **waiting)
    eventually(lambda: sum(gid in request.path for request in network.requests) >= 2)
    row = json.dumps({"start": name, "gid": gid, "input": ORDER})
    databases["ledger"].run(f"INSERT INTO handfast_outbox (request) VALUES ('{row}')")
    assert waiter.read().get("outcome") == "committed"


def test_an_application_starts_and_takes_orders_while_the_node_is_down(app, node, databases, name):
    ledger, shop = databases.values()
    app.declare(name, ledger.url, external("charge"))
    first, second = app.gid("first"), app.gid("second")
    node.kill()
    app.work()
    commit(app, start_of(first))
    waiting = {"requests": [start_of(second)], "wait_ms": PATIENCE_MS, "stops": ["ended"]}
    assert app.run("code_with_commit", database=shop.url, **waiting) == {"at": "ended"}
    app.program.write("{}")

    node.start()
    assert app.program.read().get("outcome") == "committed"
    assert node.ended(first)["state"] == "committed"
    await_empty_table(ledger)
    await_empty_table(shop)
    assert sorted(app.called_gids()) == [first, second]


def test_calls_fail_at_once_only_while_the_node_is_down(app, node, databases, name):
    app.declare(name, databases["ledger"].url, PAID)
    # Without the option, the retries would outlast the suite's patience.
    app.fields |= {"fail_fast": True, "timeout_ms": 10 * PATIENCE_MS}
    refused, accepted = app.gid("refused"), app.gid("accepted")
    node.kill()
    # Meanwhile the program drops its idle connections. A request on one of them would be retried.
    definition = app.run("code_definition")["definition"]
    for _ in range(3):
        assert app.run("code_start", gid=refused, input=ORDER).get("unreachable")

    node.start()
    node.http.put(f"/v1/sagas/{name}", json=definition).raise_for_status()
    eventually(lambda: app.run("code_start", gid=accepted, input=ORDER) == {"started": accepted})
    app.start("next")
    assert node.show(refused)["code"] == "no_such_transaction"
