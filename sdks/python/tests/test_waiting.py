from datetime import datetime, timedelta
from decimal import Decimal

import pytest
from recorder import ended, eventually

from handfast import Aborted, Branches, Call, Fence, Handfast, Template, TooLate, Unknown, sql

YEAR = timedelta(days=365)


@pytest.fixture
def handfast_resources(recorder):
    return {"shop": f"service+{recorder.url}"}


def waits(hf, gid):
    return [one["for"] for one in eventually(lambda: hf.get(gid).get("waiting"))]


def test_a_wait_that_times_out_undoes_a_year_later(hf, handfast_node, recorder):
    book = Branches().step("book", "shop", "POST /book", undo="POST /undo")
    branches = list(book.wait("paid", signal="payment", within=YEAR))
    hf.apply_saga({"name": "order", "version": 1, "branches": branches})
    gid = hf.start_saga("order").gid
    assert waits(hf, gid) == ["signal"]
    with pytest.raises(Unknown, match="waits at `paid`"):
        hf.run_saga("order", gid=gid)
    handfast_node.advance(YEAR)
    with pytest.raises(Aborted, match="wait_timeout"):
        hf.wait(gid)
    with pytest.raises(TooLate):
        hf.signal(gid, "payment")
    assert (ended(hf, gid), recorder.paths()) == ("aborted", ["/book", "/undo"])


def test_a_started_run_survives_a_crash(hf, handfast_node):
    gid = hf.start(Branches().wait("paid", signal="payment")).gid
    handfast_node.kill()
    handfast_node.start()
    price = Decimal("1234567890.12345678901234567891")
    hf.signal(gid, "payment", price)
    assert hf.wait(gid).outputs == {"paid": price}


def test_a_reply_passes_the_point_of_no_return(hf, handfast_node, recorder):
    recorder.answer = lambda request: (202 if request.path == "/ship" else 200, {})
    ship = Branches().step("ship", "shop", "POST /ship", reply_within=3600, no_return=True)
    gid = hf.start(ship.deliver("shop", "POST /survey", name="survey", delay=60)).gid
    assert waits(hf, gid) == ["reply"]
    assert hf.get(gid)["past_no_return"]
    assert hf.reply(gid, "ship", {"parcel": 7})["status"] == "taken"
    assert hf.wait(gid).outputs["ship"] == {"parcel": 7}
    assert waits(hf, gid) == ["time"]
    handfast_node.advance(60)
    assert (ended(hf, gid), recorder.paths()) == ("committed", ["/ship", "/survey"])
    with pytest.raises(TooLate):
        hf.cancel(gid, "survey")


def test_a_block_waits_skips_and_requires(hf, recorder):
    with pytest.raises(Aborted, match="too dear"), hf.transaction(input={"price": 5}) as tx:
        assert tx.wait("pause", delay=0.01) is None
        assert tx.step("review", "shop", "POST /review", only_if="input.price > 9") is None
        tx.wait("check", require={"that": "input.price < 5", "reason": "too dear"})
    assert recorder.paths() == []


def test_builders_check_their_values():
    with pytest.raises(ValueError, match="time zone"):
        Branches().wait("w", until=datetime(2100, 1, 1))
    with pytest.raises(TypeError, match="params"):
        sql("SELECT $1", "text")


def test_a_call_can_be_stored():
    call = Call("g", "b", "undo", 2, "key", Fence("lock", 7), '{"a": "ü"}'.encode())
    assert Call.loads(call.dumps()) == call


def test_a_list_a_fallback_several_signals_and_a_message_after_the_abort(handfast_node, recorder):
    recorder.answer = lambda request: (422 if request.path == "/card" else 200, request.body or {})
    put = Template("PUT /stock/{{index}}/{{item.sku}}")
    # These braces would no longer match if the expressions were escaped like text.
    lines, accept = "input.lines.filter(it, it.sku != '{{')", "data == '{{'"
    branches = (
        Branches()
        .step("stock", "shop", put, for_each=lines, at_once=1)
        .step("card", "shop", "POST /card", on_refusal="continue")
        .wait("review", signals=("approved", "rejected"), accept=accept)
        .wait("check", require="review.signal == 'approved'")
        .deliver("shop", Template("POST /sorry/{{reason.code}}"), when="aborted")
    )
    with Handfast(handfast_node.url, literal_strings=True) as hf:
        gid = hf.start(branches, input={"lines": [{"sku": "a"}, {"sku": "{{"}, {"sku": "b"}]}).gid
        assert waits(hf, gid) == ["signal"]
        stock, card, review, *_ = hf.get(gid)["branches"]
        assert (stock["items"]["done"], card["refusal"]["code"]) == (2, "service_refused")
        assert review["signals"] == ["approved", "rejected"]
        assert hf.signal(gid, "approved", "other")["status"] == "ignored"
        assert hf.signal(gid, "rejected", "{{")["status"] == "taken"
        assert ended(hf, gid) == "aborted"
    assert recorder.paths() == ["/stock/0/a", "/stock/1/b", "/card", "/sorry/require_failed"]


def test_a_block_gets_the_outputs_of_a_list_and_none_after_a_refusal(hf, recorder):
    recorder.answer = lambda request: (422 if request.path == "/card" else 200, request.body or {})
    with hf.transaction(input={"lines": [7, 8]}) as tx:
        body = {"n": Template("{{item}}")}
        stock = tx.step("stock", "shop", "POST /stock", body=body, for_each="input.lines")
        assert stock == [{"n": 7}, {"n": 8}]
        assert tx.step("card", "shop", "POST /card", on_refusal="continue") is None
