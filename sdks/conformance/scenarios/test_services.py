import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import httpx
import pytest
from harness import eventually


def entry(name, amount):
    return [f"INSERT INTO entry VALUES ('{name}', {amount})"]


def step(name, **body):
    return {
        "name": "a",
        "resource": "service",
        "kind": "step",
        "do": {"call": "POST /do", "body": {"sql": entry(name, 1), "output": {}, **body}},
        "undo": {"call": "POST /undo", "body": {"sql": entry(name, -1), "output": {}}},
    }


def submit(node, name, branch):
    return node.http.post("/v1/transactions", json={"gid": name, "branches": [branch]}).json()


def test_repeated_calls_work_once_and_answer_alike(node, service, served, database, name):
    ended = submit(node, name, step(name, output={"id": 2**63 - 1}))
    assert ended["branches"][0]["output"] == {"id": 2**63 - 1}
    with ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(service.of(name)[0].send, [served] * 4))
    assert [answer.json() for answer in answers] == [{"id": 2**63 - 1}] * 4
    assert database.entries(name) == [1]


def test_an_undo_before_its_do_bars_it(node, service, served, database, name):
    service.rule = lambda call: None if call.path == "/do" else service.forward(call)
    submit(node, name, step(name) | {"retry": {"attempts": 1}})
    assert node.ended(name)["state"] == "aborted"
    late = service.of(name)[0].send(served)
    assert (late.status_code, late.headers["handfast-answer"]) == (409, "refused")
    assert database.entries(name) == []


def test_a_do_whose_answer_is_lost_is_undone_once(node, service, served, database, name):
    service.lose_first_answers()
    submit(node, name, step(name) | {"retry": {"attempts": 1}, "undo_retry": {"first_ms": 10}})
    assert node.ended(name)["state"] == "aborted"
    assert database.entries(name) == [-1, 1]
    # A node that is restored from before the undo must not go on to commit.
    # It has also lost the response that the program's idempotency middleware would replay.
    first = service.of(name)[0]
    first.headers["idempotency-key"] = f"another-{name}"
    again = first.send(served)
    assert (again.status_code, again.headers["handfast-answer"]) == (409, "refused")
    assert database.entries(name) == [-1, 1]


def test_a_refusal_keeps_none_of_its_work(node, served, database, name):
    assert submit(node, name, step(name, refuse=True))["code"] == "service_refused"
    assert database.entries(name) == []


@pytest.mark.part("handlers")
def test_a_refusal_after_a_caught_deadlock_is_not_recorded(node, service, served, database, name):
    service.rule = lambda _: httpx.Response(200, json={})
    take = "UPDATE account SET balance = 0 WHERE name = '{}'"
    statements = [take.format(f"{name}-{which}") for which in "abc"]
    for which in "abc":
        database.account(f"{name}-{which}")
    submit(node, name, step(name, sql=statements, swallow=True, refuse=True))
    with ThreadPoolExecutor() as pool, database.deadlock(*statements):
        sent = pool.submit(service.of(name)[0].send, served)
    assert (sent.result().status_code, sent.result().headers["handfast-answer"]) == (500, "failed")


@pytest.mark.part("pool_writes")
def test_a_write_through_the_pool_ends_with_its_handler(node, served, database, name):
    for gid, amount, outside in [(name, 2, False), (f"{name}-outside", 3, True)]:
        failing = step(name, pool_sql=entry(name, amount), outside=outside, fail=True)
        submit(node, gid, failing | {"retry": {"attempts": 1}})
        assert node.ended(gid)["state"] == "aborted"
    assert database.entries(name) == [3]


@pytest.mark.part("handlers")
def test_an_error_with_a_status_is_no_refusal(node, service, served, database, name):
    submit(node, name, step(name, fail=True, status=422) | {"retry": {"attempts": 1}})
    assert node.ended(name)["reason"]["code"] == "step_timeout"
    assert service.of(name)[-1].send(served).headers["handfast-answer"] == "done"

    # The undo has barred that branch, so the response to an error needs another one.
    service.rule = lambda _: httpx.Response(200, json={})
    submit(node, f"{name}-2", step(name, fail=True, status=422))
    failed = service.of(f"{name}-2")[0].send(served)
    assert (failed.status_code, failed.headers["handfast-answer"]) == (500, "failed")
    assert (failed.json()["code"], database.entries(name)) == ("handler_failed", [])


def test_a_call_that_is_not_signed_as_sent_does_nothing(node, service, served, database, name):
    service.rule = lambda _: httpx.Response(200, json={})
    submit(node, name, step(name))
    call = service.of(name)[0]
    unsigned = {key: value for key, value in call.headers.items() if key != "handfast-signature"}
    for changed in [
        replace(call, headers=unsigned),
        replace(call, headers=call.headers | {"handfast-signature": "t=x,v1=zz"}),
        replace(call, headers=call.headers | {"handfast-branch": "other"}),
        replace(call, body=call.body.replace(b", 1)", b", 9)")),
        replace(call, path="/do?more"),
    ]:
        assert changed.send(served).status_code == 401
    assert database.entries(name) == []
    assert call.send(served).status_code == 200


def test_it_passes_check_service(node, served):
    calls = ["--do", "POST /do", "--undo", "POST /undo", "--body", '{"sql": [], "output": {}}']
    calls += ["--undo-body", '{"sql": [], "output": {}}', "--signing-secret-file", "secret"]
    subprocess.run(
        [node.binary, "check", "service", served, *calls], cwd=node.directory, check=True
    )


@pytest.mark.part("idempotency")
def test_a_key_runs_once(served, database, name):
    def post(amount):
        body, headers = {"sql": entry(name, amount)}, {"Idempotency-Key": name}
        return httpx.post(
            f"{served}/keyed", json=body, headers=headers, trust_env=False, verify=False, timeout=60
        )

    with ThreadPoolExecutor(4) as pool:
        answers = [*pool.map(post, [1] * 4)]
    answers.append(post(1))
    assert {answer.status_code for answer in answers} - {409} == {201}
    assert len({answer.text for answer in answers if answer.status_code == 201}) == 1
    assert post(2).status_code == 422
    assert database.entries(name) == [1]


@pytest.fixture
def outbox(service, served, database, name):
    """The fields of a command. Only the question goes on to the language's service."""
    service.rule = lambda call: (
        service.forward(call) if call.path == "/ask" else httpx.Response(200)
    )
    return {
        "gid": name,
        "deadline_ms": 50_000,
        "database": database.url,
        "sql": entry(name, 1),
        "ask": {"resource": "service", "call": "GET /ask"},
        "resource": "service",
        "type": "Entered",
        "data": {"n": 1},
    }


def messages(service, name):
    return [call for call in service.of(name) if call.path != "/ask"]


def test_an_outbox_sends_what_commits_once(program, node, outbox, service, database, name):
    assert [program.run("outbox", **outbox)["outcome"] for _ in range(2)] == ["committed"] * 2
    node.ended(name)
    assert (database.entries(name), len(messages(service, name))) == ([1], 1)


def test_an_outbox_drops_what_rolls_back(program, node, outbox, service, database, name):
    assert program.run("outbox", **outbox, fail=True)["outcome"] == "aborted"
    assert node.ended(name)["state"] == "aborted"
    assert (database.entries(name), messages(service, name)) == ([], [])


def test_a_message_leaves_although_its_sender_died(start, network, outbox, service, database, name):
    network.rule = lambda one: None if ":commit" in one.path else network.forward(one)
    program = start(network.url)
    # A new program may take longer than the deadline to load its code and connect.
    program.run("outbox", **outbox | {"gid": f"{name}-warm"}, fail=True)
    program.send("outbox", **outbox | {"deadline_ms": 4000})
    eventually(lambda: database.entries(name))
    program.kill()
    assert len(eventually(lambda: messages(service, name))) == 1


def test_a_late_sender_cannot_commit(program, node, outbox, service, database, name):
    program.run_to("opened", "outbox", **outbox | {"deadline_ms": 500})
    assert node.ended(name)["state"] == "aborted"
    assert program.go()["outcome"] == "aborted"
    assert (database.entries(name), messages(service, name)) == ([], [])
