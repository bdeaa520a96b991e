from decimal import Decimal

import pytest

pytestmark = pytest.mark.part("events")


def append(node, stream, *data):
    events = [{"stream": stream, "type": "Seen", "data": one} for one in data]
    node.http.post("/v1/events:append", json={"events": events}).raise_for_status()


def test_a_lost_answer_appends_nothing_twice(start, network, node, name):
    network.lose_first_answers()
    events = [{"id": f"{name}-{n}", "type": "Seen", "data": {"n": n}} for n in (1, 2**63 - 1)]
    assert start(network.url).run("append", stream=name, events=events) == {"appended": True}
    stored = node.http.get(f"/v1/streams/{name}").json()["events"]
    assert [event["data"] for event in stored] == [event["data"] for event in events]


def test_data_keeps_all_digits(program, node, name):
    long, exact = "123456789012345678901234567890", "0.1234567890123456789012345"
    body = f'{{"events": [{{"stream": "{name}", "type": "Seen", "data": [{long}, {exact}]}}]}}'
    headers = {"Content-Type": "application/json"}
    node.http.post("/v1/events:append", content=body, headers=headers).raise_for_status()
    assert program.run("follow", stream=name, count=1) == {"data": [[int(long), Decimal(exact)]]}


def test_an_appended_amount_keeps_its_digits(program, name):
    data = {"amount": Decimal("99999999999999.99")}
    program.run("append", stream=name, events=[{"id": name, "type": "Paid", "data": data}])
    assert program.run("follow", stream=name, count=1) == {"data": [data]}


def test_a_follower_goes_on_after_a_kill_of_the_node(program, node, name):
    append(node, name, 1)
    program.run_to("event", "follow", stream=name, count=3)
    node.kill()
    program.write("{}")
    node.start()
    append(node, name, 2, 3)
    assert [program.read(), program.go()] == [{"at": "event"}] * 2
    assert program.go() == {"data": [1, 2, 3]}


def test_a_group_keeps_the_order_through_failures(start, network, node, name):
    settings = {"prefix": name, "retry": {"first_ms": 10}}
    node.http.put(f"/v1/groups/{name}", json=settings).raise_for_status()
    append(node, name, 1, 2, 3)
    program = start(network.url)
    assert program.run("consume", group=name, count=3, fail_once=True) == {"data": [1, 2, 3]}
    left = node.http.post(f"/v1/groups/{name}:take", json={"worker": "suite"}).json()
    assert left["events"] == []


def test_a_read_model_applies_each_event_once_through_a_kill(program, start, node, database, name):
    def events(*numbers):
        return [{"n": n, "sql": f"INSERT INTO entry VALUES ('{name}', {n})"} for n in numbers]

    model = {"name": name, "database": database.url, "stream": name}
    append(node, name, *events(1))
    assert program.run("project", **model, until=1) == {"done": True}
    append(node, name, *events(2, 3))
    killed = start()
    killed.run_to("applied", "project", **model, until=3)
    killed.kill()
    assert program.run("project", **model, until=3) == {"done": True}
    assert database.entries(name) == [1, 2, 3]
