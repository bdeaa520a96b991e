import json
import socket
import threading
from contextlib import ExitStack, closing
from decimal import Decimal

import httpx
import pytest
from harness import PATIENCE
from harness.relay import Relay


def step(name="a", **more):
    return {"name": name, "resource": "service", "kind": "step", "do": f"POST /{name}", **more}


# Clients also wait for as long as a step may take, which a delivery does not add.
DELIVERY = step(kind="deliver")


def test_a_lost_answer_runs_nothing_twice_even_without_a_gid(start, network, service):
    network.lose_first_answers()
    ended = start(network.url).run("submit", branches=[step()])
    assert ended["outcome"] == "committed"
    sent = [json.loads(one.body)["gid"] for one in network.requests if one.method == "POST"]
    assert sent == [ended["gid"]] * 2
    assert len(service.requests) == 1


def test_a_refusal_aborts_and_undoes(program, node, service, name):
    service.rule = lambda call: httpx.Response(422 if call.path == "/b" else 200, json={})
    ended = program.run("submit", gid=name, branches=[step(undo="POST /undo"), step("b")])
    assert (ended["outcome"], ended["code"]) == ("aborted", "service_refused")
    node.ended(name)
    assert [call.path for call in service.of(name)] == ["/a", "/b", "/undo"]


def test_a_bad_request_is_an_error_and_no_outcome(program):
    ended = program.run("submit", branches=[step(resource="nowhere")])
    assert ended["error"] == "unknown_resource"


def test_no_answer_at_all_is_unknown(start, network, node, service, name):
    network.rule = lambda request: network.forward(request) and None
    ended = start(network.url).run("submit", gid=name, branches=[DELIVERY], timeout_ms=1000)
    assert (ended.get("outcome"), ended.get("gid")) == ("unknown", name)
    assert node.ended(name)["outcome"] == "committed"


def test_a_refusal_after_a_lost_answer_is_still_unknown(start, network, service, name):
    busy = {"code": "overloaded", "status": 503, "title": "Busy", "detail": "busy"}

    def first(request):
        network.rule = lambda _: httpx.Response(503, json=busy)
        network.forward(request)

    network.rule = lambda one: first(one) if one.method == "POST" else network.forward(one)
    ended = start(network.url).run("submit", gid=name, branches=[DELIVERY], timeout_ms=1000)
    assert ended.get("outcome") == "unknown"


def test_a_killed_node_is_waited_for(program, node, service, name):
    called, killed = threading.Event(), threading.Event()

    def slow(call):
        called.set()
        killed.wait(PATIENCE)
        return service.forward(call)

    service.rule = slow
    program.send("submit", gid=name, branches=[step()], timeout_ms=50_000)
    assert called.wait(PATIENCE)
    node.kill()
    killed.set()
    node.start()
    assert program.read()["outcome"] == "committed"
    assert len({call.headers["idempotency-key"] for call in service.of(name)}) == 1


def test_a_dead_address_is_passed_over(start, node, service):
    with socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        program = start(f"http://127.0.0.1:{dead.getsockname()[1]},{node.url}")
        assert program.run("submit", branches=[step()])["outcome"] == "committed"


def test_the_trace_reaches_the_service(program, service, name):
    trace = "4bf92f3577b34da6a3ce929d0e0e4736"
    program.run(
        "submit", gid=name, branches=[step()], traceparent=f"00-{trace}-00f067aa0ba902b7-01"
    )
    assert service.of(name)[0].headers["traceparent"].split("-")[1] == trace


def test_numbers_and_text_keep_their_form(program, service, name):
    values = {
        "max": 2**63 - 1,
        "min": -(2**63),
        "odd": 2**53 + 1,
        "text": "ü \"'\\ 🂡 12345678901234567890",
    }
    do = {"call": "POST /a", "body": "{{input.values}}"}
    fields = {"gid": name, "input": {"values": values}, "branches": [step(do=do)]}
    ended = program.run("submit", **fields, literal=False)
    assert json.loads(service.of(name)[0].body) == values
    assert ended["outputs"] == {"a": values}


def test_a_decimal_keeps_its_digits(program, service):
    answer = b'{"price": 1234567890.12345678901234567891}'
    service.rule = lambda _: httpx.Response(200, content=answer)
    ended = program.run("submit", branches=[step()])
    assert ended["outputs"]["a"]["price"] == Decimal("1234567890.12345678901234567891")


@pytest.mark.part("decimals")
def test_an_amount_in_a_request_reaches_the_service_with_its_digits(program, service, name):
    amount = Decimal("99999999999999.99")
    body = {"input": "{{input.amount}}", "body": amount}
    branches = [step(do={"call": "POST /a", "body": body})]
    fields = {"gid": name, "input": {"amount": amount}, "branches": branches}
    assert program.run("submit", **fields, literal=False).get("outcome") == "committed"
    [sent] = service.of(name)
    assert json.loads(sent.body, parse_float=Decimal) == dict.fromkeys(body, amount)


def test_a_saga_runs_once_under_its_gid(start, network, node, service, name):
    saga = {"name": name, "version": 1, "branches": [step(do="POST /{{input.room}}")]}
    node.http.put(f"/v1/sagas/{name}", json=saga).raise_for_status()
    network.lose_first_answers()
    program = start(network.url)
    for _ in range(2):
        assert program.run("saga", name=name, gid=name, input={"room": 7})["outcome"] == "committed"
    assert [call.path for call in service.of(name)] == ["/7"]


@pytest.fixture
def other_network():
    relay = Relay()
    yield relay
    relay.close()


def problem(status, code):
    body = {"status": status} | dict.fromkeys(["type", "code", "title", "detail"], code)
    return httpx.Response(status, json=body)


BUSY, BAD = problem(503, "standby"), problem(422, "bad_name")
NO_TOKEN, PAGE = problem(401, "no_token"), httpx.Response(503, text="a proxy's page")
LOST, PAUSED = None, "paused"
# The responses to the attempts, of which the last one stays, and what the caller is told.
FAILURES = [
    ([BAD], "bad_name"),
    ([NO_TOKEN], "no_token"),
    ([BUSY, BAD], "bad_name"),
    ([LOST, BAD], "unknown"),
    ([LOST, NO_TOKEN], "unknown"),
    ([PAGE, NO_TOKEN], "unknown"),
    ([problem(500, "bug_here"), BAD], "unknown"),
    ([PAUSED, BAD], "unknown"),
    ([LOST, BUSY], "unknown"),
    ([LOST], "unknown"),
    ([PAGE], "unknown"),
    ([httpx.Response(200, text="a page")], "unknown"),
    ([httpx.Response(200, json=["a page"])], "unknown"),
    ([httpx.Response(200, json={})], "unknown"),
]


def test_only_the_nodes_own_refusal_is_a_certain_failure(start, network, other_network, name):
    def respond(request):
        attempts.extend([request] * (request.method == "POST"))
        response = responses[min(len(attempts), len(responses)) - 1]
        if response is PAUSED:
            return threading.Event().wait(PATIENCE)
        return httpx.Response(200) if request.path == "/healthz" else response

    network.rule = other_network.rule = respond
    program = start(f"{network.url},{other_network.url}")
    # A new program may be so slow that it gives up an attempt.
    attempts, responses = [], [BAD]
    program.run("submit", gid=name, branches=[DELIVERY], timeout_ms=50_000)
    for responses, expected in FAILURES:
        attempts, is_final = [], responses[-1] in (BAD, NO_TOKEN)
        ended = program.run("submit", gid=name, branches=[DELIVERY], timeout_ms=50_000 * is_final)
        assert ended.get("outcome", ended.get("error")) == expected, (responses, ended)
        assert len(attempts) == len(responses) or not is_final


def test_a_client_leaves_a_standby_a_proxy_and_a_paused_node_for_good(start, network, name):
    rules = [lambda _: BUSY, lambda _: PAGE, lambda _: threading.Event().wait(PATIENCE)]
    with ExitStack() as stack:
        others = [stack.enter_context(closing(Relay())) for _ in rules]
        for relay, rule in zip(others, rules, strict=True):
            relay.rule = rule
        program = start(",".join(relay.url for relay in [*others, network]))
        ended = program.run("session", gid=name, deadline_ms=600_000, joins=[], timeout_ms=50_000)
    assert ended.get("outcome") == "committed", ended
    paths = {one.path for relay in others for one in relay.requests}
    assert paths - {"/healthz"} == {"/v1/transactions"}
