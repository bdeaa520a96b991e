"""One transaction through services in different languages, each with its own database."""

import json
from dataclasses import replace

import httpx
import pytest
from harness import SCOPED_TOKEN, eventually
from harness.program import LANGUAGES
from harness.transfers import Transfer, World

RING = list(LANGUAGES)
NEXT = dict(zip(RING, RING[1:] + RING[:1], strict=True))

# Where a transfer can be held, in order. At `response` the called service has prepared, and at
# `commit` the caller has too.
BEFORE_RESPONSE = ["caller-opened", "caller-joined", "opened", "joined", "worked"]
STOPS = [*BEFORE_RESPONSE, "response", "caller-worked", "commit"]


@pytest.fixture(scope="module")
def any_world(tmp_path_factory, any_service):
    world = World(tmp_path_factory.mktemp("joins"), any_service)
    yield world
    world.programs.kill()
    world.network.close()
    world.node.kill()


@pytest.fixture
def world(any_world, service, request):
    failures = request.session.testsfailed
    yield any_world
    any_world.network.reset()
    if request.session.testsfailed > failures:
        # They may be paused, or in the middle of a command.
        any_world.programs.kill()
        any_world.node.resume()
        any_world.pass_deadlines()
    eventually(lambda: not any_world.has_prepared())


@pytest.fixture(params=RING, ids=lambda language: f"{language}-calls-{NEXT[language]}")
def language(request):
    """The caller's language."""
    return request.param


@pytest.fixture
def callee(world, language):
    program, world.network.to_callee.target = world.programs.server(NEXT[language])
    return program


@pytest.fixture
def caller(world, language, callee):
    return world.programs.callers(language, 1)[0]


@pytest.fixture
def transfer(world, name):
    return Transfer(world, name)


def told(ended):
    return ended.get("outcome", ended)


@pytest.fixture(params=["pause", "kill"])
def fault(request):
    return request.param


@pytest.fixture
def held(world, language, callee, name, fault):
    """A transfer at each stop. The two faults give each side both kinds of database."""
    callers, transfers = world.programs.callers(language, len(STOPS)), {}
    for at, (stop, caller) in enumerate(zip(STOPS, callers, strict=True)):
        is_reversed = (at % 2 == 0) == (fault == "kill")
        transfers[stop] = Transfer(world, f"{name}-{at}", is_reversed=is_reversed)
        transfers[stop].start(caller, stop)
    for transfer in transfers.values():
        transfer.await_stop()
    return transfers


def outcomes(held):
    return {stop: transfer.outcome() for stop, transfer in held.items()}


def told_outcomes(held):
    return {stop: told(transfer.caller.read()) for stop, transfer in held.items()}


def committed_at(stops):
    return {stop: "committed" if stop in stops else "aborted" for stop in STOPS}


def test_the_node_fails_at_every_stop(world, held, fault):
    getattr(world.node, fault)()
    world.network.to_node.requests.clear()
    for transfer in held.values():
        transfer.go()
    for stop in STOPS[:-1]:
        eventually(lambda gid=held[stop].gid: world.network.node_requests(gid))
    world.node.start() if fault == "kill" else world.node.resume()
    assert told_outcomes(held) == outcomes(held) == committed_at(STOPS)


def test_the_called_service_fails_at_every_stop(world, held, callee, fault):
    getattr(callee, fault)()
    for transfer in held.values():
        transfer.go()
    expected = committed_at(STOPS[len(BEFORE_RESPONSE) :])
    if fault == "pause":
        for stop in STOPS[len(BEFORE_RESPONSE) :]:
            held[stop].outcome()
        world.pass_deadlines()
        assert outcomes(held) == expected
        callee.resume()
    assert told_outcomes(held) == outcomes(held) == expected


def test_the_caller_fails_at_every_stop(world, held, fault):
    for transfer in held.values():
        getattr(transfer.caller, fault)()
        transfer.go()
    # The called service prepares for a caller that is gone, and the last `:commit` has left.
    for stop in ("opened", "joined", "worked"):
        response = eventually(lambda gid=held[stop].gid: world.network.responses.get(gid))
        assert response.status_code == 200, response.text
    held["commit"].outcome()
    assert world.has_prepared()
    world.pass_deadlines()
    assert outcomes(held) == committed_at(["commit"])
    if fault == "pause":
        for transfer in held.values():
            transfer.caller.resume()
        assert told_outcomes(held) == outcomes(held) == committed_at(["commit"])


def test_the_caller_reads_the_writes_of_both_services(world, caller, transfer, name):
    ended = transfer.run(caller)
    read = f"SELECT balance FROM account WHERE name = '{name}'"
    found = told(ended), world.ledger.run(read), world.shop.run(read)
    assert found == ("committed", [(90,)], [(110,)])
    sent = world.network.commit_body(name)
    assert (sent["ack"], len(sent["joined"])) == ("applied", 2)
    assert "call1:shop" in sent["joined"]
    assert transfer.outcome() == "committed"


def test_declared_sessions_need_no_request(world, caller, transfer, name):
    joins = [transfer.join(world.ledger, -10), transfer.join(world.shop, 10)]
    assert told(transfer.run(caller, joins=joins, actions=[], declare=True)) == "committed"
    paths = [one.path for one in world.network.node_requests(name)]
    # After its own commit on MariaDB, the program waits for the node's on PostgreSQL.
    commits = 2 if world.shop.is_mariadb else 1
    assert paths == ["/v1/transactions", *[f"/v1/transactions/{name}:commit"] * commits]
    assert (world.ledger.balance(name), world.shop.balance(name)) == (90, 110)


@pytest.mark.parametrize("status", [200, 500])
def test_a_third_service_joins_and_has_the_trace(world, language, caller, transfer, name, status):
    _, third = world.programs.server(NEXT[NEXT[language]])
    note = transfer.join(world.ledger, 0) | {"sql": [f"INSERT INTO entry VALUES ('{name}', 3)"]}
    body = {"joins": [note], "status": status}
    url = f"{world.network.to_callee.url}/third"
    transfer.body["actions"].append({"id": "third", "do": "call", "url": url, "body": body})
    world.network.to_callee.rule = lambda one: (
        replace(one, path="/joined").send(third)
        if one.path == "/third"
        else world.network.pass_to_callee(one)
    )
    trace = "4bf92f3577b34da6a3ce929d0e0e4736"
    ended = transfer.run(caller, traceparent=f"00-{trace}-00f067aa0ba902b7-01")
    expected = ("committed", [3]) if status == 200 else ("aborted", [])
    assert (transfer.outcome(), world.ledger.entries(name)) == expected
    assert told(ended) == expected[0]
    calls = [one.headers for one in world.network.to_callee.requests]
    assert [one["handfast-join"].split("/")[2] for one in calls] == ["call1", "call1.1"]
    assert [one["traceparent"].split("-")[1] for one in calls] == [trace, trace]


def test_a_repeated_call_works_once_and_aborts_nothing(world, caller, transfer):
    responses = []

    def repeat(request):
        responses.extend(world.network.pass_to_callee(request) for _ in range(2))
        return responses[0]

    transfer.route(second=repeat)
    assert told(transfer.run(caller)) == transfer.outcome() == "committed"
    found = [(one.status_code, "handfast-joined" in one.headers) for one in responses]
    assert found == [(200, True), (409, False)]


def test_a_repeated_call_that_only_a_third_service_refuses_aborts_nothing(world, caller, transfer):
    """The service in the middle adds no branch, so the node does not tell it of the repeat."""
    url, responses = f"{world.network.to_callee.url}/first", []
    third = {"id": "third", "do": "call", "url": url, "body": transfer.body}
    transfer.call["body"] = {"joins": [], "actions": [third]}

    def repeat(request):
        responses.extend(world.network.pass_to_callee(request) for _ in range(2))
        return responses[0]

    transfer.route(second=repeat)
    assert told(transfer.run(caller)) == transfer.outcome() == "committed"
    assert ["handfast-joined" in one.headers for one in responses] == [True, False]


def test_a_refusal_after_a_third_service_has_joined_is_not_retryable(world, caller, transfer):
    url = f"{world.network.to_callee.url}/first"
    third = {"id": "third", "do": "call", "url": url, "body": transfer.body}
    transfer.call["body"] = {"joins": [], "actions": [third], "status": 402}
    transfer.route()
    ended = transfer.run(caller)
    assert told(ended) == transfer.outcome() == "aborted"
    assert not ended.get("retryable"), ended


def test_a_tolerated_refusal_of_a_repeated_call_aborts(caller, transfer):
    """The second request may have asked for other work, with the headers of the first."""
    transfer.call["times"] = 2
    ended = transfer.run(caller)
    assert (told(ended), ended["statuses"]) == ("aborted", [200, 409]), ended
    assert transfer.outcome() == "aborted"


def test_a_call_after_the_commit_does_nothing(world, caller, transfer):
    assert told(transfer.run(caller)) == "committed"
    [sent] = world.network.to_callee.requests
    for call in ("call1", "call2"):
        header = f"{sent.headers['handfast-join'].rpartition('/')[0]}/{call}"
        late = replace(sent, headers=sent.headers | {"handfast-join": header})
        response = world.network.to_callee.forward(late)
        assert (response.status_code, response.headers.get("handfast-joined")) == (409, None)
    assert transfer.outcome() == "committed"


def test_a_call_after_the_deadline_does_nothing(world, caller, transfer):
    transfer.start(caller, "request")
    transfer.await_stop()
    world.pass_deadlines()
    assert transfer.outcome() == "aborted"
    transfer.go()
    assert told(caller.read()) == transfer.outcome() == "aborted"
    assert world.network.responses[transfer.gid].status_code == 409


def test_a_call_without_the_right_ticket_does_nothing(world, caller, transfer, name):
    transfer.start(caller, "request")
    transfer.await_stop()
    url = f"{world.network.to_callee.target}/joined"
    for header, status in [(None, 400), ("nonsense", 400), (f"{name}/{'0' * 32}/call1", 403)]:
        headers = {"Handfast-Join": header} if header else {}
        response = httpx.post(
            url, json=transfer.body, headers=headers, trust_env=False, verify=False
        )
        assert (response.status_code, response.headers.get("handfast-joined")) == (status, None)
    transfer.go()
    assert told(caller.read()) == transfer.outcome() == "committed"


@pytest.mark.parametrize("status", [None, 502, 409, 200])
def test_a_lost_response_aborts(world, caller, transfer, status):
    """The caller gets no response, or that of a gateway without `Handfast-Joined`."""

    def lose(request):
        world.network.pass_to_callee(request)
        return gateway(status)(request)

    world.network.to_callee.rule = lose
    ended = transfer.run(caller)
    assert world.network.responses[transfer.gid].status_code == 200
    assert told(ended) == transfer.outcome() == "aborted"
    if status in (502, 409):
        assert (ended["code"], ended.get("retryable")) == ("unreported_branch", True)


def gateway(status, joined=None):
    """A rule that responds in place of the service. Without a status it hangs up."""
    headers = {"Handfast-Joined": joined} if joined else {}
    return lambda _: status and httpx.Response(status, headers=headers, json={})


@pytest.mark.parametrize("status", [None, 307, 404, 503])
def test_a_call_that_never_arrives_aborts_although_another_has_joined(caller, transfer, status):
    transfer.call_first()
    transfer.route(first=gateway(status))
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


def test_two_responses_to_one_call_do_not_count_for_another(caller, transfer):
    transfer.call_first()["times"] = 2
    transfer.route(second=gateway(None))
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


def test_the_branches_of_one_call_do_not_count_for_another(caller, transfer):
    """A cache replays the response of `call1` to the call after it."""
    transfer.call_first()
    transfer.fields["actions"].reverse()
    transfer.route(first=gateway(200, "call1:shop"))
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


@pytest.mark.parametrize("status", [None, 200, 307])
def test_a_savepoint_does_not_clear_a_call_that_has_not_joined(caller, transfer, status):
    transfer.fields["actions"][0] = transfer.savepoint(transfer.call_first())
    transfer.route(first=gateway(status))
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


@pytest.mark.parametrize(("status", "expected"), [(503, "committed"), (200, "aborted")])
def test_a_repeat_with_the_same_headers_makes_up_for_an_error(
    world, caller, transfer, status, expected
):
    rules = iter([gateway(status), world.network.pass_to_callee])
    transfer.call["times"] = 2
    transfer.call_first()
    transfer.route(second=lambda request: next(rules)(request))
    assert told(transfer.run(caller)) == transfer.outcome() == expected


@pytest.mark.parametrize(
    ("status", "joined", "expected"),
    [
        (200, "none", "committed"),
        (404, "none", "committed"),
        (307, None, "aborted"),
        (500, None, "aborted"),
    ],
)
def test_a_service_without_branches_may_say_no(world, caller, transfer, status, joined, expected):
    responses = []

    def record(request):
        responses.append(world.network.pass_to_callee(request))
        return responses[0]

    transfer.call_first(status=status)
    transfer.route(first=record)
    assert told(transfer.run(caller)) == transfer.outcome() == expected
    [response] = responses
    assert (response.status_code, response.headers.get("handfast-joined")) == (status, joined)
    assert response.headers.get("handfast-joined-call") == (joined and "call1")


def test_a_redirect_without_branches_has_not_joined(caller, transfer):
    transfer.call_first()
    transfer.route(first=gateway(307, "none"))
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


@pytest.mark.parametrize(("method", "expected"), [("POST", "committed"), ("GET", "aborted")])
def test_a_service_refuses_a_post_that_has_become_a_get(
    world, language, caller, transfer, method, expected
):
    # Java's middleware is that of Spring, which has its own test. Its block is given no method.
    if NEXT[language] == "java":
        return

    def follow(request):
        headers = request.headers | {"handfast-join-method": "POST"}
        return world.network.pass_to_callee(replace(request, method=method, headers=headers))

    transfer.route(second=follow)
    assert told(transfer.run(caller)) == transfer.outcome() == expected
    if method == "GET":
        response = world.network.responses[transfer.gid]
        assert (response.status_code, response.json()["code"]) == (400, "bad_call")


def test_branches_under_the_status_of_an_error_abort(world, caller, transfer):
    def fail(request):
        return gateway(422, world.network.pass_to_callee(request).headers["handfast-joined"])(None)

    transfer.route(second=fail)
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


@pytest.mark.parametrize("status", [200, 404])
def test_a_service_accounts_for_its_own_calls(world, caller, transfer, status):
    url = f"{world.network.to_callee.url}/first"
    third = {"id": "third", "do": "call", "url": url, "body": {"joins": []}}
    transfer.call_first(actions=[third], status=status)
    passed = world.network.pass_to_callee
    transfer.route(first=lambda one: passed(one) if "actions" in json.loads(one.body) else None)
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


def test_a_delivery_in_a_streamed_body_joins_or_aborts(caller, transfer):
    transfer.body["streamed"] = transfer.body.pop("actions")
    assert told(transfer.run(caller)) == transfer.outcome()


@pytest.mark.parametrize("caller_fails", [False, True])
def test_a_write_in_a_streamed_body_joins_or_aborts(language, caller, transfer, caller_fails):
    # In Rust, `prepare` consumes the connection.
    if NEXT[language] != "rust":
        [join] = transfer.body["joins"]
        write = {"id": "late", "do": "sql", "join": join["resource"]}
        transfer.body["streamed"] = [write | {"statement": join["sql"].pop()}]
    assert told(transfer.run(caller, fail=caller_fails)) == transfer.outcome()


def test_a_savepoint_does_not_drop_the_delivery_of_another_thread(caller, transfer):
    tell = transfer.body["actions"].pop()
    transfer.fields["actions"].append(transfer.savepoint(beside=[tell]))
    assert told(transfer.run(caller)) == transfer.outcome()


def test_a_response_that_the_sdk_does_not_see_aborts(caller, transfer):
    transfer.call["report"] = False
    assert told(transfer.run(caller)) == transfer.outcome() == "aborted"


@pytest.mark.parametrize("failure", [{"fail": True}, {"status": 422}], ids=json.dumps)
def test_a_failed_service_aborts_although_the_caller_commits(world, caller, transfer, failure):
    transfer.body |= failure
    ended = transfer.run(caller)
    assert (told(ended), ended["raised"], transfer.outcome()) == ("aborted", ["call"], "aborted")
    assert "handfast-joined" not in world.network.responses[transfer.gid].headers
    assert (ended["code"], ended.get("retryable")) == ("caller_abort", None)


@pytest.mark.parametrize("at_prepare", [False, True])
def test_a_conflict_in_the_called_service_runs_the_block_again(world, caller, name, at_prepare):
    transfer = Transfer(world, name, is_reversed=True)
    transfer.body["joins"][0]["sql"].append(world.ledger.conflict(name, 1, at_prepare=at_prepare))
    ended = transfer.run(caller, attempts=3)
    assert (told(ended), ended.get("runs")) == ("committed", 2), ended
    assert not world.network.responses[name].is_success
    assert (world.shop.balance(name), world.ledger.balance(name)) == (90, 110)


def test_a_scoped_token_joins_only_at_its_own_resources(world, language, caller, name):
    _, world.network.to_callee.target = world.programs.server(NEXT[language], SCOPED_TOKEN)
    own = Transfer(world, f"{name}-own")
    own.body["actions"] = []
    assert told(own.run(caller)) == "committed"
    assert (world.ledger.balance(own.gid), world.shop.balance(own.gid)) == (90, 110)

    # Its message goes to a resource that the token lacks.
    other = Transfer(world, f"{name}-other")
    assert told(other.run(caller)) == other.outcome() == "aborted"
    assert not world.network.responses[other.gid].is_success
