"""The guide and the README quote these tests."""

from dataclasses import dataclass

import pytest
import sqlalchemy
from recorder import ended
from sqlalchemy import text
from sqlalchemy.orm import sessionmaker

from handfast import BadRequest, Saga, Template, outbox_table


class FakeProvider:
    def __init__(self):
        self.charges = set()  # by idempotency key
        self.insured = set()
        self.lost_responses = 0

    def charge(self, key):
        self.charges.add(key)
        if self.lost_responses > 0:
            self.lost_responses -= 1
            raise TimeoutError("the response is lost")


def declare_booking(version, provider):
    booking = Saga("booking", version=version, deadline="1d")

    @booking.external
    def charge(key: str):
        provider.charge(key)

    @charge.undo
    def refund(key: str):
        provider.charges.discard(key)

    booking.wait("confirmed", signal="confirmed", within="30m")

    if version >= 2:

        @booking.after_commit
        def insure(gid: str):
            provider.insured.add(gid)

    return booking


def test_an_unconfirmed_booking_is_charged_once_and_refunded(handfast_sagas):
    provider = FakeProvider()
    provider.lost_responses = 2
    booking = declare_booking(1, provider)
    test = handfast_sagas(booking)

    test.hf.start_saga(booking, gid="booking-1")
    test.settle("booking-1")
    assert len(provider.charges) == 1

    test.advance("30m")
    assert test.settle("booking-1")["state"] == "aborted"
    assert not provider.charges


def test_each_run_keeps_its_version(hf):
    provider = FakeProvider()
    old, new = declare_booking(1, provider), declare_booking(2, provider)
    with hf.worker(old):
        hf.start_saga(old, gid="monday")

    with hf.worker(old, new):
        hf.start_saga(new, gid="tuesday")
        for gid in ("monday", "tuesday"):
            hf.signal(gid, "confirmed")
            hf.get_run(gid).wait()
    assert provider.insured == {"tuesday"}


def test_the_options_in_the_guide_s_tables(handfast_sagas):
    child = Saga("post-tickets", version=1)
    saga = Saga("evening", version=1)

    @child.external
    def post(): ...

    @saga.external(retry={"attempts": 8, "within": "1h", "first": "2s", "cap": "1m"})
    def seat(): ...

    @saga.external(after=[], timeout="1m")
    def parking(): ...

    @saga.external(after=["seat", "parking"])
    def charge(): ...

    for step in (seat, parking):
        step.undo(lambda: None)
    saga.start_saga(child, {}, Template("post-{{gid}}"))
    test = handfast_sagas(child, saga)
    test.hf.start_saga(saga, gid="a")
    assert [test.settle(gid)["state"] for gid in ("a", "post-a")] == ["committed"] * 2


@dataclass
class OrderV1:
    seat: str


@dataclass
class Order:
    seat: str
    voucher: str | None = None


def declare_order(version, input):
    order = Saga("order", version=version, input=input)
    order.external(lambda input: input.seat, name="reserve")
    return order


def test_an_old_version_keeps_its_own_input_type(hf):
    with hf.worker(declare_order(1, OrderV1)):
        pass
    with pytest.raises(BadRequest, match="`order@1` keep its own unchanged copy of the input type"):
        hf.worker(declare_order(1, Order), declare_order(2, Order)).start()

    old, new = declare_order(1, OrderV1), declare_order(2, Order)
    with hf.worker(old, new):
        assert hf.run_saga(old, OrderV1("A1")).output("reserve") == "A1"
        assert hf.run_saga(new, Order("A2", "spring")).output("reserve") == "A2"


def declare_trip(version, order):
    trip = Saga("trip", version=version)
    trip.external(lambda: None, name="plan")
    trip.start_saga(order, {"seat": "A1"}, Template("order-{{gid}}"))
    return trip


def test_an_old_parent_keeps_starting_the_old_child(hf):
    old_order, new_order = declare_order(1, OrderV1), declare_order(2, Order)
    with hf.worker(old_order, declare_trip(1, old_order)):
        pass
    with pytest.raises(BadRequest, match="`trip@1` keep starting the same version of `order`"):
        hf.worker(old_order, new_order, declare_trip(1, new_order)).start()

    old_trip, new_trip = declare_trip(1, old_order), declare_trip(2, new_order)
    with hf.worker(old_order, new_order, old_trip, new_trip):
        hf.run_saga(old_trip, gid="monday")
        hf.run_saga(new_trip, gid="tuesday")
        assert [ended(hf, gid) for gid in ("monday", "tuesday")] == ["committed"] * 2
    assert [hf.get(f"order-{gid}")["saga"] for gid in ("monday", "tuesday")] == [
        "order@1",
        "order@2",
    ]


def test_a_start_and_a_message_with_a_commit(hf, postgres):
    postgres.run("CREATE TABLE orders (id int PRIMARY KEY)")
    engine = sqlalchemy.create_engine(postgres.sqlalchemy(), poolclass=sqlalchemy.NullPool)
    sessions = sessionmaker(engine)
    with engine.begin() as connection:
        outbox_table.install(connection)
    purchase, order = declare_order(1, Order), Order("A1")

    with sessions.begin() as db:
        db.execute(text("INSERT INTO orders VALUES (7)"))
        hf.with_commit(db).start_saga(purchase, order, "order-7")

    with sessions.begin() as db:
        db.execute(text("INSERT INTO orders VALUES (4)"))
        hf.with_commit(db).deliver("mailer", "OrderPlaced", {"order": 4}, order_key="ann")

    with sessions.begin() as db:
        start, message = outbox_table.read(db)
    assert (start.gid, message.resource, message.order_key) == ("order-7", "mailer", "ann")
