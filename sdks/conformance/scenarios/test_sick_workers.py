"""Workers that are blocked, hung, killed by an input, overloaded, or have a bug.

The cases mostly wait for leases to end, so those of one language run side by side.
"""

import queue
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import PATIENCE, eventually
from harness.application import ABORTS, ONCE, ORDER, PAID, QUICK, TWICE, external
from harness.topology import LEASE, Topology
from harness.ward import Ward

CASES_AT_ONCE = 3


def an_input_that_kills_its_worker_fails_only_its_own_run(ward):
    saga = ward.saga("poison", external("parse", **TWICE, **ABORTS))
    healthy = []

    def parse(gid):
        attempt = len(ward.calls_of(gid))
        if not gid.endswith("bad"):
            return {"pause": ward.gate("never")} if attempt <= 2 else {}
        # The healthy runs die with the first two workers.
        eventually(lambda: all(len(ward.calls_of(one)) >= min(attempt, 2) for one in healthy))
        return {"exit": True}

    def has_ended(gid):
        ward.restart_if_dead()
        return ward.has_ended(gid)

    ward.rules["do parse"] = parse
    ward.work(saga)
    healthy += [ward.start(saga, number) for number in range(2)]
    bad = ward.start(saga, "bad")
    for attempt in (2, 3, 4):
        eventually(lambda attempt=attempt: has_ended(bad) or len(ward.calls_of(bad)) >= attempt)
    eventually(lambda: all(map(has_ended, [bad, *healthy])))
    assert [ward.end_of(gid) for gid in [bad, *healthy]] == ["aborted", "committed", "committed"]
    assert ward.calls_of(bad).count("do parse") == 4


def a_hung_call_takes_two_places_and_its_blocked_undo_is_stuck(ward):
    ship = external("ship", timeout="1s", **QUICK, **ABORTS)
    ship["retry"] = {"attempts": 8, "first_ms": 10, "cap_ms": 10}
    saga = ward.saga("hung", external("charge"), ship)
    other = ward.saga("other", external("mail"))
    ward.rules["do ship"] = lambda _: {"hang": ward.gate("provider")}
    ward.work(saga, other, concurrency=3)
    gid = ward.start(saga)

    eventually(lambda: ward.show(gid).get("stuck"))
    blocked = ward.show(gid)["branches"][1]
    assert blocked["state"] == "stuck" and "timeout" in str(blocked), blocked
    assert len(ward.arrivals["provider"]) == 2
    assert ward.queue_of(saga)["overdue"] == 2
    assert ward.end_of(ward.start(other)) == "committed"
    assert "undo ship" not in ward.calls_of(gid)

    ward.open("provider")
    assert ward.end_of(gid) == "aborted"
    assert ward.calls_of(gid)[-2:] == ["undo ship", "undo charge"]


def a_blocked_interpreter_keeps_its_call(ward):
    saga = ward.saga("blocked", external("render", **ONCE))
    ward.rules["do render"] = lambda _: {"block_ms": LEASE * 1400}
    ward.work(saga)
    gid = ward.start(saga)
    assert ward.end_of(gid) == "committed"
    assert ward.calls_of(gid) == ["do render"]


def a_late_result_repeats_the_undo_of_an_open_run_and_marks_a_finished_one(ward):
    saga = ward.saga("late", external("reserve"), external("charge"))
    ward.rules["do charge"] = lambda _: {"hang": ward.gate("provider")}
    ward.work(saga)
    gids = still_open, finished = ward.start(saga, "open"), ward.start(saga, "finished")
    holds = {still_open: {"pause": ward.gate("stock")}, finished: {}}
    ward.rules["undo reserve"] = holds.get
    eventually(lambda: len(ward.arrivals["provider"]) == 2)
    for gid in gids:
        ward.command(gid, "abort")

    leases = {ward.leases[gid, "do charge"] for gid in gids}
    ward.dropped_renewals = leases
    assert ward.end_of(finished) == "aborted"
    eventually(lambda: ward.arrivals["stock"])
    ward.dropped_renewals = set()
    eventually(lambda: not leases & ward.renewed)

    ward.open("provider")
    eventually(lambda: all(lease in ward.settled for lease in leases))
    assert all(ward.settled[lease].get("needs_undo") for lease in leases), ward.settled
    ward.open("stock")
    assert ward.end_of(still_open) == "aborted"
    eventually(lambda: ward.show(finished)["state"] == "mixed")
    assert [ward.calls_of(gid).count("undo charge") for gid in gids] == [2, 1]


def a_wait_for_another_run_ends_with_its_step(ward):
    outer = ward.saga("outer", external("delegate"))
    inner = ward.saga("inner", PAID, external("ship"))
    ward.work(outer, inner, concurrency=1)
    awaited = ward.start(inner)
    ward.rules["do delegate"] = lambda _: {"await_run": awaited}
    gid = ward.start(outer)
    # The first request may only look the run up.
    eventually(lambda: sum(awaited in one.path for one in ward.network.requests) >= 2)
    # Now the awaited run needs the only place, which the waiting step has.
    ward.command(awaited, "signal", name="payment")
    ward.command(gid, "abort")
    assert (ward.end_of(gid), ward.end_of(awaited)) == ("aborted", "committed")


def sagas_take_turns(ward):
    mails = ward.saga("mails", external("mail"))
    order = ward.saga("order", external("charge"))
    ward.rules["do mail"] = lambda _: {"pause": ward.gate("mailer")}
    ward.work(mails, order, concurrency=1)
    gids = [ward.start(mails, number) for number in range(10)]
    eventually(lambda: ward.arrivals["mailer"])
    gids.append(ward.start(order))
    eventually(lambda: ward.queue_of(order).get("waiting"))
    ward.open("mailer")
    assert {ward.end_of(gid) for gid in gids} == {"committed"}
    assert "charge" in [call["step"] for call in ward.calls[:3]]


def a_step_s_concurrency_leaves_places_for_others(ward):
    mails = ward.saga("mails", external("mail", concurrency=2))
    order = ward.saga("order", external("charge"))
    ward.rules["do mail"] = lambda _: {"pause": ward.gate("mailer")}
    ward.work(mails, order, concurrency=4)
    gids = [ward.start(mails, number) for number in range(5)]
    eventually(lambda: len(ward.arrivals["mailer"]) >= 2)
    assert ward.end_of(ward.start(order)) == "committed"
    assert sum((gid, "do mail") in ward.leases for gid in gids) == 2
    ward.open("mailer")
    assert {ward.end_of(gid) for gid in gids} == {"committed"}


def a_bug_pauses_its_run_until_an_operator_retries(ward):
    charge = external("charge", on_exhausted="abort")
    saga = ward.saga("bug", charge, external("ship", **ONCE), on_exhausted="pause")
    definition = ward.program.run("code_definition", sagas=[saga])["definition"]
    steps = {"charge": {"on_exhausted": "abort"}}
    assert definition["defaults"] == {"on_exhausted": "pause", "steps": steps}
    assert "on_exhausted" not in definition["branches"][0]

    ward.rules["do ship"] = lambda _: {"fail": True}
    ward.work(saga)
    gid = saga["name"]
    run = {"sagas": [saga], "gid": gid, "input": ORDER, "timeout_ms": PATIENCE * 1000}
    for _ in range(2):
        said = ward.program.run("code_run", **run)
        assert said == {"outcome": "paused", "gid": gid, "step": "ship"}

    del ward.rules["do ship"]
    ward.command(gid, "retry")
    assert ward.program.run("code_run", **run)["outcome"] == "committed"
    assert ward.calls_of(gid) == ["do charge", "do ship", "do ship"]
    assert ward.calls[1]["key"] == ward.calls[2]["key"]


# The longest come first.
CASES = [
    an_input_that_kills_its_worker_fails_only_its_own_run,
    a_hung_call_takes_two_places_and_its_blocked_undo_is_stuck,
    a_blocked_interpreter_keeps_its_call,
    a_late_result_repeats_the_undo_of_an_open_run_and_marks_a_finished_one,
    a_wait_for_another_run_ends_with_its_step,
    sagas_take_turns,
    a_step_s_concurrency_leaves_places_for_others,
    a_bug_pauses_its_run_until_an_operator_retries,
]


@pytest.fixture(scope="module")
def topology(tmp_path_factory):
    topology = Topology("directory", tmp_path_factory.mktemp("node"), "")
    try:
        topology.form()
        yield topology
    finally:
        topology.close()


@pytest.fixture(scope="module")
def outcomes(request, language, topology, ledger):
    """Starts the selected cases of this language, and gives the future of each."""
    chosen = [it.callspec.params for it in request.session.items if it.module is request.module]
    cases = [case for case in CASES if {"language": language, "case": case} in chosen]
    idle = queue.SimpleQueue()
    for _ in cases[:CASES_AT_ONCE]:
        idle.put(Ward(language, topology, ledger.url))

    def run(case):
        ward = idle.get()
        try:
            case(ward)
            ward.stop()
        except BaseException:
            ward.replace_program()
            raise
        finally:
            ward.reset()
            idle.put(ward)

    with ThreadPoolExecutor(CASES_AT_ONCE) as threads:
        yield {case: threads.submit(run, case) for case in cases}
    while not idle.empty():
        idle.get().close()


@pytest.mark.part("workers")
@pytest.mark.parametrize("case", CASES)
def test_sick_worker(outcomes, case):
    outcomes[case].result()
