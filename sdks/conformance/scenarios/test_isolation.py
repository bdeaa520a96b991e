from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import SECRET, eventually


@pytest.fixture
def read(name, ledger):
    ledger.account(name)
    ledger.run(f"GRANT SELECT ON account TO {ledger.name}_node")
    return f"SELECT balance FROM account WHERE name = '{name}'"


@pytest.mark.part("events")
def test_a_cut_does_not_see_a_later_transaction(program, start, network, node, ledger, name, read):
    join = {"resource": "ledger", "database": ledger.url}
    reader = start(network.url)
    reader.run_to("taken", "cut", joins=[join | {"sql": [read]}])
    write = f"UPDATE account SET balance = 90 WHERE name = '{name}'"
    tell = {"name": "tell", "resource": "events", "events": [{"stream": name, "type": "Paid"}]}
    work = {"joins": [join | {"sql": [write]}], "branches": [tell], "deadline_ms": 50_000}
    program.run_to("worked", "session", gid=name, isolation="serializable", **work)
    rival = {"isolation": "serializable", "timeout_ms": 1000}
    rival["branches"] = [{"name": "a", "resource": "ledger", "sql": [["SELECT 1"]]}]
    assert "resource_locked" in node.http.post("/v1/transactions", json=rival).text
    assert program.go()["outcome"] == "committed"
    before, after = reader.go(), reader.run("cut", joins=[join | {"sql": [read]}])
    assert (before["values"], after["values"]) == ([100], [90])
    assert after["position"] == before["position"] + 1
    assert reader.run("cut", joins=[], fail=True)["error"] == "other"
    assert [one.method for one in network.requests] == ["POST", "DELETE"] * 3


def test_a_snapshot_read_is_sent_again_and_never_looked_up(start, network, read):
    program = start(network.url)
    branches = [{"name": "a", "resource": "ledger", "sql": [[read, [], {"returns": True}]]}]
    network.lose_first_answers()
    assert program.run("snapshot", branches=branches)["results"]["a"][0]["rows"] == [[100]]
    network.rule = lambda request: network.forward(request) and None
    assert program.run("snapshot", branches=branches, timeout_ms=0)["error"] == "other"
    assert {(one.method, one.path) for one in network.requests} == {("POST", "/v1/transactions")}


def booking(name, amount):
    """Takes the only seat, if it is free."""
    taken = f"SELECT 1 FROM {name} WHERE n > 0"
    return f"INSERT INTO {name} SELECT {amount} WHERE NOT EXISTS ({taken})"


@pytest.fixture
def serializable_service(program, servers, service, ledger):
    """`servers` comes first, so that the barrier's table is the application's."""
    port = program.run("serve", database=ledger.serializable_url, secret=SECRET)["port"]
    service.target = f"http://127.0.0.1:{port}"
    return service.target


@pytest.mark.parametrize("way", ["session", "called", "step"])
def test_a_table_lock_comes_before_the_snapshot(
    program, node, ledger, serializable_service, name, way
):
    ledger.run(f"CREATE TABLE {name} (n int)")
    sql = [
        f"LOCK TABLE {name} IN EXCLUSIVE MODE",
        booking(name, 2),
        f"INSERT INTO {name} VALUES (0)",
    ]
    joins = [{"resource": "ledger", "database": ledger.serializable_url, "sql": sql}]
    call = {"id": "a", "do": "call", "url": f"{serializable_service}/joined"}
    step = {"name": "a", "resource": "service", "kind": "step"}
    step["do"] = {"call": "POST /do", "body": {"sql": sql, "output": {}}}
    step["undo"] = {"call": "POST /undo", "body": {"sql": [], "output": {}}}
    block = {"gid": name, "deadline_ms": 50_000, "joins": []}
    actions = [call | {"body": {"joins": joins}}]
    run = {
        "session": lambda: program.run("session", **block | {"joins": joins}),
        "called": lambda: program.run("session", **block, actions=actions),
        "step": lambda: node.http.post("/v1/transactions", json={"gid": name, "branches": [step]}),
    }[way]
    waiting = f"SELECT 1 FROM pg_locks WHERE relation = '{name}'::regclass AND NOT granted"
    with ThreadPoolExecutor(1) as pool:
        with ledger.rival() as rival:
            rival(booking(name, 1))
            ran = pool.submit(run)
            eventually(lambda: ran.done() or ledger.run(waiting))
            rival("COMMIT")
        ran.result()
    assert node.ended(name)["state"] == "committed"
    assert ledger.run(f"SELECT n FROM {name} ORDER BY n") == [(0,), (1,)]


def test_an_undo_counts_after_its_row_lock(node, servers, service, shop, name):
    shop.account(name)
    service.target = servers[shop]
    lock = f"SELECT balance FROM account WHERE name = '{name}' FOR UPDATE"
    count = f"SELECT count(*) INTO @seen FROM entry WHERE name = '{name}'"
    undo = [lock, count, f"INSERT INTO entry VALUES ('{name}', 10 + @seen)"]
    done = {"name": "a", "resource": "service", "kind": "step"}
    done["do"] = {"call": "POST /do", "body": {"sql": [], "output": {}}}
    done["undo"] = {"call": "POST /undo", "body": {"sql": undo, "output": {}}}
    refused = done | {"name": "b", "after": ["a"]}
    refused["undo"] = {"call": "POST /undo", "body": {"sql": [], "output": {}}}
    refused["do"] = {"call": "POST /do", "body": {"sql": [], "output": {}, "refuse": True}}
    with shop.connect(shop.name) as db, db.cursor() as rival:
        db.begin()
        rival.execute(lock)
        rival.execute(f"INSERT INTO entry VALUES ('{name}', 1)")
        request = {"gid": name, "wait": "none", "branches": [done, refused]}
        started = node.http.post("/v1/transactions", json=request)
        # On a busy node, the refusal can come before the response.
        assert started.is_success or started.json()["code"] == "service_refused", started.text
        eventually(lambda: shop.is_waiting(lock))
        db.commit()
    assert node.ended(name)["state"] == "aborted"
    assert shop.entries(name) == [1, 11]
