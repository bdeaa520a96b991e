from datetime import timedelta

import pytest
from recorder import ended

from handfast import Aborted, Branches, Template
from handfast.outcome import step_time


@pytest.fixture
def handfast_resources(recorder):
    return {"shop": f"service+{recorder.url}"}


@pytest.fixture
def handfast_options():
    return {"literal_strings": True}


def test_a_polled_job_is_undone_after_a_declined_card(hf, recorder):
    answers = {
        "/labels": (202, {"id": 7}),
        "/jobs/a%2Fb/7": (200, {"state": "ready"}),
        "/charges": (402, {}),
        "/labels/7": (404, {}),
    }
    recorder.answer = lambda request: answers[request.path]
    poll = {
        "call": Template("GET /jobs/{{user}}/{{label.id}}", user="a/b"),
        "every": 0.1,
        "within": Template("{{input.minutes}}m"),
        "responses": {"done": ["body.state == 'ready'"]},
    }
    undo = {"call": Template("DELETE /labels/{{label.id}}"), "responses": {"done": [404]}}
    label = Branches().step(
        "label", "shop", "POST /labels", poll=poll, undo=undo, without_output="continue"
    )
    retry = {"call": timedelta(seconds=30), "within": "2m"}
    order = list(label.step("card", "shop", "POST /charges", retry=retry))
    saga = {"name": "order", "version": 1, "deadline": Template("{{input.minutes}}m")}
    hf.apply_saga({**saga, "defaults": {"responses": {"refused": [402]}}, "branches": order})
    with pytest.raises(Aborted):
        hf.run_saga("order", {"minutes": 5}, "order-1")
    assert (ended(hf, "order-1"), recorder.paths()) == ("aborted", list(answers))

    with pytest.raises(Aborted), hf.transaction(deadline="10m", timeout=timedelta(seconds=9)) as tx:
        tx.step("card", "shop", "POST /charges", responses={"refused": ["4xx"]})
    mail = Branches().deliver("shop", "POST /labels", responses={"done": [202]}, delay="1ms")
    assert ended(hf, hf.submit(mail, deadline=timedelta(minutes=1)).gid) == "committed"


def test_the_client_waits_as_long_as_a_step_may_take():
    step = {"name": "a", "kind": "step", "retry": {"within": "1m 30s"}}
    assert step_time({**step, "reply_within": "2hours"}) == 90 + 7200
    assert step_time({**step, "poll": {"within": "500ms"}}) == 90.5
    assert step_time({**step, "poll": {"within": "{{input.minutes}}m"}}) == 90 + 3600
