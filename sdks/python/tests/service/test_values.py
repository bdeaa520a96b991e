"""Typed values arrive at a saga's functions as they were given, or are refused with their name."""

import enum
import random
import uuid
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, TypedDict

import flask
import pydantic
import pytest
from beds import Sqlite, install
from pydantic import BaseModel, Field

from handfast import Aborted, BadRequest, Saga, json
from handfast._sagas import losses, outputs, values
from handfast._types import load, schema_of
from handfast.flask import Steps


class Size(enum.Enum):
    SMALL = 1
    LARGE = 2


@dataclass
class Approved:
    id: str


@dataclass
class Declined:
    id: str
    reason: str = ""


@dataclass
class Reviewed(Approved):
    by: str = ""


class Card(BaseModel):
    number: str
    holder: str = Field("", serialization_alias="name")
    image: bytes
    opens: time
    lasts: timedelta
    limit: float | str


@dataclass
class Order:
    payment: Approved | Declined | None
    cards: list[Card]
    price: Decimal
    count: int | float
    at: date | datetime
    pair: tuple[int, bool]
    sizes: dict[Size, frozenset[str]]
    id: uuid.UUID = field(default_factory=uuid.uuid4, init=False)


class Guest(BaseModel):
    token: uuid.UUID = Field(default_factory=uuid.uuid4)
    pin: str = "0000"


@dataclass
class Booking:
    guests: list[Guest]
    id: uuid.UUID = field(default_factory=uuid.uuid4)
    day: date = field(default_factory=date.today)
    notes: list[str] = field(default_factory=list)


class Hidden(BaseModel):
    pin: str = Field("", exclude=True)
    rate: float | None = None
    name: str = ""

    @pydantic.field_serializer("name")
    def initial(self, name):
        return name[:1]


def random_order(dice):
    def text():
        return "".join(dice.choices('a1 "\\{}*é😀', k=dice.randrange(4)))

    def card():
        return Card(
            number=text(),
            holder=text(),
            image=dice.randbytes(dice.randrange(3)),
            opens=time(dice.randrange(24), tzinfo=dice.choice([None, zone])),
            lasts=timedelta(milliseconds=dice.randrange(-(10**11), 10**11)),
            limit=dice.choice([dice.random(), text()]),
        )

    zone = timezone(timedelta(minutes=15 * dice.randrange(-40, 40)))
    at = datetime.fromtimestamp(dice.uniform(0, 2**32), zone)
    return Order(
        dice.choice([Approved(text()), Declined(text(), text()), None]),
        [card() for _ in range(dice.randrange(3))],
        Decimal(dice.randrange(10**25)).scaleb(-dice.randrange(6)),
        dice.choice([dice.randrange(-(2**63), 2**64), float(dice.randrange(9)), dice.random()]),
        dice.choice([at, at.date()]),
        (dice.randrange(2), dice.random() < 0.5),
        {size: frozenset(text()) for size in dice.sample([*Size], dice.randrange(3))},
    )


@pytest.fixture
def serve(tmp_path, handfast_sagas):
    def serve(*sagas):
        database = Sqlite(tmp_path / "db")
        install(database)
        steps = Steps(database.connect, secret=False)
        steps.mount(flask.Flask(__name__), *sagas)
        return handfast_sagas(steps)

    return serve


def echo(kind, seen):
    """Its input goes to a step, a later step and an undo, also as an output."""
    saga = Saga(kind.__name__, version=1, resource="shop", input=kind)

    @saga.transaction
    def first(input) -> kind:
        seen.append(input)
        return input

    first.undo(lambda input, output: seen.extend([input, output]))
    saga.transaction(
        lambda input, first: seen.extend([input, first]), name="second", compensation="easy"
    )
    saga.wait("never", require="second != null")
    return saga


def play(test, saga, input, gid):
    with pytest.raises(Aborted) as aborted:
        test.hf.run_saga(saga, input, gid)
    test.settle(gid)
    return aborted.value


def test_random_values_arrive_unchanged(serve):
    dice, seen = random.Random(72), []
    test = serve(saga := echo(Order, seen))
    for round in range(12):
        order = random_order(dice)
        assert play(test, saga, order, f"order-{round}").code == "require_failed"
        assert seen == [order] * 5
        for one in seen:
            assert (str(one.price), str(one.at)) == (str(order.price), str(order.at))
            assert type(one.count) is type(order.count)
        seen.clear()
    schema = schema_of(Order)
    for order in (random_order(dice) for _ in range(100)):
        assert load(Order, values.write_input(Order, order, schema).sent, "input") == order


def test_a_run_has_one_value_for_each_default(serve, caplog):
    seen = []
    test = serve(saga := echo(Booking, seen))
    for gid in ("a", "a", "b"):
        play(test, saga, {"guests": [{}]}, gid)
    assert seen == [seen[0]] * 5 + [seen[5]] * 5
    assert seen[0].id != seen[5].id and seen[0].guests != seen[5].guests
    assert seen[0].guests[0].pin == "0000"
    play(test, saga, {"guests": [], "notes": ["window"]}, "c")
    with pytest.raises(BadRequest, match="other_content"):
        test.hf.run_saga(saga, {"guests": []}, "c")

    seen.clear()
    whole = {"guests": [], "id": str(uuid.uuid4()), "day": "2030-01-02"}
    for name in ("id", "guests.0.token"):
        input = whole | {"guests": [{}]} if "." in name else {**whole}
        input.pop(name, None)
        assert f"`input.{name}` is made by" in play(test, "Booking", input, name).body["detail"]
    assert seen == []
    assert play(test, "Booking", whole, "whole").code == "require_failed"
    assert "`input.day`" not in caplog.text
    del whole["day"]
    assert play(test, "Booking", whole, "day").code == "require_failed"
    assert "`input.day` is near the present" in caplog.text


@pytest.mark.parametrize(
    ("hint", "value", "name"),
    [
        (Approved, Reviewed("a", "ann"), "it"),
        (Decimal | str, Decimal(1), "it"),
        (list[int] | tuple[int, ...], (1,), "it"),
        (Hidden, Hidden(pin="1"), "it.pin"),
        (Hidden, Hidden(name="Ann"), "it.name"),
        (Hidden, Hidden(rate=float("nan")), "it.rate"),
        (list[float], [float("inf")], "it.0"),
        (dict[str, Any], {"a": {1: 2}}, "it.a"),
    ],
)
def test_a_value_that_would_change_is_refused_as_input_and_named_as_output(hint, value, name):
    kind = make_dataclass("Input", [("it", hint)])
    with pytest.raises(losses.Loss, match=f"`input.{name}`"):
        values.write_input(kind, kind(value), schema_of(kind))
    if hint != Decimal | str:
        written = outputs.write(Any, kind(value), [values.Reader(kind, False)], "output")
        assert f"`output.{name}`" in written.loss


def test_an_integer_that_the_node_has_rounded_is_refused():
    kind = make_dataclass("Input", [("it", int)])
    with pytest.raises(losses.Loss, match=r"`input\.it` has more digits"):
        values.check_input(
            kind, json.loads('{"it": 1.2345678901234568e29}'), schema_of(kind), print
        )


def test_a_type_that_cannot_travel_is_refused_when_it_is_declared():
    twin = make_dataclass("Twin", [("id", str)])
    for hint in (list[Approved | twin], dict[tuple[int, int], str], bytes, time, timedelta):
        with pytest.raises(TypeError):
            Saga("a", version=1, resource="shop", input=make_dataclass("Input", [("it", hint)]))


def test_a_version_that_is_stored_with_the_schema_of_pydantic_stays_valid(serve, tmp_path):
    stored, saga = (Saga("card", version=1, resource="shop", input=Card) for _ in range(2))
    for one in (stored, saga):
        one.transaction(lambda: None, name="a")
    stored._fields["input"] = schema_of(Card)
    assert stored.definition() != saga.definition()
    test = serve(stored)
    steps = Steps(Sqlite(tmp_path / "db").connect, secret=False)
    steps.mount(flask.Flask(__name__), saga)
    assert steps.register(test.hf) == []


def test_without_an_edition_conditions_see_that_a_step_without_output_has_run(serve, monkeypatch):
    seen = []

    def declared() -> None:
        return print()

    def bare(gid):
        def line():
            return gid[0]

        return print(line())

    def no_row() -> dict | None:
        return None

    def first_row(gid):
        rows = gid.split()[1:]
        return rows[0] if rows else None

    def note(declared, bare, earlier, sized, unasked):
        seen.extend([declared, bare, earlier, sized, unasked])

    saga = Saga("optional", version=1, resource="shop")
    saga.transaction(declared, on_refusal="continue").undo(lambda output: seen.append(output))
    saga.transaction(bare, only_if="true", compensation="easy")
    saga.transaction(bare, only_if="false", name="skipped", compensation="easy")
    saga.transaction(no_row, only_if="true", compensation="easy")
    saga.transaction(first_row, only_if="true", compensation="easy")
    saga.transaction(bare, name="always", compensation="easy")
    saga.transaction(declared, name="earlier", compensation="easy")
    saga.transaction(declared, name="sized", compensation="easy")
    saga.transaction(bare, on_refusal="continue", name="unasked", compensation="easy")
    nulls = "skipped == null && no_row == null && always == null && !refused(unasked)"
    saga.wait("check", require=f"declared != null && null != outputs['bare'] && {nulls}")
    saga.wait("missing", require="first_row == null")
    saga.wait("empty", require="sized == {}")
    saga.transaction(note, compensation="easy")
    saga.wait("end", require="input.commits")
    saga.after_abort(lambda: seen.append("sorry"), name="sorry", only_if="earlier != null")
    # The definition as an SDK of 0.6.0 stores it.
    del saga._fields["edition"]
    monkeypatch.setattr(saga, "definition", saga._unchecked_definition)
    test = serve(saga)
    assert play(test, saga, {"commits": False}, "a").code == "require_failed"
    assert seen == [None, None, None, {}, None, None, "sorry"]
    assert test.hf.run_saga(saga, {"commits": True}).outputs["bare"] is None


class Stamped(BaseModel):
    at: datetime = Field(default_factory=datetime.now)
    text: str = Field(default_factory=lambda: datetime.now().isoformat())


@dataclass
class Stay:
    start: date
    stamp: Stamped
    end: date | None = None
    booked: datetime = field(default_factory=datetime.now)

    def __post_init__(self):
        self.end = self.end or self.start + timedelta(7)


def test_a_default_can_be_a_time_without_a_zone_or_follow_from_the_input(serve):
    seen, today = [], date.today().isoformat()
    test = serve(saga := echo(Stay, seen))
    for _ in range(2):
        assert play(test, saga, {"start": today, "stamp": {}}, "a").code == "require_failed"
    assert seen == [seen[0]] * 5
    times = seen[0].booked, seen[0].stamp.at, datetime.fromisoformat(seen[0].stamp.text)
    assert [one.tzinfo for one in times] == [None] * 3
    at = "2020-01-02T00:00:00Z"
    whole = {"start": today, "stamp": {"at": at, "text": ""}, "booked": at}
    assert play(test, "Stay", whole, "b").code == "require_failed"


@pytest.mark.parametrize("text", ["handfast-bytes:aGk=", "handfast-bytes: é"])
def test_a_text_is_not_taken_for_bytes(text):
    assert load(Hidden, {"name": text}, "input").name == text


def test_a_refusal_does_not_show_a_secret():
    with pytest.raises(ValueError, match="image: Field required") as refused:
        load(Card, {"number": "4242"}, "input")
    assert "4242" not in str(refused.value)


class Prices(TypedDict, extra_items=Decimal):
    currency: str


class DatedPrices(Prices):
    day: date


class Fees(TypedDict, extra_items="Approved"):
    pass


def test_the_extra_items_of_a_typed_dict_arrive_with_their_type():
    prices = {"currency": "EUR", "day": date(2030, 1, 2), "tea": Decimal("0.12345678901234567890")}
    saga = Saga("order", version=1, input=DatedPrices)
    sent = saga._write_input(prices).sent
    assert sent["tea"] == "0.12345678901234567890"
    assert load(DatedPrices, sent, "input") == prices
    # Versions that are stored must stay valid.
    assert saga.definition()["input"].keys() == {"type", "properties", "required"}
    with pytest.raises(ValueError, match=r"`input\.tea` does not fit"):
        load(Prices, {"currency": "EUR", "tea": []}, "input")
    with pytest.raises(losses.Loss, match=r"`input\.bank`"):
        values.write_input(Fees, {"bank": Reviewed("a", "ann")}, schema_of(Fees))
