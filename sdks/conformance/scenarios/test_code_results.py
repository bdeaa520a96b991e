"""What counts as the result of a saga's function, and how its attempts are kept apart."""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness import PATIENCE, eventually
from harness.application import ABORT, ABORTS, ONCE, ORDER, QUICK, TWICE, external, step, with_body

pytestmark = pytest.mark.part("code_sagas")


def answer(response):
    return response.status_code, response.headers.get("handfast-answer")


@pytest.fixture
def responses(service):
    """The program's responses to the node, in order."""
    responses = []

    def record(call):
        response = service.forward(call)
        responses.append(response)
        return response

    service.rule = record
    return responses


def leave_running(service, functions):
    """The node loses its connection while a do is paused. Returns that do's later response."""
    rule, pool, late = service.rule, ThreadPoolExecutor(1), []

    def lose_do(call):
        if call.headers["handfast-call"] != "do":
            return rule(call)
        late.append(pool.submit(call.send, service.target))
        pool.shutdown(wait=False)
        functions.gate.reached.wait(PATIENCE)
        return None

    service.rule = lose_do
    return lambda: late[0].result(PATIENCE)


@pytest.mark.parametrize("error", [{}, {"status": 422}], ids=["plain", "status"])
def test_the_framework_s_error_handler_answers_for_no_function(app, functions, responses, error):
    functions.on("do", "a", app.write(1))
    functions.on("undo", "a", app.write(-9, fail=True, **error), app.write(-1))
    functions.on("do", "b", {"fail": True, **error})
    ended = app.play(step("a", **QUICK), external("b", **TWICE, **ABORTS))
    assert (ended["state"], ended["reason"]["code"]) == ("aborted", "step_timeout")
    assert functions.order() == ["do a", "do b", "do b", "undo b", "undo a", "undo a"]
    done, failed = (200, "done"), (500, "failed")
    assert [*map(answer, responses)] == [done, failed, failed, done, failed, done]
    assert (responses[1].json()["code"], app.entries()) == ("handler_failed", [-1, 1])


@pytest.mark.parametrize(("status", "sdk"), [(200, "starts"), (409, "stores"), (422, "starts")])
def test_a_page_in_front_of_the_route_is_no_result(app, node, service, functions, status, sdk):
    def maintenance(call):
        count = len(service.of(app.name))
        response = None if count == 2 else service.forward(call)
        return httpx.Response(status, json={"back": "soon"}) if count <= 2 else response

    service.rule = maintenance
    saga = app.saga(external("a", **ONCE, **ABORTS))
    if sdk == "starts":
        # As after an upgrade of the SDK: the same version is stored already.
        definition = json.dumps(app.run("code_definition", saga)["definition"], default=float)
        options = {"content": definition, "headers": {"content-type": "application/json"}}
        node.http.put(f"/v1/sagas/{app.name}", **options).raise_for_status()
    app.deploy(saga)
    if sdk == "starts":
        app.start(saga)
    else:
        node.http.post(f"/v1/sagas/{app.name}:run", json={"gid": app.name, "input": ORDER})
    assert node.ended(app.name)["state"] == "aborted"
    assert functions.order() == ["do a", "undo a"]


def test_an_external_step_that_refuses_is_undone_first(app, service, functions, database):
    functions.on("do", "b", {"refuse": "declined"})
    functions.on("undo", "b", {"fail": True}, {})
    ended = app.play(step("a"), external("b", **QUICK))
    assert (ended["state"], ended["reason"]["body"]) == ("aborted", "declined")
    assert functions.order() == ["do a", "do b", "undo b", "undo b", "undo a"]
    assert [call["output"] for call in functions.of("undo", "b")] == [None, None]
    repeated = service.of(app.name)[1].send(service.target)
    assert (answer(repeated), repeated.json()) == ((409, "refused"), "declined")
    assert len(functions.calls) == 5


def test_the_node_s_undo_completes_a_refusal_whose_undo_has_failed(app, functions):
    functions.on("do", "a", {"refuse": "declined"})
    functions.on("undo", "a", {"fail": True}, {})
    assert app.play(external("a", **ONCE, **ABORTS))["state"] == "aborted"
    assert functions.order() == ["do a", "undo a", "undo a"]


def test_an_undo_waits_for_an_attempt_that_has_lost_its_connections(
    app, start, service, functions, responses, ledger
):
    def connections():
        return set(ledger.run(f"SELECT pid FROM pg_stat_activity WHERE usename = '{user}'"))

    user, saga = f"{ledger.name}_app", app.saga(external("a", **ONCE, **ABORTS))
    functions.on("do", "a", {"pause": functions.pause_url, "output": 7})
    assert app.register(saga) == {"newer": []}
    # Other scenarios still need the connections of their programs.
    others = connections()
    app.serve(saga, program=start())
    leave_running(service, functions)
    lose_do = service.rule

    def end_connections(call):
        response = lose_do(call)
        for (pid,) in connections() - others if response is None else []:
            ledger.run(f"SELECT pg_terminate_backend({pid}, {PATIENCE * 1000})")
        return response

    service.rule = end_connections
    app.start(saga)
    eventually(lambda: any(response.status_code != 500 for response in responses))
    assert functions.order() == ["do a"]
    assert (425, "in-progress") in map(answer, responses)
    functions.gate.opened.set()
    assert app.node.ended(app.name)["state"] == "aborted"
    assert [call["output"] for call in functions.of("undo", "a")] == [7]


def test_a_second_attempt_waits_for_the_first(app, service, functions, database):
    functions.on("do", "a", {"pause": functions.pause_url, "output": 7})
    app.begin(external("a"))
    assert functions.gate.reached.wait(PATIENCE)
    assert answer(service.of(app.name)[0].send(service.target)) == (425, "in-progress")
    functions.gate.opened.set()
    assert app.node.ended(app.name)["state"] == "committed"
    assert functions.order() == ["do a"]


def test_the_attempt_of_a_killed_process_is_taken_over(app, start, service, functions):
    saga, killed = app.saga(external("a", **QUICK), ABORT), start()
    functions.on("do", "a", {"pause": functions.pause_url}, {"output": 7})
    survivor = app.deploy(saga)
    app.serve(saga, program=killed)
    app.start(saga)
    assert functions.gate.reached.wait(PATIENCE)
    service.target = survivor
    killed.kill()
    assert app.node.ended(app.name)["reason"]["code"] == "require_failed"
    assert functions.order() == ["do a", "do a", "undo a"]
    assert functions.calls[-1]["output"] == 7


def test_an_attempt_is_undone_although_the_next_cannot_read_its_body(app, service, functions):
    """As when a deployment has changed the type of the input between two attempts."""

    def spoil_second_do(call):
        if call.headers["handfast-call"] == "do" and functions.calls:
            call = with_body(call, json.dumps({"input": ORDER | {"count": "two"}}).encode())
        return service.forward(call)

    service.rule = spoil_second_do
    functions.on("do", "a", {"fail": True})
    assert app.play(external("a", **TWICE, **ABORTS))["state"] == "aborted"
    assert functions.order() == ["do a", "undo a"]


def test_an_attempt_that_ends_after_its_undo_is_undone_again(app, service, functions, ledger):
    def undo_without_the_lease(_):
        """What a process does that took the paused attempt for dead."""
        state = "begun = 'barred', ended = 'undone', ended_answer = '{}'"
        ledger.run(f"UPDATE handfast_barrier SET {state} WHERE gid = '{app.name}'")
        return httpx.Response(200, headers={"handfast-answer": "done"}, json={})

    service.rule = undo_without_the_lease
    late_response = leave_running(service, functions)
    functions.on("do", "a", {"pause": functions.pause_url, "output": 7})
    # The node has finished with the step, so only the SDK can repeat this undo.
    functions.on("undo", "a", {"fail": True}, {})
    assert app.play(external("a", **ONCE, **ABORTS))["state"] == "aborted"
    functions.gate.opened.set()
    assert answer(late_response()) == (409, "refused")
    assert [call["output"] for call in functions.of("undo", "a")] == [7, 7]


def test_a_function_cannot_end_its_transaction(app, functions, database):
    """Each wrong attempt ignores its error, and returns as if all were well."""

    def wrong(*statements, **fields):
        return {"sql": [*app.write(9)["sql"], *statements], "swallow": True, **fields}

    # The first ends a transaction in MariaDB and MySQL, and the second spoils one in PostgreSQL.
    own = f"CREATE TABLE {app.name} (n int)" if database.resource == "shop" else "SELECT 1 / 0"
    attempts = [wrong(end="commit"), wrong(end="rollback"), wrong("COMMIT"), wrong(own)]
    functions.on("do", "a", *attempts, app.write(1))
    functions.on("undo", "a", wrong("COMMIT"), app.write(-1))
    functions.on("do", "sorry", wrong("COMMIT"), app.write(2))
    sorry = {"name": "sorry", "function": "after_abort", "retry": {"first_ms": 10}}
    assert app.play(step("a", **QUICK), ABORT, sorry)["reason"]["code"] == "require_failed"
    eventually(lambda: 2 in app.entries() or 9 in app.entries())
    assert app.entries() == [-1, 1, 2]


@pytest.mark.parametrize("kind", [step, external])
def test_the_marker_for_answering_later_is_no_output(app, functions, responses, kind):
    functions.on("do", "a", {"later": True})
    assert app.play(kind("a", **ONCE, **ABORTS))["state"] == "aborted"
    assert answer(responses[0]) == (500, "failed")
