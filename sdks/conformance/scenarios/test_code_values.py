"""Values keep their meaning between the functions of a saga in code. Each SDK tests its types."""

import json

import httpx
import pytest
from harness.application import ABORT, NO_UNDO, external, step

pytestmark = pytest.mark.part("code_sagas")

EMPTY = {"no": False, "zero": 0, "text": "", "none": [], "fields": {}}


def test_nothing_is_null_and_empty_values_stay_what_they_are(app, service, functions, name):
    def answer_foreign(call):
        return httpx.Response(200, json={}) if call.path == "/foreign" else service.forward(call)

    service.rule = answer_foreign
    for branch, output in EMPTY.items():
        functions.on("do", branch, {"output": output})
    outputs = EMPTY | {"nothing": None, "outside": None}
    with_items = {"each": [None, None], "no_items": []}
    expected = outputs | with_items
    condition = "nothing == null && outside == null && !no && zero == 0 && text == '' && none == []"
    foreign = {"name": "foreign", "resource": "service", "kind": "step", "if": condition}
    foreign["compensation"] = "none"
    foreign["do"] = {"call": "POST /foreign", "body": {one: f"{{{{{one}}}}}" for one in expected}}
    ended = app.play(
        *map(step, [*EMPTY, "nothing"]),
        external("outside"),
        step("each", for_each="[1, 2].map(i, string(i))", **NO_UNDO),
        step("no_items", for_each="input.lines"),
        foreign,
        step("last", needs=[*expected], **NO_UNDO),
        ABORT,
    )
    assert ended["reason"]["code"] == "require_failed"
    [sent] = [call.body for call in service.of(name) if call.path == "/foreign"]
    undone = {call["step"]: call["output"] for call in functions.calls if call["call"] == "undo"}
    shown = {branch["name"]: branch.get("output") for branch in ended["branches"]}
    for found, wanted in [
        (functions.of("do", "last")[0]["outputs"], expected),
        (json.loads(sent), expected),
        (undone, outputs),
        ({one: shown[one] for one in outputs}, outputs),
    ]:
        # As text, because Python takes 0 for False.
        assert json.dumps(found, sort_keys=True) == json.dumps(wanted, sort_keys=True)


def test_ran_tells_a_step_that_returns_nothing_from_a_refused_or_skipped_one(app, functions):
    functions.on("do", "wallet", {"refuse": "empty"})
    ended = app.play(
        step("wallet", on_refusal="continue"),
        step("card", on_refusal="continue", **{"if": "!ran(wallet)"}),
        step("invoice", **{"if": "!ran(card)"}),
        step("ship", **{"if": "ran(card) && !ran(invoice)"}),
    )
    assert ended["state"] == "committed"
    assert functions.order() == ["do wallet", "do card", "do ship"]
