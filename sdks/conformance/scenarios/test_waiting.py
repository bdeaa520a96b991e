import time
from decimal import Decimal

import httpx
from harness import PATIENCE, eventually

DAY_MS = 86_400_000
PAID = {"name": "paid", "kind": "wait", "signal": "payment", "within_ms": DAY_MS}
SURVEY = {"name": "survey", "resource": "service", "kind": "deliver", "do": "POST /survey"}


def later(name, **body):
    def call(amount):
        sql = [f"INSERT INTO entry VALUES ('{name}', {amount})"]
        return {"call": "POST /later", "body": {"sql": sql, "output": {"id": 2**63 - 1}, **body}}

    calls = {"do": call(1), "undo": call(-1), "reply_within_ms": DAY_MS}
    return {"name": "a", "resource": "service", "kind": "step", **calls}


def waits_for(node, name, what):
    def look():
        waiting = node.http.get(f"/v1/transactions/{name}").json().get("waiting", [])
        return [one["for"] for one in waiting] == [what]

    eventually(look)


def accepted(node, name, *branches):
    body = {"gid": name, "branches": branches, "wait": "none"}
    node.http.post("/v1/transactions", json=body).raise_for_status()
    waits_for(node, name, "reply")


def work(served, name):
    url = f"{served}/jobs/{name}"
    httpx.post(url, timeout=PATIENCE, trust_env=False, verify=False).raise_for_status()


def test_a_signal_and_a_cancel_count_once_when_answers_are_lost(start, network, service, name):
    network.lose_first_answers()
    program = start(network.url)
    branches = [PAID, SURVEY | {"delay_ms": DAY_MS}]
    assert program.run("start", gid=name, branches=branches) == {"started": name}
    assert program.run("signal", gid=name, name="other")["error"] == "unknown_signal"
    data = {"amount": 2**63 - 1}
    assert program.run("signal", gid=name, name="payment", data=data)["status"] == "repeated"
    assert program.run("wait", gid=name, wait_ms=PATIENCE * 1000)["outputs"] == {"paid": data}
    assert program.run("cancel", gid=name, branch="survey")["status"] == "repeated"


def test_an_amount_in_a_signal_keeps_its_digits(program, name):
    data = {"amount": Decimal("99999999999999.99")}
    program.run("start", gid=name, branches=[PAID])
    program.run("signal", gid=name, name="payment", data=data)
    assert program.run("wait", gid=name, wait_ms=PATIENCE * 1000)["outputs"] == {"paid": data}


def test_a_signal_after_the_abort_is_too_late(program, node, name):
    program.run("start", gid=name, branches=[PAID])
    assert program.run("wait", gid=name, wait_ms=1)["outcome"] == "unknown"
    node.http.post(f"/v1/transactions/{name}:abort", json={})
    assert program.run("signal", gid=name, name="payment")["error"] == "too_late"


def test_accepted_work_is_done_once_and_undone_once(node, served, database, name):
    accepted(node, name, later(name), PAID)
    assert database.entries(name) == []
    for _ in range(2):
        work(served, name)
    waits_for(node, name, "signal")
    shown = node.http.get(f"/v1/transactions/{name}").json()
    assert (shown["branches"][0]["output"], database.entries(name)) == ({"id": 2**63 - 1}, [1])
    node.http.post(f"/v1/transactions/{name}:abort", json={})
    waits_for(node, name, "reply")
    for _ in range(2):
        work(served, name)
    assert (node.ended(name)["state"], database.entries(name)) == ("aborted", [-1, 1])


def test_an_undo_bars_accepted_work(node, served, database, name):
    accepted(node, name, later(name))
    node.http.post(f"/v1/transactions/{name}:abort", json={})
    assert node.ended(name)["state"] == "aborted"
    work(served, name)
    assert database.entries(name) == []


def test_accepted_work_can_refuse(node, served, database, name):
    accepted(node, name, later(name, refuse=True))
    work(served, name)
    assert (node.ended(name)["reason"]["code"], database.entries(name)) == ("service_refused", [])


def test_a_row_ages_only_after_the_waits_of_its_run(node, service, served, database, name):
    step = {"name": "a", "resource": "service", "kind": "step", "undo": "POST /undo"}
    step["do"] = {"call": "POST /do", "body": {"sql": [], "output": {}}}
    begun_ms = time.time() * 1000
    body = {"gid": name, "branches": [step, PAID | {"within_ms": 365 * DAY_MS}]}
    assert node.http.post("/v1/transactions", json=body).status_code == 202
    [(seen_ms,)] = database.run(f"SELECT seen_ms FROM handfast_barrier WHERE gid = '{name}'")
    assert 364 * DAY_MS < seen_ms - begun_ms < 367 * DAY_MS
