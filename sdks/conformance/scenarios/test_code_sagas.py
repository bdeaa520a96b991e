"""Sagas in code. The scenario writes the body of each function, through `functions`."""

import json
import subprocess
from dataclasses import replace
from decimal import Decimal

import httpx
import pytest
from harness import PATIENCE, WRITE_TOKEN, eventually
from harness.application import (
    ABORT,
    ABORTS,
    HOUR_MS,
    NO_UNDO,
    ONCE,
    ORDER,
    PAID,
    QUICK,
    external,
    step,
)

pytestmark = pytest.mark.part("code_sagas")


def test_the_definition_is_that_of_the_contract_and_passes_the_tools(app, node, name):
    saga = app.saga(step("a"), external("b", needs=["a"]), PAID)
    definition = app.run("code_definition", saga)["definition"]
    body = {"input": "{{input}}", "outputs": {"a": "{{a}}"}}
    call = {"call": f"POST /{name}/{name}/1/b", "body": body}
    fields = {"name": "b", "resource": "service", "kind": "step", "do": call, "undo": call}
    assert definition["branches"][1] == fields | {"retry": {"attempts": 10, "within_ms": 900_000}}

    def tool(*words):
        text = json.dumps(definition, default=float).encode()
        command, env = [node.binary, "saga", *words], {"HANDFAST_SERVER": node.url}
        subprocess.run(command, input=text, env=env, check=True, stdout=subprocess.DEVNULL)

    tool("graph", "-")
    tool("test", "-", "--every-failure")
    assert app.register(saga) == {"newer": []}
    assert node.http.get(f"/v1/sagas/{name}").json().get("findings", []) == []


def test_functions_get_the_input_and_earlier_outputs_unchanged(app, functions):
    functions.on("do", "a", '{"output": [9223372036854775807, 0.1234567890123456789, "{{a}}"]}')
    ended = app.play(step("a"), step("b"), external("c", needs=["a", "b"]))
    assert ended["state"] == "committed"
    assert functions.order() == ["do a", "do b", "do c"]
    last = functions.calls[-1]
    assert (last["gid"], last["input"]) == (app.name, ORDER)
    output = [2**63 - 1, Decimal("0.1234567890123456789"), "{{a}}"]
    assert last["outputs"] == {"a": output, "b": None}
    assert len({call["key"] for call in functions.calls}) == 3


def test_input_of_another_type_starts_no_run(app, node, functions, name):
    saga = app.saga(step("a"))
    app.deploy(saga)
    for wrong in [ORDER | {"count": "two"}, ORDER | {"lines": [1]}, {"note": ""}]:
        assert app.run("code_start", saga, gid=name, input=wrong) == {"error": "bad_input"}
    assert node.http.get(f"/v1/transactions/{name}").status_code == 404


def test_a_wrong_declaration_is_an_error(app):
    for branches in [
        [step("a"), step("a")],
        [step("a", needs=["nobody"])],
        [step("a", needs=["b"]), step("b")],
    ]:
        assert "error" in app.register(app.saga(*branches))


def test_a_refusal_undoes_the_earlier_steps_with_their_outputs(app, functions, database):
    functions.on("do", "a", app.write(1, output={"id": 7}))
    functions.on("undo", "a", app.write(-1))
    functions.on("do", "c", app.write(3, refuse={"why": "sold out"}))
    sorry = {"name": "sorry", "function": "after_abort", "needs": ["a", "c"]}
    thanks = {"name": "thanks", "function": "after_commit"}
    ended = app.play(step("a"), step("b", needs=["a"]), step("c"), sorry, thanks)
    assert (ended["state"], ended["reason"]["body"]) == ("aborted", {"why": "sold out"})
    assert functions.order() == ["do a", "do b", "do c", "undo b", "undo a", "do sorry"]
    undo_b, undo_a, told = functions.calls[3:]
    assert (undo_b["output"], undo_b["outputs"]) == (None, {"a": {"id": 7}})
    assert (undo_a["output"], undo_a["key"]) == ({"id": 7}, functions.calls[0]["key"])
    assert (told["reason"]["branch"], told["outputs"]) == ("c", {"a": {"id": 7}, "c": None})
    assert app.entries() == [-1, 1]


def test_any_other_error_is_rolled_back_and_retried(app, functions, database):
    functions.on("do", "a", app.write(9, fail=True), app.write(1))
    functions.on("do", "thanks", app.write(9, fail=True), app.write(2))
    thanks = {"name": "thanks", "function": "after_commit", "retry": {"first_ms": 10}}
    assert app.play(step("a", **QUICK), thanks)["state"] == "committed"
    assert app.entries() == [1, 2]
    assert len({call["key"] for call in functions.of("do", "a")}) == 1


def test_only_an_external_step_is_undone_after_its_rollback(app, functions, database):
    functions.on("do", "a", {"fail": True})
    functions.on("undo", "a", {"fail": True}, {})
    assert app.play(external("a", **ONCE, **ABORTS))["state"] == "aborted"
    assert functions.order() == ["do a", "undo a", "undo a"]
    assert functions.calls[-1]["output"] is None
    assert len({call["key"] for call in functions.calls}) == 1
    late_do, *_, repeated_undo = app.service.of(app.name)
    assert late_do.send(app.service.target).status_code == 409
    assert repeated_undo.send(app.service.target).status_code == 200

    second = app.saga(step("a", **ONCE, **ABORTS), version=2)
    app.await_no_open_runs()
    app.deploy(second)
    app.start(second, f"{app.name}-2")
    assert app.node.ended(f"{app.name}-2")["state"] == "aborted"
    assert functions.order()[3:] == ["do a"]


@pytest.mark.parametrize("kind", [step, external])
def test_an_undo_gets_the_output_of_a_lost_response(app, service, functions, kind):
    def lose_do(call):
        response = service.forward(call)
        return None if call.headers["handfast-call"] == "do" else response

    service.rule = lose_do
    functions.on("do", "a", {"output": {"id": 2**63 - 1}})
    assert app.play(kind("a", **ONCE, **ABORTS))["state"] == "aborted"
    assert [call["output"] for call in functions.of("undo", "a")] == [{"id": 2**63 - 1}]


def test_writes_happen_once_through_kills_of_the_service(app, start, service, functions, database):
    saga = app.saga(step("a", **QUICK), step("b", needs=["a"], **QUICK))
    functions.on("do", "a", app.write(1, pause=functions.pause_url), app.write(1, output=7))
    functions.on("do", "b", app.write(2))
    before_commit, after_commit = start(), start()
    assert app.register(saga) == {"newer": []}
    second, third = app.serve(saga, program=after_commit), app.serve(saga)
    app.serve(saga, program=before_commit)

    def kill_instead_of_responding(call):
        call.send(second)
        after_commit.kill()
        service.target, service.rule = third, service.forward

    app.start(saga)
    assert functions.gate.reached.wait(PATIENCE)
    service.rule = kill_instead_of_responding
    before_commit.kill()
    assert app.node.ended(app.name)["state"] == "committed"
    assert functions.order() == ["do a", "do a", "do b"]
    assert (app.entries(), functions.calls[-1]["outputs"]) == ([1, 2], {"a": 7})


def test_a_call_that_is_not_signed_as_sent_runs_nothing(app, service, functions, name):
    service.rule = lambda _: httpx.Response(200, headers={"handfast-answer": "done"}, json={})
    app.play(step("a"), step("b"))
    call = service.of(name)[0]
    for path in (call.path.removesuffix("a") + "b", f"/{name}/{name}/9/a"):
        response = replace(call, path=path).send(service.target)
        assert (response.status_code, response.headers["handfast-answer"]) == (401, "rejected")
    assert functions.calls == []


def test_a_signal_gives_its_data_and_a_delay_holds_a_delivery(app, node, functions, name):
    survey = {"name": "survey", "function": "after_commit", "needs": ["b"], "delay_ms": HOUR_MS}
    functions.on("do", "b", {"output": "shipped"})
    app.begin(PAID, step("b", needs=["paid"]), survey)
    app.pay(data={"amount": 30})
    node.waits_at(name, "survey")
    assert [call["outputs"] for call in functions.calls] == [{"paid": {"amount": 30}}]
    node.advance(HOUR_MS)
    assert node.ended(name)["state"] == "committed"
    assert functions.calls[1]["outputs"] == {"b": "shipped"}


def test_a_timeout_continues_or_undoes(app, node, functions, name):
    early = PAID | {"name": "early", "on_timeout": "continue"}
    app.begin(early, step("remind", needs=["early"], **{"if": "early == null"}), PAID)
    for wait in ("early", "paid"):
        node.waits_at(name, wait)
        node.advance(HOUR_MS)
    assert node.ended(name)["reason"]["code"] == "wait_timeout"
    assert functions.order() == ["do remind", "undo remind"]


def test_a_condition_skips_a_step_and_its_undo(app, functions):
    big = step("big", **{"if": "double(input.price) > 12345678901234567890.09"})
    bigger = step("bigger", **{"if": "double(input.price) > 12345678901234567890.1"})
    functions.on("do", "big", {"output": {}})
    app.play(big, bigger, step("c", needs=["big", "bigger"], **NO_UNDO), ABORT)
    assert functions.order() == ["do big", "do c", "undo big"]
    assert functions.calls[1]["outputs"] == {"big": {}, "bigger": None}


def test_each_item_of_a_list_is_a_step_with_its_undo(app, functions):
    functions.on("do", "a", lambda given: {"output": given["item"].upper()})
    app.play(step("a", for_each="input.lines"), step("b", needs=["a"]), ABORT, lines=["x", "y"])
    assert functions.of("do", "b")[0]["outputs"] == {"a": ["X", "Y"]}
    undone = [(call["index"], call["item"], call["output"]) for call in functions.of("undo", "a")]
    assert undone == [(1, "y", "Y"), (0, "x", "X")]
    assert len({call["key"] for call in functions.of("do", "a")}) == 2


def test_a_fallback_follows_a_refusal_also_during_a_deployment(app, service, functions):
    instances = [app.serve(app.saga(step("other"), version=2))]
    service.rule = lambda call: call.send(instances.pop() if instances else service.target)
    functions.on("do", "card", {"refuse": "declined"})
    invoice = step("invoice", needs=["card"], **{"if": "refused(card)"})
    assert app.play(external("card", on_refusal="continue"), invoice)["state"] == "committed"
    assert functions.order() == ["do card", "undo card", "do invoice"]
    assert functions.calls[2]["outputs"] == {"card": None}


def test_nothing_is_undone_after_the_point_of_no_return(app, functions):
    functions.on("do", "c", {"fail": True}, {})
    payout = external("b", undo=False, no_return=True)
    last = step("c", undo=False, retry={"attempts": 1, "first_ms": 10, "cap_ms": 10})
    app.begin(step("a"), payout, last)
    eventually(lambda: functions.of("do", "c"))
    assert app.node.http.get(f"/v1/transactions/{app.name}").json()["past_no_return"]

    def is_committed():
        app.node.http.post(f"/v1/transactions/{app.name}:retry", json={})
        return app.node.http.get(f"/v1/transactions/{app.name}").json()["state"] == "committed"

    eventually(is_committed)
    assert functions.order() == ["do a", "do b", "do c", "do c"]


def test_functions_mix_with_a_foreign_call_and_an_sql_step(app, service, functions, ledger, name):
    def echo_foreign(call):
        is_own = call.path.startswith(f"/{name}/")
        return service.forward(call) if is_own else httpx.Response(200, json=json.loads(call.body))

    def insert(amount):
        text = f"INSERT INTO entry VALUES ($1, {amount}) RETURNING amount"
        return {"sql": [[text, [name, "{{foreign.n}}"], {"rows": 1}]]}

    ledger.let_node_add_entries()
    service.rule = echo_foreign
    functions.on("do", "a", {"output": {"n": 5}})
    foreign = {"name": "foreign", "resource": "service", "kind": "step", "retry": {"call": "9s"}}
    foreign["compensation"] = "none"
    foreign["do"] = {"call": "POST /foreign", "body": {"n": "{{a.n + 1}}"}}
    row = {"name": "row", "resource": "ledger", "kind": "step"}
    row |= {"do": insert("$2::bigint"), "undo": insert("-$2::bigint")}
    branches = [step("a"), foreign, row, step("b", needs=["foreign", "row"]), ABORT]
    assert app.play(*branches)["reason"]["code"] == "require_failed"
    outputs = functions.of("do", "b")[0]["outputs"]
    assert (outputs["foreign"], outputs["row"]["amount"]) == ({"n": 6}, 6)
    assert app.entries() == [-6, 6]
    assert app.register(app.saga(*branches), token=WRITE_TOKEN) == {"newer": []}


def test_a_stored_version_cannot_change_and_needs_only_the_role_write(app, node, name):
    saga, changed = app.saga(step("a"), PAID), app.saga(step("a", **NO_UNDO), PAID)
    assert app.register(saga, token=WRITE_TOKEN) == {"error": "forbidden"}
    assert app.register(saga) == app.register(saga, token=WRITE_TOKEN) == {"newer": []}
    taken = {"error": "saga_version_taken"}
    assert app.register(changed, token=WRITE_TOKEN) == taken
    assert app.register(app.saga(step("b"), version=2), changed) == taken
    assert node.http.get(f"/v1/sagas/{name}").json()["definition"]["version"] == 1


def test_start_up_names_the_handlers_that_open_runs_lack(app, node, service, functions, name):
    old, new = app.saga(step("a", **QUICK), PAID, step("b")), app.saga(step("c"), version=2)
    app.deploy(old)
    app.start(old)
    node.waits_at(name, "paid")
    runs = {"saga": name, "version": 1, "steps": ["a", "b"], "gids": [name]}
    missing = {"error": "missing_handlers", "missing": [runs]}
    assert app.register(new) == app.register(new | {"name": f"{name}-other"}) == missing
    assert node.http.get(f"/v1/sagas/{name}").json()["definition"]["version"] == 1
    # Another application at the same resource has nothing to do with these runs.
    other = {"sagas": [new | {"name": f"{name}-elsewhere"}], "database": app.database.url}
    assert app.program.run("code_register", prefix=f"/{name}-2", **other) == {"newer": []}

    app.deploy(new, old)
    functions.on("undo", "a", {"pause": functions.pause_url})
    node.http.post(f"/v1/transactions/{name}:abort", json={})
    assert functions.gate.reached.wait(PATIENCE)
    assert app.register(new) == missing
    functions.gate.opened.set()
    app.await_no_open_runs()
    assert app.register(new) == {"newer": []}


def test_runs_of_both_versions_end_well_through_a_rolling_deployment(app, node, service, functions):
    old, new = app.saga(PAID, step("a")), app.saga(step("a", **ONCE), PAID, version=2)
    old_instance, new_instance = app.deploy(old), app.deploy(new, old)
    responses = []

    def balance(call):
        response = call.send(new_instance if len(responses) >= 2 else old_instance)
        responses.append(response)
        return response

    service.rule = balance
    app.start(new, f"{app.name}-new")
    node.waits_at(f"{app.name}-new", "paid")
    assert [response.status_code for response in responses] == [425, 425, 200]
    assert responses[0].headers["handfast-answer"] == "not-started"
    assert responses[0].json()["code"] == "missing_handler"

    # An old instance may restart, and starts runs of its own version.
    runs = {"saga": app.name, "version": 2, "steps": ["a"], "gids": [f"{app.name}-new"]}
    assert app.register(old) == {"newer": [runs]}
    app.start(old, f"{app.name}-old")
    # A caller's retry gets its run from either instance, but only with the same input.
    app.start(new, f"{app.name}-old")
    other = app.run("code_start", new, gid=f"{app.name}-old", input=ORDER | {"count": 3})
    assert other == {"error": "other_content"}
    for gid in (f"{app.name}-new", f"{app.name}-old"):
        app.pay(gid)
        assert node.ended(gid)["state"] == "committed"
    assert [call["version"] for call in functions.calls] == [2, 1]
