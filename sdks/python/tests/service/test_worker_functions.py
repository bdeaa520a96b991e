"""Functions as applications write them: with threads, decorators and libraries' objects."""

import asyncio
import concurrent.futures
import functools
import sys
import threading

import httpx
import pytest
from recorder import ended, eventually

from handfast import Aborted, Handfast, Refused, Saga, Unknown
from handfast._workers import abandoned_threads
from handfast.testing import Node

ONCE = {"retry": {"attempts": 1}}
PATIENCE = 60


@pytest.fixture(scope="module")
def hf():
    with Node() as node, Handfast(node.url, timeout=PATIENCE) as hf:
        yield hf


def refuse():
    raise Refused("no")


@pytest.mark.parametrize("way", ["to_thread", "own_pool"])
def test_an_undo_waits_for_the_thread_of_a_cancelled_function(hf, way, monkeypatch):
    saga, books = Saga(way, version=1), []
    has_begun, may_end = threading.Event(), threading.Event()

    def slow_charge():
        has_begun.set()
        may_end.wait(PATIENCE)
        books.append("charge")

    @saga.external
    async def charge():
        if way == "to_thread":
            return await asyncio.to_thread(slow_charge)
        # The second job still waits for the pool's only thread, so it never runs.
        jobs = [asyncio.get_running_loop().run_in_executor(pool, slow_charge) for _ in range(2)]
        await asyncio.gather(*jobs)

    @charge.undo
    def refund():
        books.append("refund")
        may_end.set()

    async def wait(threads, original=abandoned_threads.Threads.wait):
        may_end.set()
        await original(threads)

    monkeypatch.setattr(abandoned_threads.Threads, "wait", wait)
    with concurrent.futures.ThreadPoolExecutor(1) as pool, hf.worker(saga):
        run = hf.start_saga(saga)
        assert has_begun.wait(PATIENCE)
        run.cancel()
        assert ended(hf, run.gid) == "aborted"
    assert books == ["charge", "refund"]


def test_an_undo_or_a_delivery_may_return_any_object_but_a_failure(hf):
    saga, told = Saga("objects", version=1), []
    returned = [(one for one in "never run"), httpx.Response(502), httpx.Response(404)]
    fast = {"first_ms": 1, "cap_ms": 1}
    saga.external(lambda: 1, name="charge", undo_retry=fast).undo(lambda: returned.pop(0))
    saga.external(refuse, name="ship")
    saga.after_abort(lambda: told.append(1) or object(), name="tell")
    with hf.worker(saga):
        assert ended(hf, hf.start_saga(saga).gid) == "aborted"
    assert (returned, told) == ([], [1])


def test_a_blocking_decorator_of_an_async_function_is_named(hf):
    saga = Saga("decorated", version=1)

    async def charge():
        await asyncio.sleep(1)

    saga.external(functools.wraps(charge)(lambda: charge()), **ONCE)
    with hf.worker(saga), pytest.raises(Aborted, match="decorators, with `async def`"):
        hf.run_saga(saga)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup is new in Python 3.11")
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
