"""Blocks with leased gids, and sessions that the program commits itself.

`ledger` (PostgreSQL) and `shop` (MariaDB) may decide; `stock` and `depot` are their likes that may
not. A block's first database is named first.
"""

import json
import time
from dataclasses import replace

import httpx
import pytest
from harness import PATIENCE, SECRET, eventually
from harness.leased_blocks import IN_LEASED_GIDS, LEASES, REPORTS, Caller, World
from harness.program import Program

BOOKS = {"committed": {110}, "aborted": {100}}
PAIRS = ["ledger shop", "shop ledger", "stock depot"]
# If the program stalls, the node commits its sessions first, and that costs it more.
TRIES = 5
TRACE_ID = "1" * 32
SAMPLED = f"00-{TRACE_ID}-{'2' * 16}-01"


@pytest.fixture(scope="module")
def world(tmp_path_factory, any_service):
    world = World(tmp_path_factory.mktemp("leases"), any_service.url)
    yield world
    world.close()


@pytest.fixture(scope="module")
def any_caller(world, language):
    caller = Caller(world, language)
    yield caller
    caller.close()


@pytest.fixture
def caller(any_caller):
    any_caller.reset()
    return any_caller


@pytest.fixture
def own_caller(world, language):
    caller = Caller(world, language)
    yield caller
    caller.close()


def expect(caller, ended, outcome):
    """The program, the node and the books agree."""
    assert ended.get("outcome") == outcome, ended
    shown = caller.world.node.http.get(f"/v1/transactions/{ended['gid']}").json()
    assert shown.get("outcome") == outcome, shown
    assert caller.balances() == BOOKS[outcome]
    assert caller.world.node.ended(ended["gid"])["state"] == outcome


def lose(caller, resource, what, **text):
    if resource in ("shop", "depot") and not caller.world.is_mariadb:
        caller.go()
        pytest.skip("drivers connect to MySQL with TLS")
    caller.world.relays[resource].lose(what, **text)
    return caller.world.relays[resource]


@pytest.mark.parametrize(
    ("resources", "requests"),
    [
        ("ledger", []),
        ("shop", []),
        ("ledger depot", []),
        ("shop stock", []),
        ("stock", ["commit"]),
        ("depot", ["commit"]),
        ("stock shop", ["commit", "commit"]),
        ("ledger shop stock", ["commit", "commit"]),
    ],
)
def test_a_leased_block_commits_with_the_fewest_requests(caller, resources, requests):
    for _ in range(TRIES):
        caller.begin(resources.split())
        ended = caller.go()
        is_lean, shown = caller.requests() == requests, caller.shown_balances()
        expect(caller, ended, "committed")
        assert IN_LEASED_GIDS in ended["gid"]
        if is_lean:
            break
    assert (caller.requests(), shown) == (requests, {110})


@pytest.mark.parametrize(("resources", "own"), [("stock ledger", []), ("stock depot", ["depot"])])
def test_the_node_commits_postgresql_if_it_decides(caller, resources, own):
    caller.begin(resources.split())
    expect(caller, caller.go(), "committed")
    assert json.loads(caller.sent_to(":commit")[0].body).get("own_commits", []) == own


def test_a_notify_trigger_commits_in_every_block(caller, name):
    caller.world.databases["ledger"].run(f"""
        CREATE TABLE {name} (n int);
        CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql
            AS $$BEGIN NOTIFY {name}; RETURN NULL; END$$;
        CREATE TRIGGER tell AFTER INSERT ON {name} EXECUTE FUNCTION {name}()""")

    def shorten_leases(request):
        response = caller.pass_on(request)
        if request.path == LEASES and response.is_success:
            return httpx.Response(201, json=response.json() | {"usable_ms": 1})
        return response

    caller.network.rule = shorten_leases
    # These are a client's first block, one after its lease has run out, and a traced one.
    for fields in [{}, {}, {"traceparent": SAMPLED}]:
        ended = caller.run(["ledger"], sql=[f"INSERT INTO {name} VALUES (1)"], **fields)
        expect(caller, ended, "committed")
        assert caller.requests() == []
        assert caller.sent_to(LEASES)


def test_an_empty_after_differs_from_none(caller, service):
    delivery = {"resource": "service", "kind": "deliver", "message": {"type": "Moved"}}
    branches = [{**delivery, "name": "late"}, {**delivery, "name": "early", "after": []}]
    expect(caller, caller.run(["ledger"], branches=branches), "committed")
    sent = [json.loads(one.body) for one in caller.sent_to("/branches")]
    after = {one["name"]: one.get("after", "absent") for one in sent}
    assert (after["late"], after["early"]) == ("absent", [])


def test_what_a_database_has_decided_is_reported(caller):
    caller.begin(["ledger"])
    gid = caller.go()["gid"]

    def reported():
        reports = [json.loads(it.body) for it in caller.network.requests if it.path == REPORTS]
        return [f"{it['gid_prefix']}{n}" for it in reports for n in it["decided"].get("ledger", [])]

    eventually(lambda: gid in reported())


@pytest.mark.parametrize("way", ["shop", "depot", "gid"])
def test_mariadb_keeps_its_connection(caller, name, way):
    resource = "depot" if way == "gid" else way
    database = caller.world.databases[resource]
    for number in range(TRIES):
        entry = f"{name}-{number}"
        note = [f"INSERT INTO entry VALUES ('{entry}', CONNECTION_ID())"]
        if way == "gid":
            ended = caller.run([resource], sql=note, gid=entry)
        else:
            caller.begin([resource], sql=note)
            ended = caller.go()
        expect(caller, ended, "committed")
        living = {id for (id,) in database.run("SELECT id FROM information_schema.processlist")}
        if living.issuperset(database.entries(entry)):
            return
    pytest.fail("each block has closed its connection")


@pytest.mark.parametrize("resources", PAIRS)
def test_an_error_in_a_leased_block_aborts(caller, resources):
    caller.begin(resources.split(), fail=True)
    expect(caller, caller.go(), "aborted")


def test_a_swallowed_error_decides_nothing(caller):
    caller.begin(["ledger", "shop"], sql=["SELECT 1 / 0"], swallow=True)
    expect(caller, caller.go(), "aborted")


@pytest.mark.parametrize("is_conflict", [False, True])
def test_a_refused_decision_aborts(caller, name, is_conflict):
    ledger = caller.world.databases["ledger"]
    if is_conflict:
        sql = ledger.conflict(name, 1_000_000, at_prepare=True)
    else:
        ledger.run(f"CREATE TABLE {name} (n int UNIQUE INITIALLY DEFERRED)")
        sql = f"INSERT INTO {name} VALUES (1), (1)"
    caller.begin(["ledger", "shop"], sql=[sql])
    ended = caller.go()
    expect(caller, ended, "aborted")
    assert ended.get("retryable", False) == is_conflict


@pytest.mark.parametrize(("do", "path"), [("step", "/charges"), ("deliver", "/")])
def test_another_branch_opens_the_transaction(caller, service, do, path):
    action = {"id": "more", "do": do, "resource": "service", "type": "Moved", "data": {}}
    caller.begin(["ledger", "shop"], actions=[action])
    ended = caller.go()
    expect(caller, ended, "committed")
    assert (caller.requests()[0], ended["raised"]) == ("open", [])
    assert {one.path for one in service.of(ended["gid"])} == {path}


def test_an_error_after_the_opening_undoes_the_step(caller, service):
    step = {"id": "pay", "do": "step", "resource": "service"}
    caller.begin(["shop", "ledger"], actions=[step], fail=True)
    ended = caller.go()
    expect(caller, ended, "aborted")
    assert {one.path for one in service.of(ended["gid"])} == {"/charges", "/refunds"}


def test_a_called_service_joins_a_leased_block(caller, world, language, name):
    stock, server = world.databases["stock"], Program(language, world.node.url)
    try:
        fields = {"database": stock.url, "secret": SECRET, "timeout_ms": PATIENCE * 1000}
        url = f"http://127.0.0.1:{server.run('serve', **fields)['port']}/joined"
        join = {"resource": "stock", "database": stock.url}
        join["sql"] = [f"INSERT INTO entry VALUES ('{name}', 1)"]
        call = {"id": "call", "do": "call", "url": url, "body": {"joins": [join]}}
        caller.begin(["shop"], actions=[call])
        before = stock.entries(name)
        ended = caller.go()
        expect(caller, ended, "committed")
        assert (ended["statuses"], stock.entries(name)) == ([200], [*before, 1])
    finally:
        server.kill()


def test_a_database_without_a_lease_joins_too(caller):
    caller.begin(["ledger", "archive", "shop"], stop="joined:ledger")
    expect(caller, caller.go(), "committed")
    assert caller.requests()[0] == "open"


@pytest.mark.parametrize(
    ("resources", "text"), [("ledger shop", b"XA"), ("shop ledger", b"handfast_begin_")]
)
def test_a_leased_begin_that_fails_is_made_anew(caller, resources, text):
    first, second = resources.split()
    caller.begin([first, second], stop=f"joined:{first}")
    relay = lose(caller, second, "request", of=text)
    expect(caller, caller.go(), "committed")
    assert relay.has_lost


@pytest.mark.parametrize(
    ("resources", "at", "what", "outcome"),
    [
        ("ledger shop", "ledger", "request", "aborted"),
        ("ledger shop", "ledger", "response", "committed"),
        ("ledger shop", "shop", "request", "committed"),
        ("shop ledger", "shop", "request", "aborted"),
        ("shop ledger", "shop", "response", "committed"),
        ("shop ledger", "ledger", "request", "committed"),
        ("stock depot", "depot", "request", "committed"),
    ],
)
def test_the_node_tells_how_a_lost_commit_has_ended(caller, resources, at, what, outcome):
    caller.begin(resources.split())
    relay = lose(caller, at, what)
    expect(caller, caller.go(), outcome)
    assert relay.has_lost


@pytest.mark.parametrize(("at", "what"), [("ledger", "response"), ("shop", "request")])
def test_a_refusal_after_the_decision_is_unknown(caller, at, what):
    caller.begin(["ledger", "shop"])
    lose(caller, at, what)
    revoked = {"authorization": "Bearer revoked"}
    caller.network.rule = lambda one: caller.pass_on(replace(one, headers=one.headers | revoked))
    ended = caller.go()
    assert ended.get("outcome") == "unknown", ended
    assert caller.world.node.ended(ended["gid"])["state"] == "committed"
    assert caller.balances() == {110}


def test_a_lost_decision_is_unknown_while_the_node_is_down(own_caller, world):
    own_caller.timeout_ms = 0
    own_caller.begin(["ledger", "shop"])
    lose(own_caller, "ledger", "response")
    own_caller.network.close()
    world.node.kill()
    try:
        ended = own_caller.go()
    finally:
        world.node.start()
    assert ended.get("outcome") == "unknown", ended
    assert own_caller.balances() == {110}
    assert world.node.ended(ended["gid"])["state"] == "committed"


def test_a_program_killed_in_a_leased_block_leaves_nothing(own_caller, world):
    own_caller.begin(["ledger", "shop"], stop="worked")
    own_caller.program.kill()
    assert own_caller.balances() == {100}
    path = f"/v1/transactions/{own_caller.running_gid()}"
    assert world.node.http.get(path).json().get("outcome") != "committed"


@pytest.mark.parametrize("resources", PAIRS)
def test_an_operator_aborts_a_running_leased_block(caller, world, resources):
    caller.begin(resources.split(), stop="worked")
    gid, http = caller.running_gid(), world.node.http
    assert http.get(f"/v1/transactions/{gid}").json().get("outcome") == "unknown"
    eventually(lambda: http.post(f"/v1/transactions/{gid}:abort", json={}).status_code == 200)
    ended = caller.go()
    expect(caller, ended, "aborted")
    assert ended["gid"] == gid


@pytest.mark.parametrize(("action", "outcome"), [("commit", "committed"), ("abort", "aborted")])
def test_a_sampled_trace_takes_a_leased_gid_and_reaches_the_node(caller, action, outcome):
    caller.begin(["stock"], traceparent=SAMPLED, fail=outcome == "aborted")
    ended = caller.go()
    expect(caller, ended, outcome)
    assert IN_LEASED_GIDS in ended["gid"]
    assert TRACE_ID in caller.sent_to(f":{action}")[0].headers["traceparent"]


def test_a_node_that_refuses_leases_is_seldom_asked(caller):
    asked = []

    def rule(request):
        if request.path != LEASES:
            return caller.pass_on(request)
        asked.append(request)
        return httpx.Response(404)

    caller.network.rule, began = rule, time.monotonic()
    eventually(lambda: caller.run(["ledger", "shop"]) and asked)
    for _ in range(2):
        ended = caller.run(["ledger", "shop"])
        expect(caller, ended, "committed")
        assert IN_LEASED_GIDS not in ended["gid"]
    assert len(asked) <= 1 + (time.monotonic() - began) / 5
