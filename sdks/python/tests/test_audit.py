import asyncio

from handfast import AsyncHandfast, Branches


def test_commands_are_listed_with_their_reasons(hf, handfast_node):
    branches = list(Branches().wait("paid", signal="payment"))
    hf.apply_saga({"name": "order", "version": 1, "branches": branches}, reason="100 % für Zoë")
    expect = {"A": {"one_of": ["B"], "within_ms": 1000}}
    hf.flows.apply({"flow": "f", "start": "A", "expect": expect, "completed": ["B"]}, reason="new")
    hf.flows.delete("f", reason="old")
    entries = list(hf.audit(limit=2))
    assert [entry["reason"] for entry in entries] == ["old", "new", "100 % für Zoë"]

    async def of_saga():
        async with AsyncHandfast(handfast_node.url) as other:
            return [entry async for entry in other.audit(target="order", result="done")]

    assert asyncio.run(of_saga()) == entries[2:]
