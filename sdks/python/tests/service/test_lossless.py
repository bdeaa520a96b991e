"""Values that are written without a check come out as the check would have let them."""

import random
import uuid
from dataclasses import InitVar, dataclass, field
from decimal import Decimal
from typing import Any

import pytest

from handfast import _types
from handfast._sagas import losses, lossless, outputs, values


@dataclass(frozen=True, slots=True)
class Line:
    sku: str
    count: int | None


@dataclass
class Order:
    id: uuid.UUID
    is_gift: bool
    lines: list[Line]
    note: str | None = None


@dataclass
class Special:
    sku: str

    def __post_init__(self):
        self.sku = self.sku.upper()


@dataclass
class OwnConstructor:
    sku: str

    def __init__(self, sku):
        self.sku = sku.strip()


@dataclass
class Derived:
    sku: str = field(init=False, default="a")


@dataclass
class Seeded:
    seed: InitVar[int] = 1


@dataclass
class Numbered:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


@dataclass
class Priced:
    price: Decimal


def test_what_is_written_quickly_passes_the_whole_check():
    chance, quick = random.Random(1), 0
    odd = [None, True, 7, 2**63, 1.5, "", "{{x}}\ud800", (), [], uuid.UUID(int=1), Line("a", 1)]

    def mostly(value):
        return chance.choice(odd) if chance.random() < 0.1 else value

    for number in range(2000):
        lines = [mostly(Line(mostly("é"), mostly(-number))) for _ in range(number % 3)]
        order = Order(mostly(uuid.UUID(int=number)), mostly(False), mostly(lines), mostly("n"))
        if (written := lossless.write(Order, order)) is not None:
            quick += 1
            assert written == _types.write(order, _types.schema_of(Order))
            losses.check(Order, order, _types.load(Order, written, "input"), "input")
    assert 500 < quick < 1800


@pytest.mark.parametrize(
    "value", [Special("a"), OwnConstructor("a"), Derived(), Seeded(), Priced(Decimal(1))]
)
def test_a_class_that_may_change_a_value_is_checked(value):
    assert lossless.write(type(value), value) is None


@pytest.mark.parametrize("hint", [Any, int, bool, str, type(None), Line])
def test_an_output_is_written_as_the_whole_check_writes_it(hint):
    def result_of(write, value, readers):
        try:
            return write(hint, value, readers, "output")
        except _types.Misfit as misfit:
            return str(misfit)

    lines = [Line("é", None), Line("\ud800", 1), Line("a", True)]
    for value in [None, True, 7, 10**400, "é", "\ud800", *lines]:
        for readers in [[], *([values.Reader(one, False)] for one in (hint, Any, float))]:
            checked = result_of(outputs._write_checked, value, readers)
            assert result_of(outputs.write, value, readers) == checked


def test_a_plain_input_that_lacks_a_varying_default_is_refused():
    schema = _types.schema_of(Numbered)
    values.check_input(Numbered, {"id": str(uuid.UUID(int=1))}, schema, pytest.fail)
    with pytest.raises(losses.Loss, match="made by a function"):
        values.check_input(Numbered, {}, schema, pytest.fail)
