"""The undo of a wait."""

from dataclasses import dataclass
from decimal import Decimal

import pytest
from recorder import ended

from handfast import Branches, Handfast, RetryLater, Saga, Template
from handfast.testing import Node

PAID = {"signal": "payment", "within": "1h", "id": "data.charge"}


@dataclass
class Payment:
    charge: str
    amount: Decimal


def test_an_undo_gets_typed_data_and_the_test_tools_reach_it(handfast_sagas):
    order, seen = Saga("order", version=1, deadline="1d"), []
    paid = order.wait("paid", **PAID, only_if="true")

    @paid.undo(timeout="1m")
    def refund(paid: Payment) -> None:
        seen.append(paid)

    @order.external(compensation="none")
    def note(paid):
        seen.append(paid)

    order.wait("never", require="paid == null")
    test = handfast_sagas(order)
    test.fail(refund, RetryLater(3600), times=1)
    run = test.hf.start_saga(order, {}, gid := "a" * 64)
    test.settle(gid)
    run.signal("payment", data := {"charge": "c", "amount": "9.90"})
    assert test.settle(gid)["state"] == "aborted"
    assert seen == [data, Payment("c", Decimal("9.90"))]
    assert test.calls == ["note", "refund", "refund"]
    assert order.definition()["branches"][0]["undo_retry"] == {"call_ms": 60_000}


def test_a_mistake_is_found_at_the_declaration():
    order = Saga("order", version=1)
    order.external(lambda: 1, name="quote")
    with pytest.raises(ValueError, match="give it an `id`"):
        order.wait("bare", signal="other").undo(lambda: None)
    with pytest.raises(ValueError, match="name its receiver in `resource`"):
        order.wait("called", **PAID, undo="POST /refunds")
    paid = order.wait("paid", **PAID)
    with pytest.raises(TypeError, match=r"takes `quote`, but .* only `input` and the signal's"):
        paid.undo(lambda quote: None)
    paid.undo(lambda paid: None)
    with pytest.raises(ValueError, match="has an undo already"):
        paid.undo(lambda paid: None)


def test_a_wait_of_a_plain_transaction_has_a_call_as_its_undo(recorder):
    undo = Template("POST /refunds/{{paid.charge}}")
    branches = Branches().wait("paid", **PAID, resource="bank", undo=undo)
    with Node({"bank": f"service+{recorder.url}"}) as node, Handfast(node.url) as hf:
        hf.start(branches, "a", deadline="1d")
        hf.signal("a", "payment", {"charge": "first"})
        receipt = hf.signal("a", "payment", {"charge": "second"})
        assert (receipt["status"], ended(hf, receipt["unused_as"])) == ("ignored", "committed")
    assert recorder.paths() == ["/refunds/second"]
