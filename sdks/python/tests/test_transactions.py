import asyncio
from decimal import Decimal

import pytest
from opentelemetry import trace
from recorder import ended

from handfast import (
    Aborted,
    AlreadyCommitted,
    AsyncHandfast,
    BadRequest,
    Branches,
    Handfast,
    NotFound,
    Template,
    Unknown,
)


@pytest.fixture
def handfast_resources(recorder):
    return {"shop": f"service+{recorder.url}"}


def test_a_block_takes_every_kind_of_branch(hf, recorder):
    with hf.transaction("g") as tx:
        assert tx.step("book", "shop", "POST /book", body={"id": 7}) == {"id": 7}
        tx.reserve("seat", "shop", "POST /try", confirm="POST /yes", cancel="POST /no", body=[1])
        tx.step("late", "shop", "POST /late", after=["seat"])
        tx.events("log", [{"stream": "s", "type": "T"}])
        tx.deliver("shop", "POST /tell")
        assert recorder.paths() == ["/book"]
    assert (tx.outcome, ended(hf, "g")) == ("committed", "committed")
    assert tx.result.outputs["seat"] == [1]
    assert sorted(recorder.paths()) == ["/book", "/late", "/tell", "/try", "/yes"]
    with pytest.raises(AlreadyCommitted), hf.transaction("g"):
        pytest.fail("it ran twice")
    with pytest.raises(RuntimeError, match="not open"):
        tx.deliver("shop", "POST /more")


def test_an_error_in_the_block_undoes_and_stays_the_error(hf, recorder):
    with pytest.raises(KeyError), hf.transaction("g") as tx:
        tx.step("book", "shop", "POST /book", undo="POST /undo")
        raise KeyError("secret")
    assert (tx.outcome, ended(hf, "g")) == ("aborted", "aborted")
    assert recorder.paths() == ["/book", "/undo"]
    with pytest.raises(Aborted, match="KeyError") as caught, hf.transaction("g"):
        pytest.fail("it ran twice")
    assert "secret" not in str(caught.value)


def test_a_swallowed_refusal_still_aborts(hf, recorder):
    recorder.answer = lambda _: (422, {"why": "full"})
    with pytest.raises(Aborted) as caught, hf.transaction() as tx, pytest.raises(Aborted):
        tx.step("book", "shop", "POST /book")
    error = caught.value
    assert (error.code, error.branch, error.body) == ("service_refused", "book", {"why": "full"})


def test_a_branch_that_may_be_missing_forbids_the_commit(recorder):
    def answer(request):
        outcome = "aborted" if request.path.endswith(":abort") else "unknown"
        return None if "branches" in request.path else (200, {"gid": "g", "outcome": outcome})

    recorder.answer = answer
    hf = Handfast(recorder.url, timeout=0)
    with pytest.raises(Aborted), hf.transaction("g") as tx, pytest.raises(Unknown):
        tx.deliver("shop", "POST /tell")
    assert recorder.paths()[-1] == "/v1/transactions/g:abort"


@pytest.mark.parametrize(
    ("add", "error"),
    [
        (lambda tx: tx.deliver("nowhere", "Placed"), BadRequest),
        (lambda tx: tx.deliver("shop", "PUT/a"), BadRequest),
        (lambda tx: tx.step("a", "nowhere", "POST /a"), BadRequest),
        (lambda tx: tx.deliver("shop", "Placed", {"at": object()}), TypeError),
        (lambda tx: tx.deliver("shop", "Placed", {"n": float("nan")}), ValueError),
        (lambda tx: tx.sql("a", "db", "SELECT $1", "text"), TypeError),
        (lambda tx: tx.join("db", object()), TypeError),
    ],
)
def test_a_failed_addition_aborts_although_it_is_caught(hf, recorder, add, error):
    with pytest.raises(Aborted) as caught, hf.transaction("g") as tx:
        tx.step("book", "shop", "POST /book", undo="POST /undo")
        with pytest.raises(error):
            add(tx)
        with pytest.raises(RuntimeError, match="earlier addition"):
            tx.step("pay", "shop", "POST /pay")
    assert isinstance(caught.value.__cause__, error)
    assert (ended(hf, "g"), recorder.paths()) == ("aborted", ["/book", "/undo"])


@pytest.mark.anyio
async def test_a_delivery_that_is_not_awaited_aborts(handfast_node):
    async with AsyncHandfast(handfast_node.url) as hf:
        with pytest.raises(RuntimeError, match="not awaited"):
            async with hf.transaction() as tx:
                tx.deliver("shop", "Placed").close()
    assert tx.outcome == "aborted"


def test_a_block_without_branches_commits(hf):
    with hf.transaction() as tx:
        pass
    assert tx.outcome == "committed"


@pytest.mark.anyio
async def test_a_cancelled_block_aborts(handfast_node, hf, recorder):
    booked = asyncio.Event()

    async def work():
        async with AsyncHandfast(handfast_node.url) as client, client.transaction("g") as tx:
            await tx.step("book", "shop", "POST /book", undo="POST /undo")
            booked.set()
            await asyncio.Future()

    task = asyncio.create_task(work())
    await asyncio.wait_for(booked.wait(), 30)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert hf.get("g")["outcome"] == "aborted"


def test_a_saga_runs_and_can_be_waited_for(hf):
    steps = Branches().step("book", "shop", "POST /book", body=Template("{{input.n}}"))
    hf.apply_saga({"name": "trip", "version": 1, "branches": list(steps)})
    assert hf.run_saga("trip", {"n": 2**64 - 1}, "g").outputs == {"book": 2**64 - 1}
    assert hf.wait("g").outputs == {"book": 2**64 - 1}
    with pytest.raises(NotFound):
        hf.wait("other")


def test_a_deleted_saga_does_not_run(hf):
    steps = Branches().step("book", "shop", "POST /book")
    hf.apply_saga({"name": "old", "version": 1, "branches": list(steps)})
    hf.delete_saga("old")
    with pytest.raises(NotFound):
        hf.run_saga("old")


def test_the_current_span_reaches_the_service(hf, recorder):
    span = trace.NonRecordingSpan(trace.SpanContext(0xABC, 1, is_remote=False))
    with trace.use_span(span):
        hf.submit(Branches().step("a", "shop", "POST /a"))
    assert int(recorder.requests[0].headers["traceparent"].split("-")[1], 16) == 0xABC


@pytest.mark.parametrize(
    "number", [2**70, Decimal("99999999999999.99"), Decimal("0.12345678901234567890123")]
)
def test_a_number_is_kept_or_refused_but_never_rounded(hf, recorder, number):
    constant = Branches().step("a", "shop", "POST /a", body={"n": number})
    from_input = Branches().step("a", "shop", "POST /a", body={"n": Template("{{input.n}}")})
    with pytest.raises(ValueError, match=r"a\.do\.body\.n"):
        hf.apply_saga({"name": "pay", "version": 1, "branches": [*constant]})
    hf.apply_saga({"name": "pay", "version": 1, "branches": [*from_input]})
    hf.submit(constant)
    hf.submit(from_input, input={"n": number})
    hf.run_saga("pay", {"n": number})
    with hf.transaction(input={"n": number}) as tx:
        tx.step("a", "shop", "POST /a", body={"n": number})
        tx.step("b", "shop", "POST /a", body={"n": Template("{{input.n}}")})
    assert [one.body for one in recorder.requests] == [{"n": number}] * 5
    hf.submit(Branches().events("e", [{"stream": "s", "type": "T", "data": number}]), ack="applied")
    assert [event.data for event in hf.events.read_stream("s")] == [number]


def test_a_plain_message_needs_no_type(hf):
    with pytest.raises(Exception, match="`message` has `format`"), hf.transaction() as tx:
        tx.deliver("events", {"to": "s", "format": "plain"}, {"n": 1})


def test_a_delivery_is_a_message_or_a_call(hf, recorder):
    with hf.transaction("g") as tx:
        for what in ["Placed", "Placed", {"type": "a/b", "subject": "s"}, "PUT /a"]:
            tx.deliver("shop", what, {"n": 1}, order_key="k")
    ended(hf, "g")
    *messages, call = recorder.requests
    assert [(one.body["type"], one.body["data"]) for one in messages] == [
        (kind, {"n": 1}) for kind in ["Placed", "Placed", "a/b"]
    ]
    assert (call.method, call.path, call.body) == ("PUT", "/a", {"n": 1})


def test_an_output_keeps_its_digits(hf, recorder):
    output = [10**30 + 1, Decimal("0.123456789012345678901234567891")]
    recorder.answer = lambda _: (200, output)
    with hf.transaction() as tx:
        assert tx.step("a", "shop", "POST /a") == output
    assert tx.result.outputs == {"a": output}


class TestSql:
    @pytest.fixture
    def handfast_resources(self, database):
        return {"db": database.url}

    def test_parameters_keep_their_digits(self, hf, database):
        database.run("CREATE TABLE t (a decimal(60, 25), b decimal(60, 0))")
        values = (Decimal("1234567890123.1234567890123456789012345"), 10**30 + 1)
        marks = "$1, $2" if database.kind == "postgres" else "?, ?"
        insert = Branches().sql("a", "db", f"INSERT INTO t VALUES ({marks})", values, rows=1)
        hf.submit(insert, ack="applied")
        assert database.run("SELECT * FROM t") == [values]
        read = hf.submit(Branches().sql("a", "db", "SELECT a FROM t", returns=True))
        assert Decimal(read.results["a"][0]["rows"][0][0]) == values[0]
