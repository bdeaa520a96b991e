"""Workers with a real node. The tests share it, so each has sagas of its own."""

import asyncio
import contextlib
import contextvars
import itertools
import pickle
import queue
import threading
from dataclasses import dataclass
from decimal import Decimal

import pytest
from beds import Bed, add, credit, opened
from recorder import ended, eventually, start_run

from handfast import (
    Aborted,
    AsyncHandfast,
    Call,
    Cancelled,
    Handfast,
    NotFound,
    Paused,
    Refused,
    Saga,
    Started,
    TooLate,
    Unknown,
    current_cancellation,
)
from handfast._db.connection import finish
from handfast._workers import results
from handfast._workers.polls import Polls
from handfast.testing import Node

ONCE = {"retry": {"attempts": 1}}
PATIENCE = 60
_numbers = itertools.count()


@dataclass
class Charge:
    amount: Decimal


@pytest.fixture(scope="module")
def node():
    with Node({"team": "worker:"}) as node:
        yield node


@pytest.fixture
def hf(node):
    with Handfast(node.url, timeout=PATIENCE) as hf:
        yield hf


@pytest.fixture
def saga():
    return Saga(f"saga-{next(_numbers)}", version=1, on_exhausted="abort")


def aborted(hf, saga, gid=None):
    """The caller's error, once the undos are done."""
    with pytest.raises(Aborted) as caught:
        hf.run_saga(saga, gid=gid)
    assert ended(hf, caught.value.gid) == "aborted"
    return caught.value


def test_outputs_have_their_types(hf):
    saga, told = Saga("types", version=1, workers="team"), queue.Queue()

    @saga.external(compensation="easy")
    def charge() -> Charge:
        return Charge(Decimal("12345678901234567890.10"))

    @saga.external(for_each="[1, 2]", compensation="easy")
    async def parts(item: int, charge: Charge) -> Charge:
        return Charge(charge.amount + item)

    @saga.external(only_if="false", compensation="easy")
    def skipped() -> int: ...

    @saga.external(compensation="easy")
    def nothing() -> None: ...

    saga.wait("paid", signal="paid")
    saga.after_commit(lambda paid, key: told.put((paid, key)), name="tell")
    with hf.worker(saga):
        started = hf.start_saga(saga, gid="types")
        with pytest.raises(Unknown):
            started.wait(0)
        run = hf.get_run("types")
        run.signal("paid", 7)
        assert run.output(charge) == charge()
        assert [one.amount - charge().amount for one in run.output(parts)] == [1, 2]
        assert [run.output(one) for one in (skipped, nothing, "paid")] == [None, None, 7]
        call = Call("types", hf.get("types")["branches"][-1]["id"], "do")
        assert told.get(timeout=PATIENCE) == (7, call.uuid_key)
    with pytest.raises(TooLate):
        run.cancel()
    assert pickle.loads(pickle.dumps(started)) == Started(started.transaction)


def test_a_refusal_is_undone_and_an_undo_gets_its_output(hf, saga):
    undone = []

    @saga.external(name="first-step")
    def first() -> Charge:
        return Charge(Decimal("0.10"))

    @saga.external(name="second.step")
    def second():
        raise Refused({"why": "declined"})

    first.undo(lambda output: undone.append(output))
    second.undo(lambda output: undone.append(output))
    with hf.worker(saga):
        assert aborted(hf, saga).body == {"why": "declined"}
    assert undone == [None, first()]


def test_an_output_that_does_not_fit_is_refused_without_an_undo(hf, saga):
    undone = []
    saga.external(lambda: "text", name="first", compensation="easy")

    @saga.external
    def second(first: int): ...

    second.undo(lambda: undone.append(1))
    with hf.worker(saga):
        assert (aborted(hf, saga).body["code"], undone) == ("bad_input", [])


def test_a_type_that_a_deployment_has_broken_cancels_no_run_that_pauses(hf):
    rejected = {"first"}

    @dataclass
    class Order:
        name: str

        def __post_init__(self):
            if self.name in rejected:
                raise ValueError("a new rule")

    saga = Saga("broken-types", version=1, input=Order)

    @saga.external(**ONCE, compensation="easy")
    def first(input: Order) -> str:
        rejected.add("input")
        return input.name

    @saga.external(**ONCE, only_if="first == 'output'", compensation="easy")
    def takes_output(first: int): ...

    @saga.external(**ONCE, after=["first"], only_if="first == 'input'", compensation="easy")
    def takes_input(input: Order): ...

    @saga.external(
        **ONCE,
        after=["first"],
        only_if="first == 'abort'",
        on_exhausted="abort",
        compensation="easy",
    )
    def aborts(first: int): ...

    def run(name):
        return hf.run_saga("broken-types", {"name": name})

    with hf.worker(saga):
        for name, step in [
            ("first", "first"),
            ("input", "takes_input"),
            ("output", "takes_output"),
        ]:
            with pytest.raises(Paused) as paused:
                run(name)
            assert paused.value.step == step
            hf.get_run(paused.value.gid).cancel("the test ends")
        with pytest.raises(Aborted) as refused:
            run("abort")
        assert refused.value.body["code"] == "bad_input"


@pytest.mark.parametrize("kind", [ValueError, SystemExit])
def test_an_exception_reaches_the_caller_and_the_log(hf, saga, caplog, kind):
    @saga.external(**ONCE)
    def charge():
        try:
            {}["card"]
        except KeyError as error:
            raise kind("no card \ud800") from error

    with hf.worker(saga):
        error = aborted(hf, saga)
    for part in (f"{kind.__name__}: no card", "Caused by KeyError: 'card'", '{}["card"]'):
        assert part in str(error)
    [record] = [one for one in caplog.records if one.levelname == "ERROR"]
    assert (record.gid, record.step, record.attempt) == (error.gid, "charge", 1)
    caplog.clear()


def test_a_long_exception_keeps_its_first_and_last_frames_and_its_cause():
    def dive(depth):
        return dive(depth - 1) if depth else int("ü" * 5000)

    try:
        try:
            dive(200)
        except ValueError:
            raise OSError("🂡" * 5000)  # noqa: B904
    except OSError as error:
        exception = results.failed(error)["exception"]
    assert len("".join(exception.values()).encode()) <= 3000
    for part in ("raise OSError", "Caused by ValueError", "dive(200)", "in dive"):
        assert part in exception["stack"]


def test_the_mark_of_a_long_output_reaches_no_function(hf, saga):
    seen = []

    @saga.external
    def long() -> str:
        return "x" * 300_000

    long.undo(lambda output: seen.append(output))
    saga.external(lambda long: seen.append("called"), name="reader")
    with hf.worker(saga):
        with pytest.raises(Aborted, match="missing_output") as caught:
            hf.run_saga(saga)
        eventually(lambda: hf.get(caught.value.gid)["branches"][0]["state"] == "stuck")
    assert seen == []


def test_a_result_that_the_node_does_not_read_holds_up_no_other(hf, saga, monkeypatch, caplog):
    monkeypatch.setattr(results, "_OUTPUT_BYTES_MAX", 1 << 30)
    step = saga.external(lambda input: "x" * input["length"], name="text")
    with hf.worker(saga):
        long, short = (hf.start_saga(saga, {"length": length}) for length in (3 << 20, 1))
        assert short.output(step) == "x"
        with pytest.raises(ValueError, match="too long to be kept"):
            long.output(step)
    assert "has a result that is refused" in caplog.text


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("reason", ["timeout", "aborted", "stopping"])
def test_a_function_is_cancelled_with_the_reason(hf, saga, reason, is_async):
    began, reasons = threading.Event(), []

    def blocks():
        try:
            began.set()
            current_cancellation().sleep(PATIENCE)
        except Cancelled as cancelled:
            reasons.append(cancelled.reason)
            raise

    async def awaits():
        try:
            began.set()
            await asyncio.sleep(PATIENCE)
        except asyncio.CancelledError:
            reasons.append(current_cancellation().reason)
            raise

    timeout = 0.1 if reason == "timeout" else None
    saga.external(awaits if is_async else blocks, name="slow", timeout=timeout, **ONCE)
    with hf.worker(saga, grace=0) as worker:
        run = hf.get_run(start_run(hf, saga))
        assert began.wait(PATIENCE)
        if reason == "aborted":
            run.cancel("not wanted")
            run.cancel()
        if reason == "stopping":
            worker.request_stop()
        with pytest.raises(Aborted, match="not wanted" if reason == "aborted" else "slow"):
            run.wait(PATIENCE)
        assert eventually(lambda: reasons) == [reason]


def test_a_function_that_returns_after_its_timeout_is_done(hf, saga):
    late = saga.external(lambda: current_cancellation().wait(PATIENCE), name="late", timeout=0.1)
    with hf.worker(saga):
        assert hf.run_saga(saga).output(late) is True


def test_a_stop_lets_functions_finish_and_takes_no_more(hf, saga):
    began, may_end = queue.Queue(), threading.Event()
    saga.external(lambda gid: began.put(gid) or may_end.wait(PATIENCE), name="slow")
    with hf.worker(saga) as worker:
        first = hf.start_saga(saga)
        assert began.get(timeout=PATIENCE) == first.gid
        worker.request_stop()
        second = hf.start_saga(saga)
        may_end.set()
    assert (first.wait(PATIENCE).outputs, began.empty()) == ({"slow": True}, True)
    with hf.worker(saga):
        second.wait(PATIENCE)


@pytest.mark.parametrize("is_refused", [False, True])
def test_the_end_of_a_block_waits_for_undos_and_deliveries(hf, saga, is_refused):
    seen, items = [], {"for_each": "[1, 2, 3, 4, 5]"}
    saga.external(lambda: None, name="charge", **items).undo(lambda item: seen.append(item))
    saga.wait("check", require="false" if is_refused else "true")
    saga.after_commit(lambda item: seen.append(item), name="tell", **items)
    with contextlib.suppress(Aborted), hf.worker(saga):
        hf.run_saga(saga)
    assert sorted(seen) == [1, 2, 3, 4, 5]


def test_a_function_that_returns_while_its_task_is_cancelled_is_done(hf, saga):
    @saga.external
    async def charge():
        return next(attempts) or not asyncio.current_task().cancel()

    attempts = itertools.count()
    with hf.worker(saga):
        assert hf.run_saga(saga).output("charge") is False


def test_outputs_of_a_list_that_were_not_kept_are_not_none(hf, saga):
    saga.external(
        lambda: "x" * 60_000, name="long", for_each=str([0] * 20), at_once=20, compensation="easy"
    )
    with hf.worker(saga), pytest.raises(ValueError, match="too long to be kept"):
        hf.run_saga(saga).output("long")


def test_a_worker_full_of_settled_results_makes_no_long_poll(hf, saga, monkeypatch):
    saga.external(lambda: None, name="work")
    send, waits, is_full = Polls._send, [], threading.Event()

    def with_late_report(polls, fields):
        if fields.get("running") == [] and fields["take"] == 0:
            waits.append(fields["wait_ms"])
            is_full.set()
        if fields.get("running"):
            # Otherwise the report that is held back would make this test slow.
            fields["wait_ms"] = 20
        if is_full.is_set() or "results" not in fields:
            return send(polls, fields)
        if len(fields["results"]) < 2:
            return None
        response = send(polls, fields)
        assert is_full.wait(PATIENCE)
        return response

    monkeypatch.setattr(Polls, "_send", with_late_report)
    with hf.worker(saga, concurrency=1):
        for run in [hf.start_saga(saga) for _ in range(3)]:
            assert ended(hf, run.gid) == "committed"
    # The node has no news that could end this poll, so the third run has waited for it.
    assert waits[0] <= 100


def test_no_more_functions_run_than_the_concurrency(hf, saga):
    pairs, threads = threading.Barrier(2), set()

    @saga.external(for_each="[1, 2, 3, 4, 5, 6]", at_once=6, compensation="easy")
    def meet():
        threads.add(threading.get_ident())
        pairs.wait(PATIENCE)

    with hf.worker(saga, concurrency=2):
        hf.run_saga(saga)
    assert len(threads) == 2


@pytest.mark.anyio
async def test_an_asyncio_worker_uses_its_loop_and_a_new_context_for_each_call(node, saga):
    variable, loop = contextvars.ContextVar("variable", default=0), asyncio.get_running_loop()

    @saga.external(compensation="easy")
    async def awaits() -> bool:
        variable.set(1)
        return asyncio.get_running_loop() is loop

    blocks = saga.external(lambda: variable.get(), name="blocks")
    async with AsyncHandfast(node.url, timeout=PATIENCE) as hf:
        working = asyncio.create_task(hf.worker(saga).run())
        await asyncio.to_thread(eventually, lambda: saga.name in stored_sagas(node))
        run = await hf.start_saga(saga)
        assert (await run.output(awaits), await run.output(blocks)) == (True, 0)
        working.cancel()
        with pytest.raises(asyncio.CancelledError):
            await working


def stored_sagas(node):
    with Handfast(node.url) as hf:
        return [one["name"] for one in finish(hf._link.json("GET", "/v1/sagas"))]


@pytest.mark.parametrize("name", ["postgres-session", "postgres-async_session", "mysql-driver"])
def test_a_transaction_step_commits_once_or_rolls_back(hf, saga, name):
    kind, library = name.split("-")
    began, outputs = threading.Event(), []

    async def debit(db, gid) -> int:
        await add(db, -100)
        if gid.endswith("cancelled"):
            began.set()
            await asyncio.sleep(PATIENCE) if bed.is_async else current_cancellation().wait(PATIENCE)
        if gid.endswith("refused"):
            raise Refused
        return 100

    async def give_back(db, output):
        outputs.append(output)
        await add(db, output)

    with opened(kind, None) as database:
        bed = Bed(database, library)
        database.run("DROP TABLE handfast_barrier")
        step = saga.transaction(
            debit if bed.is_async else lambda db, gid: finish(debit(db, gid)), name="debit"
        )
        step.undo(give_back if bed.is_async else lambda db, output: finish(give_back(db, output)))
        saga.wait("check", require="!has(input.fails)")
        with hf.worker(saga, database=bed.source):
            assert hf.run_saga(saga).output(step) == 100
            aborted(hf, saga, f"{name}-refused")
            run = hf.start_saga(saga, gid=f"{name}-cancelled")
            assert began.wait(PATIENCE)
            run.cancel()
            assert (ended(hf, run.gid), outputs) == ("aborted", [])
            assert (ended(hf, start_run(hf, saga, {"fails": 1})), outputs) == ("aborted", [100])
        assert credit(database) == 900


def test_each_version_goes_to_its_worker(hf, saga, caplog):
    second, other = Saga(saga.name, version=2), Saga(f"{saga.name}-other", version=1)
    saga.wait("paid", signal="paid")
    saga.external(lambda: 1, name="version")
    second.external(lambda: 2, name="version")
    other.external(lambda: 3, name="version")
    with hf.worker(saga):
        old = hf.start_saga(saga)
        with hf.worker(other), hf.worker(second):
            assert caplog.text.count(f"lacks `{saga}`") == 1
            old.signal("paid")
            assert (old.output("version"), hf.run_saga(second).output("version")) == (1, 2)


def test_mistakes_name_their_cure(hf, saga):
    on_route = Saga("route", version=1, resource="shop")
    elsewhere = Saga("elsewhere", version=1, workers="nobody")
    for one in (on_route, elsewhere):
        one.external(lambda: None, name="a", timeout="1m")
    saga.transaction(lambda: None, name="a")

    async def connect(): ...

    for mistake, cure in [
        (lambda: hf.worker(), "one or more sagas"),
        (lambda: hf.worker(saga), "pass `database=`"),
        (lambda: hf.worker(saga, database=connect), "write `async def`"),
        (lambda: hf.worker(on_route), "mount it"),
        (lambda: hf.worker(saga, elsewhere), "a worker for each resource"),
        (lambda: hf.worker(elsewhere, concurrency=0), "from 1 to 4096"),
        (lambda: hf.worker(elsewhere, grace="soon"), "`grace` is no duration"),
        (lambda: saga.external(lambda: None, name="b", timeout="2d"), "1 ms to 1 day"),
        (lambda: on_route.external(lambda: None, name="b", timeout="61s"), "run it in a worker"),
        (lambda: Saga("a", version=1, resource="shop", workers="team"), "remove one"),
    ]:
        with pytest.raises((TypeError, ValueError), match=cure):
            mistake()
    with pytest.raises(NotFound, match="nobody"):
        hf.worker(elsewhere).run()
