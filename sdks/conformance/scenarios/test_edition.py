"""What the edition changes in a saga and in a client, and what stays as released without it."""

import hashlib
import json
import uuid

import pytest
from harness import EDITION, eventually
from harness.application import ABORT, ONCE, ORDER, QUICK, external, step
from harness.node import Node
from harness.worker_application import WorkerApplication

pytestmark = pytest.mark.part("workers")

SAGA_EDITIONS = pytest.mark.parametrize("saga_edition", [None, EDITION], ids="saga-{}".format)


@pytest.fixture(scope="module")
def node(tmp_path_factory, ledger, any_service):
    resources = {"workers": "worker:", "ledger": ledger.node_url}
    resources["service"] = f"service+{any_service.url}"
    node = Node(tmp_path_factory.mktemp("node"), resources)
    yield node
    node.kill()


@pytest.fixture(scope="module", params=[None, EDITION], ids="client-{}".format)
def client_edition(request):
    return request.param


@pytest.fixture(scope="module")
def any_app(language, client_edition, node, any_functions):
    app = WorkerApplication(language, node, any_functions, client_edition)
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


def uuid_of(text):
    return str(uuid.UUID(bytes=hashlib.sha256(text.encode()).digest()[:16], version=4))


@SAGA_EDITIONS
def test_only_the_sagas_edition_makes_a_key_a_uuid(app, node, ledger, name, saga_edition):
    branches = [external("charge", **QUICK), step("book", **QUICK), ABORT]
    app.declare(name, ledger.url, *branches, edition=saga_edition)
    for failing in ("charge", "book"):
        app.functions.on("do", failing, {"fail": True}, {})
    app.work()
    assert app.run("code_run", gid=name, input=ORDER).get("outcome") == "aborted"
    for branch in node.ended(name)["branches"][:2]:
        calls = [call for call in app.functions.calls if call["step"] == branch["name"]]
        assert [call["call"] for call in calls] == ["do", "do", "undo"]
        released = f"{name}/{branch['id']}"
        key = uuid_of(released) if saga_edition else released
        assert {(call["key"], call["uuid_key"]) for call in calls} == {(key, uuid_of(released))}


@pytest.mark.parametrize(
    ("options", "outcome"),
    [
        ({"edition": None}, "aborted"),
        ({"edition": EDITION}, "paused"),
        ({"edition": EDITION, "on_exhausted": "abort"}, "aborted"),
    ],
    ids=["saga-None", "saga-2027", "explicit"],
)
def test_only_the_sagas_edition_pauses_a_failing_step(app, ledger, name, options, outcome):
    app.declare(name, ledger.url, external("charge", **ONCE), **options)
    definition = app.run("code_definition")["definition"]
    assert definition.get("edition") == options["edition"]
    assert definition.get("defaults", {}).get("on_exhausted") == options.get("on_exhausted")
    app.functions.on("do", "charge", {"fail": True})
    app.work()
    assert app.run("code_run", gid=name, input=ORDER).get("outcome") == outcome


def test_an_unknown_edition_is_refused(app, ledger, name):
    app.declare(name, ledger.url, external("charge"), edition=2026)
    said = app.run("code_definition")
    assert said.get("error") == "other" and str(EDITION) in said["message"], said


@pytest.mark.parametrize("options", [{}, {"literal": False}], ids=["default", "explicit"])
def test_a_customers_text_stays_text(app, client_edition, ledger, service, name, options):
    join = {"resource": "ledger", "database": ledger.url, "sql": ["SELECT 1"]}
    pay = {"name": "pay", "resource": "service", "kind": "step"}
    pay["do"] = {"call": "POST /charges", "body": {"card": "4111"}}
    note = {"id": "note", "do": "deliver", "resource": "service", "type": "Noted"}
    note["data"] = {"note": "my {{pay.card}}"}
    block = {"gid": name, "deadline_ms": 600_000, "joins": [join], "branches": [pay]}
    ended = app.program.run("session", **block, actions=[note], **options)
    assert (ended.get("outcome"), ended.get("raised")) == ("committed", []), ended
    _, message = eventually(lambda: len(sent := service.of(name)) > 1 and sent[:2])
    is_text = client_edition and not options
    assert json.loads(message.body)["data"] == (note["data"] if is_text else {"note": "my 4111"})


def test_a_worker_starts_without_the_node(app, client_edition, node, ledger, name):
    app.declare(name, ledger.url, external("charge"), edition=EDITION)
    node.kill()
    off = {"start_without_node": False} if client_edition else {}
    assert app.run("code_work", timeout_ms=100, **off).get("error") == "other"
    if client_edition:
        app.work()
    node.start()
    if not client_edition:
        app.work()
    # Nothing but the worker stores the saga.
    eventually(lambda: node.http.get(f"/v1/sagas/{name}").is_success)
    assert app.run("code_run", gid=name, input=ORDER).get("outcome") == "committed"
