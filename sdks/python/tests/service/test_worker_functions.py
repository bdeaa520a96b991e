"""Functions as applications write them: with threads, decorators and libraries' objects."""

import asyncio
import concurrent.futures
import dataclasses
import functools
import itertools
import threading
from types import SimpleNamespace

import anyio.to_thread
import fastapi
import httpx
import pytest
from beds import Sqlite, install
from recorder import ended, eventually, start_run
from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import create_async_engine

from handfast import Aborted, Handfast, Refused, Saga, Unknown
from handfast._serving import abandoned_threads
from handfast.fastapi import Steps
from handfast.testing import Node

ONCE = {"retry": {"attempts": 1}}
PATIENCE = 60


@pytest.fixture(scope="module")
def hf():
    with Node() as node, Handfast(node.url, timeout=PATIENCE) as hf:
        yield hf


def refuse():
    raise Refused("no")


@pytest.fixture
def provider(monkeypatch):
    """Its charge ends only when the worker waits for it, or after the refund."""
    books, has_begun, may_end = [], threading.Event(), threading.Event()

    def charge():
        has_begun.set()
        may_end.wait(PATIENCE)
        books.append("charge")

    def refund():
        books.append("refund")
        may_end.set()

    def wait(threads, within, *, is_cancelled, original=abandoned_threads.Threads.wait):
        may_end.set()
        original(threads, within, is_cancelled=is_cancelled)

    monkeypatch.setattr(abandoned_threads.Threads, "wait", wait)
    return SimpleNamespace(books=books, has_begun=has_begun, charge=charge, refund=refund)


@pytest.mark.parametrize("way", ["to_thread", "own_pool", "shield", "anyio"])
def test_an_undo_waits_for_the_thread_of_a_cancelled_function(hf, way, provider):
    saga = Saga(way, version=1)

    @saga.external
    async def charge():
        if way == "to_thread":
            return await asyncio.to_thread(provider.charge)
        if way == "shield":
            return await asyncio.shield(asyncio.to_thread(provider.charge))
        if way == "anyio":
            # By default, anyio itself waits for the thread.
            return await anyio.to_thread.run_sync(provider.charge, abandon_on_cancel=True)
        # The second job still waits for the pool's only thread, so it never runs.
        jobs = [asyncio.get_running_loop().run_in_executor(pool, provider.charge) for _ in range(2)]
        await asyncio.gather(*jobs)

    charge.undo(provider.refund)
    with concurrent.futures.ThreadPoolExecutor(1) as pool, hf.worker(saga):
        run = hf.start_saga(saga)
        assert provider.has_begun.wait(PATIENCE)
        run.cancel()
        assert ended(hf, run.gid) == "aborted"
    assert provider.books == ["charge", "refund"]


@pytest.mark.parametrize("error", [Refused, KeyError])
def test_an_undo_waits_for_the_thread_of_a_function_that_has_raised(hf, error, provider):
    saga = Saga(error.__name__, version=1, on_exhausted="abort")

    def check():
        provider.has_begun.wait(PATIENCE)
        raise error("no")

    @saga.external(**ONCE)
    async def charge():
        await asyncio.gather(asyncio.to_thread(provider.charge), asyncio.to_thread(check))

    charge.undo(provider.refund)
    with hf.worker(saga):
        assert ended(hf, start_run(hf, saga)) == "aborted"
    assert provider.books == ["charge", "refund"]


def test_the_wait_for_a_thread_that_is_meant_to_go_on_has_a_limit():
    threads = abandoned_threads.Threads()
    threads._add(lambda: None)
    threads.wait(0, is_cancelled=True)
    assert not threads.have_ended()


def test_an_undo_or_a_delivery_may_return_any_object_but_a_failure(hf):
    saga, told = Saga("objects", version=1), []
    future, failed = concurrent.futures.Future(), httpx.Response(502)
    returned = [(one for one in "never run"), failed, {future: "line"}, {"line": failed}]
    report = dataclasses.make_dataclass("Report", ["results"])([1, OSError()])
    returned += [refuse, future.cancel, itertools.starmap(refuse, [()]), report]
    returned.append(httpx.Response(404))
    fast = {"first_ms": 1, "cap_ms": 1}
    saga.external(lambda: 1, name="charge", undo_retry=fast).undo(lambda: returned.pop(0))
    saga.external(refuse, name="ship")
    saga.after_abort(lambda: told.append(1) or object(), name="tell")
    with hf.worker(saga):
        assert ended(hf, start_run(hf, saga)) == "aborted"
    assert (returned, told) == ([], [1])


def test_an_object_with_an_async_call_runs_in_a_loop(hf):
    class Charge:
        async def __call__(self):
            return await asyncio.to_thread(str, "receipt")

    saga = Saga("callable", version=1)
    charge = saga.external(Charge(), name="charge", **ONCE)
    with hf.worker(saga):
        assert hf.run_saga(saga).output(charge) == "receipt"


def test_a_blocking_decorator_of_an_async_function_is_named(hf):
    saga = Saga("decorated", version=1, on_exhausted="abort")

    async def charge():
        await asyncio.sleep(1)

    saga.external(functools.wraps(charge)(lambda: charge()), **ONCE)
    with hf.worker(saga), pytest.raises(Aborted, match="decorators, with `async def`"):
        hf.run_saga(saga)


def test_a_refusal_in_a_task_group_is_a_refusal(hf):
    saga = Saga("group", version=1)

    async def check():
        refuse()

    @saga.external(**ONCE)
    async def charge():
        async with asyncio.TaskGroup() as group:
            group.create_task(check())

    with hf.worker(saga), pytest.raises(Aborted) as caught:
        hf.run_saga(saga)
    assert caught.value.code == "service_refused"


def test_a_caller_that_gives_up_sees_the_last_exception(hf):
    saga = Saga("impatient", version=1)
    saga.external(lambda: {}["customer"], name="charge")
    with hf.worker(saga):
        run = hf.start_saga(saga)
        eventually(lambda: hf.get(run.gid)["branches"][0].get("last_answer"))
        with pytest.raises(Unknown, match="`charge`: KeyError: 'customer'\nTraceback"):
            run.wait(0)


def test_a_debugger_is_told_to_pause_functions_but_not_renewals(hf):
    saga = Saga("debugged", version=1)

    def is_left_running(thread):
        return getattr(thread, "pydev_do_not_trace", False)

    @saga.external
    def look() -> list[bool]:
        others = any(map(is_left_running, threading.enumerate()))
        return [is_left_running(threading.current_thread()), others]

    with hf.worker(saga):
        assert hf.run_saga(saga).output(look) == [False, True]


def test_an_undo_on_the_route_waits_for_the_thread_of_a_refused_step(provider, tmp_path):
    saga, database = Saga("routed", version=1, resource="shop"), Sqlite(tmp_path / "db")
    install(database)

    def check():
        provider.has_begun.wait(PATIENCE)
        refuse()

    @saga.external
    async def charge():
        await asyncio.gather(asyncio.to_thread(provider.charge), asyncio.to_thread(check))

    @charge.undo
    async def refund():
        provider.refund()

    async def call():
        app, engine = fastapi.FastAPI(), create_async_engine(database.sqlalchemy_async())
        Steps(engine, secret=False).mount(app, saga)
        headers = {"Handfast-Transaction": "g", "Handfast-Branch": "b", "Handfast-Call": "do"}
        headers |= {"Handfast-Attempt": "1", "Idempotency-Key": "k"}
        url = f"http://127.0.0.1{saga.prefix}/routed/1/charge"
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
            response = await client.post(url, headers=headers, json={"input": {}})
        await engine.dispose()
        return response.status_code

    assert asyncio.run(call()) == 409
    assert provider.books == ["charge", "refund"]


def test_nothing_can_be_declared_once_a_worker_has_the_saga(hf):
    saga = Saga("late", version=1)
    charge = saga.external(lambda: 1, name="charge")
    hf.worker(saga)
    definition = saga.definition()
    for declare in (
        lambda: charge.undo(refuse),
        lambda: saga.external(refuse),
        lambda: saga.wait("payment", signal="paid"),
    ):
        with pytest.raises(RuntimeError, match="after `late@1` was given to a worker"):
            declare()
    assert saga.definition() == definition


def test_a_refusal_with_an_exception_has_its_message(hf):
    saga = Saga("declined", version=1)

    @saga.external(**ONCE)
    def charge():
        raise Refused(ValueError("no credit"))

    with hf.worker(saga), pytest.raises(Aborted) as aborted:
        hf.run_saga(saga)
    assert (aborted.value.code, aborted.value.body) == ("service_refused", "no credit")


def test_nothing_can_be_declared_once_the_route_has_registered_the_saga(tmp_path, recorder):
    saga = Saga("late", version=1, resource="shop")
    charge = saga.external(lambda: 1, name="charge")
    steps = Steps(create_engine(f"sqlite:///{tmp_path}/db"), secret=False)
    steps.mount(fastapi.FastAPI(), saga)
    resources = {"shop": f"service+{recorder.url}"}
    with Node(resources) as node, Handfast(node.url, timeout=PATIENCE) as hf:
        steps.register(hf)
    with pytest.raises(RuntimeError, match="after `late@1` was registered"):
        charge.undo(refuse)


@pytest.mark.parametrize(("having", "lacking"), [(1, 2), (1, 3), (2, 1), (3, 1)])
def test_a_shared_step_cannot_have_its_undo_in_only_one_version(hf, having, lacking):
    sagas = {version: Saga("shared", version=version) for version in (1, 2, 3)}
    steps = [lambda: 1]
    for saga in sagas.values():
        steps.append(saga.external(steps[-1], name="charge"))
    steps[having].undo(refuse)
    with pytest.raises(ValueError, match=f"in `shared@{having}`, but none in `shared@{lacking}`"):
        hf.worker(sagas[lacking])


without_undo = Saga("amended", version=1)


@without_undo.external
def send_invoice(): ...


def test_a_new_version_can_add_an_undo_or_leave_it_out(hf):
    second, third = Saga("amended", version=2), Saga("amended", version=3)
    amended = second.external(send_invoice)
    amended.undo(refuse)
    third.external(amended.__wrapped__)
    sagas = (without_undo, second, third)
    hf.worker(*sagas)
    assert ["undo" in saga.definition()["branches"][0] for saga in sagas] == [False, True, False]
