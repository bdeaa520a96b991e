"""What a saga in code does without any option, in a worker and on a route."""

import hashlib
import uuid
from copy import copy

import pytest
from harness import eventually
from harness.application import ABORT, ABORTS, HOUR_MS, ONCE, ORDER, PAID, QUICK, external, step
from harness.hosts import Route, Worker
from harness.node import Node

WORKER = pytest.param(Worker, marks=pytest.mark.part("workers"))
ROUTE = pytest.param(Route, marks=pytest.mark.part("code_sagas"))
IN_A_WORKER = pytest.mark.parametrize("host", [WORKER], indirect=True)
THRICE = QUICK | {"retry": {"attempts": 3, "first_ms": 10}}


@pytest.fixture(scope="module")
def node(tmp_path_factory, any_service):
    """A node of its own, because skipped days would end the open runs of other scenarios."""
    resources = {"workers": "worker:", "service": f"service+{any_service.url}"}
    node = Node(tmp_path_factory.mktemp("node"), resources)
    yield node
    node.kill()


@pytest.fixture(params=[WORKER, ROUTE])
def host(request, watched, node, service, functions, ledger, name):
    """On both databases if the scenario names `database`."""
    is_named = "database" in request.fixturenames
    database = request.getfixturevalue("database") if is_named else ledger
    program, network = watched
    host = request.param(program, node, service, functions, database, name, network)
    yield host
    host.stop()


def uuid_of(text):
    return str(uuid.UUID(bytes=hashlib.sha256(text.encode()).digest()[:16], version=4))


def keys_of(functions):
    """The keys that the attempts and the undo of each step have got."""
    steps = {call["step"] for call in functions.calls}
    return {it: {call["key"] for call in functions.calls if call["step"] == it} for it in steps}


def plain_keys(ended):
    steps = [branch for branch in ended["branches"] if not branch.get("wait")]
    return {branch["name"]: f"{ended['gid']}/{branch['id']}" for branch in steps}


def test_a_step_has_one_uuid_for_its_attempts_and_its_undo(host, node, functions, name):
    for failing in ("charge", "book"):
        functions.on("do", failing, {"fail": True}, {})
    host.launch(host.saga(external("charge", **QUICK), step("book", **QUICK), ABORT))
    ended = node.ended(name)
    assert functions.order() == [*["do charge"] * 2, *["do book"] * 2, "undo book", "undo charge"]
    assert keys_of(functions) == {step: {uuid_of(key)} for step, key in plain_keys(ended).items()}


def test_a_version_of_an_older_sdk_keeps_its_keys(host, node, functions, name):
    saga = host.saga(PAID, external("charge", **QUICK), step("book", **QUICK), ABORT)
    older = host.definition(saga)
    del older["edition"]
    node.store(older)
    node.begin(name, name, input=ORDER)
    node.waits_at(name, "paid")
    stored = node.http.get(f"/v1/sagas/{name}").json()["definition"]

    host.deploy(saga)
    host.pay()
    ended = node.ended(name)
    assert functions.order() == ["do charge", "do book", "undo book", "undo charge"]
    assert keys_of(functions) == {step: {key} for step, key in plain_keys(ended).items()}

    functions.calls.clear()
    host.start(saga, later := f"{name}-later")
    host.pay(later)
    ended = node.ended(later)
    assert keys_of(functions) == {step: {key} for step, key in plain_keys(ended).items()}
    assert node.http.get(f"/v1/sagas/{name}").json()["definition"] == stored


def test_the_option_edition_changes_nothing_and_has_one_value(host):
    saga = host.saga(external("charge"))
    assert host.definition(saga | {"edition": 2027}) == host.definition(saga)
    said = host.run("code_definition", saga | {"edition": 2026})
    assert said.get("error") == "other" and "2026" in said["message"], said


def test_a_bug_pauses_its_run_and_refunds_nothing(host, node, functions, name):
    functions.on("do", "ship", {"fail": True}, {})
    host.launch(host.saga(external("charge"), external("ship", **ONCE)))
    node.pauses_at(name, "ship")
    node.command(name, "retry")
    assert node.ended(name)["state"] == "committed"
    assert functions.order() == ["do charge", "do ship", "do ship"]


@pytest.mark.parametrize("kind", [step, external])
def test_a_value_that_does_not_fit_pauses_its_run(host, node, functions, name, kind):
    host.spoil_inputs()
    host.launch(host.saga(kind("ship", **ONCE)))
    node.pauses_at(name, "ship")
    assert functions.calls == []
    host.mend_inputs()
    node.command(name, "retry")
    assert (node.ended(name)["state"], functions.order()) == ("committed", ["do ship"])


@pytest.mark.parametrize(("of_step", "of_saga"), [(ABORTS, {}), ({}, ABORTS)], ids=["step", "saga"])
def test_a_value_that_does_not_fit_is_refused_on_request(host, node, name, of_step, of_saga):
    host.spoil_inputs()
    host.launch(host.saga(step("ship", **of_step)) | of_saga)
    assert node.halted(name)["reason"]["body"]["code"] == "bad_input"
    assert host.functions.calls == []


@pytest.mark.part("pool_writes")
def test_a_write_through_the_pool_belongs_to_its_step_or_fails(host, node, name, database):
    write = {"pool_sql": host.write(-100)["sql"]}
    host.functions.on("do", "debit", write | {"fail": True}, write | {"fail": True}, write)
    host.launch(host.saga(step("debit", **THRICE)))
    assert (node.halted(name)["outcome"], host.entries()) in [
        ("committed", [-100]),
        ("unknown", []),
    ]


@pytest.mark.part("pool_writes")
def test_a_step_reads_through_the_pool_and_writes_outside_on_request(host, node, functions, name):
    note = {"pool_sql": host.write(1)["sql"], "outside": True, "fail": True}
    functions.on("do", "debit", host.write(9, **note), {"pool_sql": ["SELECT count(*) FROM entry"]})
    host.launch(host.saga(step("debit", **THRICE)))
    assert (node.halted(name)["state"], host.entries()) == ("committed", [1])


def debit(account):
    return f"UPDATE account SET balance = balance - 30 WHERE name = '{account}'"


def test_a_refusal_after_a_caught_serialization_failure_is_retried(host, node, ledger, name):
    def meet_a_rival(_):
        ledger.run(debit(name))
        return {"sql": [debit(name)], "swallow": True, "refuse": "no credit"}

    ledger.account(name)
    host.functions.on("do", "debit", meet_a_rival, {"sql": [debit(name)]})
    host.database = copy(ledger)
    host.database.url = ledger.serializable_url
    host.launch(host.saga(step("debit", **THRICE)))
    assert (node.halted(name)["state"], ledger.balance(name)) == ("committed", 40)


def test_a_refusal_after_a_caught_deadlock_is_retried(host, node, functions, name, database):
    accounts = [f"{name}-{which}" for which in "abc"]
    for account in accounts:
        database.account(account)
    first, gate, second = statements = [*map(debit, accounts)]
    caught = {"sql": statements, "swallow": True, "refuse": "no credit"}
    functions.on("do", "debit", caught, {"sql": statements})
    with database.deadlock(first, gate, second):
        host.launch(host.saga(step("debit", **THRICE)))
    assert node.halted(name)["state"] == "committed"
    assert [*map(database.balance, accounts)] == [70] * 3


def test_a_refusal_after_a_caught_constraint_stands(host, node, functions, name, database):
    database.account(name)
    again = f"INSERT INTO account VALUES ('{name}', 0)"
    functions.on("do", "open", {"sql": [again], "swallow": True, "refuse": "taken"})
    host.launch(host.saga(step("open", **THRICE)))
    assert node.halted(name).get("reason", {}).get("body") == "taken"


def test_a_step_that_is_rolled_back_within_is_not_done(host, node, functions, name, database):
    lost = {"sql": [*host.write(9)["sql"], "ROLLBACK"], "swallow": True}
    functions.on("do", "debit", lost, host.write(1))
    host.launch(host.saga(step("debit", **THRICE)))
    assert (node.halted(name)["state"], host.entries()) == ("committed", [1])


def test_an_undo_never_takes_an_unwritable_output_for_none(host, node, functions, name):
    functions.on("do", "charge", {"bad_output": True})
    charge = external("charge", **ONCE, **ABORTS) | {"undo_retry": {"attempts": 1}}
    host.launch(host.saga(charge, ABORT))
    shown = node.halted(name)
    assert (shown["branches"][0]["state"], functions.order()) == ("stuck", ["do charge"]), shown


def test_a_step_is_retried_as_late_as_it_asks(host, node, functions, name):
    functions.on("do", "charge", {"retry_later_ms": 24 * HOUR_MS}, {})
    host.launch(host.saga(external("charge", **ONCE)) | {"deadline_ms": 48 * HOUR_MS})
    assert node.hours_to_next_attempt(name) == 24
    node.advance(23 * HOUR_MS)
    assert (node.hours_to_next_attempt(name), functions.order()) == (1, ["do charge"])
    node.advance(HOUR_MS)
    assert (node.halted(name)["state"], len(functions.calls)) == ("committed", 2)


@IN_A_WORKER
def test_no_unit_passes_for_minutes(host):
    def declare(timeout):
        return host.run("code_definition", host.saga(external("ship", timeout=timeout)))

    assert "error" in declare("5 mph")
    # A month is longer than a function may take. The SDK refuses it, or leaves that to the node.
    said = declare("1 month")
    assert "error" in said or said["definition"]["branches"][0]["retry"]["call_ms"] == 2_630_016_000


@IN_A_WORKER
def test_a_worker_starts_without_the_node(host, node, name):
    saga, network = host.saga(external("charge")), host.network
    network.rule = lambda _: None
    refused = host.run(
        "code_work",
        saga,
        database=host.database.url,
        hook=host.functions.relay.url,
        timeout_ms=100,
        start_without_node=False,
    )
    assert refused.get("error") == "other", refused
    assert host.register(saga) == {"working": True}
    network.rule = network.forward
    # Nothing but the worker stores the saga.
    eventually(lambda: node.http.get(f"/v1/sagas/{name}").is_success)
    node.begin(name, name, input=ORDER)
    assert node.ended(name)["state"] == "committed"
