"""The rest of a wait is rounded up to whole milliseconds, so that no wait ends early."""

import itertools
from types import SimpleNamespace

import pytest

from handfast import AsyncHandfast, Handfast, LockHeld, ProblemError, lock
from handfast.idempotency import AsgiMiddleware, _keys


def refuse(recorder, code):
    problem = {"type": "about:blank", "status": 409, "code": code, "title": code, "detail": code}
    recorder.answer = lambda request: (409, problem)


def ticking_clock():
    """A clock on which 0.6 ms pass between two readings."""
    return itertools.count(0, 0.0006).__next__


def waits(recorder):
    return [request.body.get("wait_ms") for request in recorder.requests]


@pytest.mark.parametrize(("wait", "wait_ms"), [(0, 0), (0.001, 1), (0.1, 100)])
def test_the_wait_for_a_lock(recorder, monkeypatch, wait, wait_ms):
    refuse(recorder, "lock_held")
    monkeypatch.setattr(lock, "_now", ticking_clock())
    with Handfast(recorder.url) as hf, pytest.raises(LockHeld), hf.lock("a", wait=wait):
        pytest.fail("the lock is held")
    assert waits(recorder) == [wait_ms]


@pytest.mark.anyio
@pytest.mark.parametrize(("wait", "wait_ms"), [(0.001, 1), (0.1, 100)])
async def test_the_wait_for_a_running_key(recorder, monkeypatch, wait, wait_ms):
    refuse(recorder, "key_running")
    monkeypatch.setattr(_keys, "time", SimpleNamespace(monotonic=ticking_clock()))
    async with AsyncHandfast(recorder.url) as hf:
        with pytest.raises(ProblemError, match="key_running"):
            await AsgiMiddleware(None, hf, "shop", caller=["nobody"])._keys._ask("k", {}, wait)
    assert waits(recorder) == [None, wait_ms]
