"""Ordinary application code in a block: caught errors, savepoints, and a customer's text."""

import json
from decimal import Decimal

import psycopg
import pytest
from harness.application import PAID

# Longer than any wait of the suite, so that no deadline ends a transaction.
DEADLINE_MS = 600_000


@pytest.fixture
def block(name, database, service):
    """Makes the fields of a `session` that writes the entry 0, and then runs the actions."""

    def block(*actions, url=database.url):
        join = {"resource": database.resource, "database": url, "sql": [insert(name, 0)]}
        actions = [joined(action, database.resource) for action in actions]
        return {"gid": name, "deadline_ms": DEADLINE_MS, "joins": [join], "actions": actions}

    return block


@pytest.fixture(params=["session", "outbox"])
def run(request, program, block, name, database):
    """Runs actions in either kind of block."""

    def run(*actions, **more):
        if request.param == "session":
            return program.run("session", **block(*actions), **more)
        fields = {"gid": name, "deadline_ms": DEADLINE_MS, "database": database.url}
        fields |= {"resource": "service", "type": "Begun", "data": {}, "sql": [insert(name, 0)]}
        ask = {"resource": "service", "call": "GET /ask"}
        return program.run("outbox", **fields, ask=ask, actions=actions, **more)

    return run


@pytest.fixture
def left(name, node, database, service):
    """The state, entries and messages of the transaction, once it has ended."""

    def left():
        state = node.ended(name)["state"]
        events = [json.loads(request.body or "{}") for request in service.of(name)]
        sent = {event["type"]: event["data"] for event in events if "type" in event}
        sent.pop("Begun", None)
        return state, database.entries(name), sent

    return left


def joined(action, resource):
    if action["do"] in ("deliver", "start_saga", "call"):
        return action
    inner = [joined(one, resource) for one in action.get("actions", [])]
    return action | {"join": resource} | ({"actions": inner} if inner else {})


def insert(name, amount):
    return f"INSERT INTO entry VALUES ('{name}', {amount})"


def sql(id, statement):
    return {"id": id, "do": "sql", "statement": statement}


def write(name, amount):
    return sql(f"w{amount}", insert(name, amount))


def deliver(id, **fields):
    return {"id": id, "do": "deliver", "resource": "service", "type": id, "data": {}} | fields


def savepoint(id, *actions, fail=False):
    return {"id": id, "do": "savepoint", "actions": actions, "fail": fail}


def saga_starts(node, name):
    """Two actions that start a saga which charges. Only the second is explicit."""
    charge = {"name": "charge", "resource": "service", "kind": "step", "do": "POST /charges"}
    # The wait keeps a run from ending before its start has a response.
    branches = [charge | {"undo": "POST /refunds"}, PAID]
    node.store({"name": name, "version": 1, "deadline": "1d", "branches": branches})
    inside = {"id": "inside", "do": "start_saga", "saga": name, "gid": f"{name}-inside"}
    return inside, inside | {"id": "outside", "gid": f"{name}-outside", "outside": True}


def assert_only_the_outside_start_charges(node, service, inside, outside):
    node.waits_at(outside["gid"], "paid")
    assert node.show(inside["gid"]).get("code") == "no_such_transaction"
    assert [len(service.of(start["gid"])) for start in (inside, outside)] == [0, 1]
    node.command(outside["gid"], "signal", name="payment")
    assert node.ended(outside["gid"])["state"] == "committed"


def test_a_refused_delivery_aborts_although_its_error_is_caught(run, left):
    ended = run(deliver("lost", resource="nowhere"), deliver("next"))
    assert ended.get("outcome") == "aborted", ended
    assert left() == ("aborted", [], {})


def test_a_sagas_run_does_not_pass_for_an_earlier_run_of_the_block(run, left, name, node):
    step = {"name": "a", "resource": "service", "kind": "step", "do": "POST /a", "undo": "POST /b"}
    saga = {"name": name, "version": 1, "branches": [step]}
    node.http.put(f"/v1/sagas/{name}", json=saga).raise_for_status()
    node.http.post(f"/v1/sagas/{name}:run", json={"gid": name}).raise_for_status()
    ended = run()
    assert ended.get("error") == "other_content", ended
    assert left() == ("committed", [], {})


@pytest.mark.parametrize("hold", [False, True])
def test_a_plain_transaction_does_not_pass_for_an_earlier_run(run, left, name, node, hold):
    step = {"name": "a", "resource": "service", "kind": "step", "do": "POST /a", "undo": "POST /b"}
    plain = {"gid": name, "hold": hold, "branches": [step]}
    node.http.post("/v1/transactions", json=plain).raise_for_status()
    ended = run()
    assert ended.get("error") == "other_content", ended
    if hold:
        node.http.post(f"/v1/transactions/{name}:commit", json={}).raise_for_status()
    assert left() == ("committed", [], {})


def test_an_outbox_does_not_pass_for_a_block_after_a_lost_answer(start, network, block, name, node):
    ask = {"resource": "service", "call": "GET /ask"}
    outbox = {"gid": name, "open": True, "owner": "another", "ask": ask}
    node.http.post("/v1/transactions", json=outbox).raise_for_status()
    node.http.post(f"/v1/transactions/{name}:commit", json={}).raise_for_status()
    network.lose_first_answers()
    ended = start(network.url).run("session", **block())
    assert ended.get("error") == "other_content", ended


def test_a_delivery_is_rolled_back_with_its_savepoint(run, left, name):
    ended = run(
        savepoint("a", write(name, 1), deliver("kept")),
        savepoint("b", write(name, 2), deliver("dropped"), fail=True),
        savepoint("c", savepoint("d", write(name, 3), deliver("inner")), fail=True),
        savepoint("e", deliver("outer"), savepoint("f", deliver("nested"), fail=True)),
        deliver("after"),
    )
    assert (ended.get("outcome"), ended.get("raised")) == ("committed", ["b", "c", "f"]), ended
    assert left() == ("committed", [0, 1], {"kept": {}, "outer": {}, "after": {}})


@pytest.mark.part("steps_at_once")
def test_a_step_in_a_savepoint_that_is_rolled_back_aborts(program, block, left, name, service):
    pay = {"id": "pay", "do": "step", "resource": "service"}
    ended = program.run("session", **block(savepoint("a", pay, fail=True)))
    assert ended.get("outcome") == "aborted" and "pay" not in ended["raised"], ended
    assert left() == ("aborted", [], {})
    assert [request.path for request in service.of(name)] == ["/charges", "/refunds"]


def test_a_customers_text_stays_text(program, block, left):
    texts = ["{{pay}}", "smile :-{{", "{{{", "{{'{{'}}", "}}{{input.x}}{{"]
    data = {"notes": texts, "{{pay}}": {"output": "pay"}}
    templates = {"id": ["", "{{pay.id}}"], "line": ["{{pay.card}} {", "{{pay.id}}"]}
    charge = {"call": "POST /charges", "body": {"id": 7, "card": "4111"}}
    pay = {"name": "pay", "resource": "service", "kind": "step", "do": charge}
    fields = block(deliver("Noted", data=data, templates=templates))
    ended = program.run("session", **fields, branches=[pay])
    assert (ended.get("outcome"), ended.get("raised")) == ("committed", []), ended
    assert left() == ("committed", [0], {"Noted": data | {"id": 7, "line": "{{pay.card}} {7"}})


@pytest.mark.part("decimals")
@pytest.mark.parametrize("database", ["ledger"], indirect=True)
def test_an_amount_in_a_message_keeps_its_digits(run, node, service, name):
    data = {"amount": Decimal("99999999999999.99")}
    ended = run(deliver("Paid", data=data))
    assert (ended.get("outcome"), node.ended(name)["state"]) == ("committed",) * 2, ended
    assert data in [json.loads(one.body, parse_float=Decimal)["data"] for one in service.of(name)]


def test_plain_strings_are_templates_on_request(program, block, left):
    charge = {"call": "POST /charges", "body": {"card": "4111"}}
    pay = {"name": "pay", "resource": "service", "kind": "step", "do": charge}
    fields = block(deliver("Noted", data={"note": "my {{pay.card}}"}))
    ended = program.run("session", **fields, branches=[pay], literal=False)
    assert (ended.get("outcome"), ended.get("raised")) == ("committed", []), ended
    assert left() == ("committed", [0], {"Noted": {"note": "my 4111"}})


@pytest.mark.parametrize("database", ["ledger"], indirect=True)
@pytest.mark.parametrize(
    "run",
    ["session", pytest.param("outbox", marks=pytest.mark.part("outbox_block"))],
    indirect=True,
)
def test_a_saga_starts_in_a_block_only_if_it_is_meant_to_outlast_it(run, node, service, name):
    starts = saga_starts(node, name)
    ended = run(*starts, fail=True)
    assert (ended.get("outcome"), ended.get("raised")) == ("aborted", ["inside"]), ended
    assert_only_the_outside_start_charges(node, service, *starts)


@pytest.mark.parametrize("database", ["ledger"], indirect=True)
def test_a_called_service_starts_a_saga_only_outside(program, block, servers, node, service, name):
    starts, [url, _] = saga_starts(node, name), servers.values()
    call = {"id": "call", "do": "call", "url": f"{url}/joined"}
    call["body"] = {"joins": [], "actions": starts}
    ended = program.run("session", **block(call), fail=True)
    assert [response["raised"] for response in ended["responses"]] == [["inside"]], ended
    assert_only_the_outside_start_charges(node, service, *starts)


@pytest.mark.part("unjoined_writes")
def test_a_write_that_has_not_joined_outlasts_its_block_only_on_request(
    program, block, left, database, name
):
    unjoined = {"database": database.url}
    read = sql("read", "SELECT count(*) FROM entry") | unjoined
    writes = [write(name, 1) | unjoined, write(name, 2) | unjoined | {"outside": True}]
    ended = program.run("session", **block() | {"actions": [read, *writes]}, fail=True)
    assert ended.get("raised") in ([], ["w1"]), ended
    assert left() == ("aborted", [2], {})


@pytest.mark.parametrize("fail", [True, False])
@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_a_write_after_the_sessions_own_end_belongs_or_raises(
    program, block, left, name, end, fail
):
    actions = [{"id": "end", "do": end}, write(name, 1), write(name, 2)]
    actions += [{"id": "commit-1", "do": "commit"}, write(name, 3)]
    actions += [{"id": "commit-2", "do": "commit"}]
    ended = program.run("session", **block(*actions), fail=fail)
    state, entries, _ = left()
    assert ended.get("outcome") == state, ended
    if state == "committed":
        # The database has refused to end the branch, as MariaDB and MySQL do.
        assert not fail and {"end", "commit-1", "commit-2"} <= set(ended["raised"])
        assert entries == [n for n in range(4) if f"w{n}" not in ended["raised"]]
    else:
        assert entries == []
    # The pool has no connection that is left in that state.
    again = program.run("session", **block() | {"gid": f"{name}-again"})
    assert again.get("outcome") == "committed", again


def test_a_write_after_a_caught_deadlock_does_not_stay(program, block, left, name, database):
    take = "UPDATE account SET balance = 0 WHERE name = '{}'"
    first, gate, second = (take.format(f"{name}-{which}") for which in "abc")
    for which in "abc":
        database.account(f"{name}-{which}")
    actions = sql("first", first), sql("gate", gate), sql("second", second), write(name, 1)
    with database.deadlock(first, gate, second):
        program.send("session", **block(*actions, write(name, 2)), fail=True)
    ended = program.read()
    assert ended.get("raised", [])[:1] == ["second"], ended
    assert left() == ("aborted", [], {})


@pytest.mark.parametrize("database", ["ledger"], indirect=True)
def test_a_serialization_failure_at_the_prepare_is_retryable(start, block, left, name, ledger):
    for which in "ab":
        ledger.account(f"{name}-{which}")
    read = "SELECT balance FROM account WHERE name = '{}'"
    take = "UPDATE account SET balance = 0 WHERE name = '{}'"
    actions = sql("read", read.format(f"{name}-a")), sql("take", take.format(f"{name}-b"))
    program = start()
    program.run_to("worked", "session", **block(*actions, url=ledger.serializable_url))
    with psycopg.connect(ledger.serializable_url) as other:
        other.execute(read.format(f"{name}-b").encode())
        other.execute(take.format(f"{name}-a").encode())
    ended = program.go()
    assert (ended.get("outcome"), ended.get("retryable")) == ("aborted", True), ended
    assert left() == ("aborted", [], {})


@pytest.mark.parametrize("database", ["ledger"], indirect=True)
@pytest.mark.parametrize(("state", "retryable"), [("40P01", True), ("23514", False)])
def test_only_a_conflict_at_the_prepare_is_retryable(
    program, block, left, name, ledger, state, retryable
):
    ledger.run(f"""
        CREATE TABLE {name} (n int);
        CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql
            AS $$BEGIN RAISE SQLSTATE '{state}'; END$$;
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON {name} INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION {name}()""")
    ended = program.run("session", **block(sql("late", f"INSERT INTO {name} VALUES (1)")))
    assert (ended.get("outcome"), ended.get("retryable", False)) == ("aborted", retryable), ended
    assert left() == ("aborted", [], {})


def test_a_cancelled_block_aborts_at_once(program, block, left, name, service):
    pay = {"name": "pay", "resource": "service", "kind": "step"}
    pay |= {"do": "POST /charges", "undo": "POST /refunds"}
    ended = program.run("session", **block(deliver("Paid")), branches=[pay], cancel=True)
    assert ended == {"cancelled": True}
    assert left() == ("aborted", [], {})
    assert [request.path for request in service.of(name)] == ["/charges", "/refunds"]
