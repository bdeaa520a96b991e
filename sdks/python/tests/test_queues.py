from datetime import timedelta

import pytest
from libraries import done
from recorder import eventually

from handfast import Aborted, AsyncHandfast, Branches, Handfast, RetryLater, Saga, Template, Unknown


def test_a_queued_run_is_listed_shown_and_cancelled(hf):
    branches = list(Branches().wait("paid", signal="payment"))
    saga = {"name": "booking", "version": 1, "deadline": "1h", "locks": ["seat/A1"]}
    hf.apply_saga({**saga, "branches": branches})
    hf.start_saga("booking", gid="ann")
    with hf.transaction() as tx:
        tx.start_saga("booking", gid="bob")

    [line] = eventually(lambda: list(hf.list_runs(state="queued")))
    assert (line["gid"], line["state"], line["queued"]["locks"]) == ("bob", "running", ["seat/A1"])
    assert hf.get("bob")["queued"] == {**line["queued"], "behind": "ann"}
    with pytest.raises(Unknown, match="it is queued for `seat/A1`"):
        hf.run_saga("booking", gid="bob")

    hf.get_run("bob").cancel()
    with pytest.raises(Aborted):
        hf.wait("bob")
    assert not list(hf.list_runs(state="queued"))


def test_a_queue_is_part_of_the_definition():
    queue = {"key": Template("{{input.tenant}}"), "concurrency": 5}
    plain = Saga("s", version=1).definition()
    assert plain == {"name": "s", "version": 1, "edition": 2027, "branches": []}
    sent = {"key": "{{input.tenant}}", "concurrency": 5}
    assert Saga("s", version=1, queue=queue).definition() == {**plain, "queue": sent}


@pytest.mark.parametrize(
    "queue", [{}, 5, {"concurrency": 0}, {"concurrency": 10_001}, {"key": 1}, {"keys": "a"}]
)
def test_a_bad_queue_is_refused(queue):
    with pytest.raises((TypeError, ValueError), match="`queue`"):
        Saga("s", version=1, queue=queue)


@pytest.mark.anyio
@pytest.mark.parametrize("client", [Handfast, AsyncHandfast])
async def test_a_delay_is_sent_and_waited_through(client, recorder):
    queued = {"since_ms": 1, "locks": [], "delayed_until_ms": 2}
    waiting = {"gid": "g", "outcome": "unknown", "state": "running", "queued": queued}
    committed = {"gid": "g", "outcome": "committed", "state": "committed"}
    recorder.answer = lambda one: (202, waiting) if one.method == "POST" else (200, committed)
    hf = client(recorder.url)
    run = await done(hf.start_saga("s", gid="g", delay=1.5))
    assert run.transaction["queued"] == queued
    await done(hf.run_saga("s", gid="g", delay=timedelta(minutes=1)))
    await done(hf.run_saga(Saga("s", version=1), gid="g", delay="1h"))
    with pytest.raises(ValueError, match="`delay`"):
        await done(hf.start_saga("s", delay=-1))
    first, second, third = (one.body for one in recorder.requests if one.body)
    assert (first["delay_ms"], second["delay_ms"], third["delay"]) == (1500, 60_000, "1h")
    await done(hf.close())


def test_settle_returns_a_run_that_is_queued_behind_a_waiting_one(handfast_sagas):
    saga = Saga("seat", version=1, deadline="1h", locks=["seat"])
    saga.wait("paid", signal="paid")
    saga.external(lambda: None, name="book")
    test = handfast_sagas(saga)
    test.hf.start_saga(saga, gid="ann")
    with test.hf.transaction() as tx:
        tx.start_saga(saga, gid="bob")
    eventually(lambda: list(test.hf.list_runs(state="queued")))
    assert test.settle("bob", timeout=20)["queued"]["behind"] == "ann"
    test.hf.signal("bob", "paid")
    test.hf.signal("ann", "paid")
    assert test.settle("bob")["state"] == "committed"


@pytest.mark.parametrize(("concurrency", "state"), [(1, "running"), (2, "committed")])
def test_settle_returns_a_queued_run_only_if_all_slots_stay_taken(
    handfast_sagas, concurrency, state
):
    saga, called = (
        Saga("import", version=1, deadline="1h", queue={"concurrency": concurrency}),
        set(),
    )
    saga.wait("paid", signal="paid")

    @saga.external
    def book(gid):
        if gid not in called:
            called.add(gid)
            raise RetryLater(60)

    test = handfast_sagas(saga)
    test.hf.start_saga(saga, gid="ann")
    for gid in ["bob", "cat", "dan"]:
        test.hf.start_saga(saga, gid=gid).signal("paid")
    assert test.settle("dan")["state"] == state
    test.hf.signal("ann", "paid")
    assert test.settle("dan")["state"] == "committed"


def test_settle_returns_a_delayed_run_until_its_time(handfast_sagas):
    saga = Saga("renewal", version=1)
    saga.external(lambda: None, name="charge")
    test = handfast_sagas(saga)
    test.hf.start_saga(saga, gid="ann", delay="30d")
    assert "queued" in test.settle("ann")
    test.advance("30d")
    assert test.settle("ann")["state"] == "committed"
