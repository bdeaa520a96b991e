import asyncio
import threading

import httpx
import pytest

from handfast import AsyncHandfast, LockHeld, LockLost


def take_away(node, name):
    url = f"{node.url}/v1/locks/{name}:release"
    httpx.post(url, json={"reason": "a test"}, trust_env=False, verify=False).raise_for_status()


def test_a_lock_outlasts_its_ttl_and_is_free_after_its_block(hf):
    with hf.lock("orders/42", ttl=2) as first:
        with pytest.raises(LockHeld), hf.lock("orders/42", wait=2.5):
            pytest.fail("two holders")
        first.check()
    assert not first.is_held()
    assert not first.lost.is_set()
    with hf.lock("orders/42", wait=0) as second:
        assert second.fence == ("orders/42", second.token)
        assert second.token > first.token


def test_readers_share_a_lock(hf):
    with hf.lock("a", mode="shared") as one, hf.lock("a", mode="shared", wait=0) as two:
        assert one.is_held() and two.is_held()


def test_a_silent_node_loses_the_lock(hf, handfast_node):
    told = threading.Event()
    with pytest.raises(LockLost, match="in time"), hf.lock("a", ttl=1, on_lost=told.set) as held:
        handfast_node.pause()
        assert told.wait(60)
        assert held.lost.is_set() and not held.is_held()


def test_the_release_finds_a_loss_that_no_renewal_has_seen(hf, handfast_node):
    with pytest.raises(LockLost), hf.lock("a", ttl=600):
        take_away(handfast_node, "a")


@pytest.mark.anyio
async def test_a_loss_cancels_an_asyncio_block(handfast_node):
    async with AsyncHandfast(handfast_node.url) as hf:
        with pytest.raises(LockLost, match="operator"):
            async with hf.lock("a", ttl=3):
                take_away(handfast_node, "a")
                await asyncio.wait_for(asyncio.Future(), 60)
        async with hf.lock("a") as again:
            assert again.is_held()
