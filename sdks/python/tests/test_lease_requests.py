"""How blocks wait for a lease. A stand-in for the node holds its response back, or loses it."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from handfast import AsyncHandfast, Handfast, Unreachable
from handfast._link.session_leases import Lease

pytestmark = pytest.mark.anyio

LEASES = "/v1/session-leases"
LEASE = {
    "gid_prefix": "leased-",
    "secret": "secret",
    "first_number": 1,
    "last_number": 99,
    "usable_ms": 600_000,
    "deadline_ms": 60_000,
    "sessions": {},
}


class LeasingNode:
    def __init__(self, recorder):
        self.asked = threading.Event()
        self.may_respond = threading.Event()
        self.response = 201, LEASE
        recorder.answer = self.answer

    def answer(self, request):
        if request.path != LEASES:
            return 409, {"code": "take_lease", "title": "", "detail": ""}
        self.asked.set()
        self.may_respond.wait(60)
        return self.response


async def start_three_blocks(hf, node):
    """The first asks for the lease, and the others wait for it."""
    tasks = [asyncio.create_task(hf.transaction().__aenter__())]
    assert await asyncio.to_thread(node.asked.wait, 60)
    tasks += [asyncio.create_task(hf.transaction().__aenter__()) for _ in range(2)]
    await asyncio.sleep(0)
    return tasks


def test_concurrent_first_blocks_share_one_lease(recorder):
    node = LeasingNode(recorder)
    with Handfast(recorder.url) as hf, ThreadPoolExecutor(4) as threads:
        gids = threads.map(lambda _: hf.transaction().__enter__().gid, range(4))
        assert node.asked.wait(60)
        node.may_respond.set()
        assert sorted(gids) == ["leased-1", "leased-2", "leased-3", "leased-4"]
    assert recorder.paths().count(LEASES) == 1


@pytest.mark.parametrize(("cancelled", "requests"), [(0, 2), (1, 1)], ids=["asker", "waiter"])
async def test_a_cancelled_block_leaves_the_others_their_lease(recorder, cancelled, requests):
    node = LeasingNode(recorder)
    async with AsyncHandfast(recorder.url) as hf:
        tasks = await start_three_blocks(hf, node)
        tasks[cancelled].cancel()
        with pytest.raises(asyncio.CancelledError):
            await tasks.pop(cancelled)
        node.may_respond.set()
        assert {tx.gid for tx in await asyncio.gather(*tasks)} == {"leased-1", "leased-2"}
    assert recorder.paths() == ["/v1/transactions", *[LEASES] * requests]


async def test_no_block_runs_or_opens_if_its_lease_gets_no_response(recorder):
    node = LeasingNode(recorder)
    node.response = None
    node.may_respond.set()
    async with AsyncHandfast(recorder.url, timeout=0) as hf:
        hf._leases.here().uses_leases = True
        blocks = [hf.transaction().__aenter__() for _ in range(3)]
        errors = await asyncio.gather(*blocks, return_exceptions=True)
    assert [type(error) for error in errors] == [Unreachable] * 3
    assert await asyncio.to_thread(node.asked.wait, 60)
    assert recorder.paths() == [LEASES]


def freeze_clocks(monkeypatch):
    """As freezegun does, whose monotonic clock shows the frozen time of day."""
    now = time.time()
    monkeypatch.setattr(time, "time", lambda: now)
    monkeypatch.setattr(time, "monotonic", lambda: now)


def test_a_lease_runs_out_although_a_test_has_frozen_the_clocks(monkeypatch):
    give_up_at = time.perf_counter() + 10
    with monkeypatch.context() as frozen:
        freeze_clocks(frozen)
        lease = Lease({**LEASE, "usable_ms": 1, "last_number": 10**12})
        while lease.next():
            assert time.perf_counter() < give_up_at


def test_a_lease_from_under_frozen_clocks_gives_true_deadlines_afterwards(monkeypatch):
    with monkeypatch.context() as frozen:
        freeze_clocks(frozen)
        lease = Lease(LEASE)
    assert 0 <= lease.next().deadline - LEASE["deadline_ms"] < LEASE["usable_ms"]
