"""The user's types as JSON."""

from __future__ import annotations

import enum
import uuid
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Literal, NotRequired

import pydantic
import pytest
from typing_extensions import TypedDict

from handfast import BadRequest, Saga, json
from handfast._types import Misfit, as_input, load, plain, schema_of


class Size(enum.Enum):
    SMALL = "s"


class Address(TypedDict):
    city: str
    floor: NotRequired[int]


class Part(pydantic.BaseModel):
    """This text is not in the schema."""

    title: str = pydantic.Field(alias="name", min_length=1)
    parts: list[Part] = []


@dataclass
class Everything:
    id: uuid.UUID
    price: Decimal
    size: Size
    address: Address
    part: Part
    at: datetime
    pair: tuple[int, date]
    counts: dict[int, float]
    tags: set[str]
    kind: Literal["a", "b"] = "a"
    either: Decimal | str | None = None
    others: list[Everything] = field(default_factory=list)


VALUE = Everything(
    uuid.uuid4(),
    Decimal("12345678901234567890.10"),
    Size.SMALL,
    {"city": "Oslo"},
    Part(name="a", parts=[Part(name="b")]),
    datetime(2027, 1, 31, tzinfo=UTC),
    (1, date(2027, 1, 31)),
    {1: 0.5},
    {"y", "x"},
    either="1",
)
AS_JSON = json.loads(json.dumps(as_input(plain(VALUE), schema_of(Everything))))
WRONG = [
    {"id": "7"},
    {"price": "NaN"},
    {"size": "xl"},
    {"address": {"floor": 1}},
    {"address": {"city": "Oslo", "floor": True}},
    {"part": {"name": ""}},
    {"at": "soon"},
    {"pair": [1]},
    {"pair": [Decimal("1.5"), "2027-01-31"]},
    {"tags": "xy"},
    {"kind": "c"},
    {"either": []},
]


def test_the_node_and_the_functions_accept_the_same_values(hf):
    saga = Saga("types", version=1, resource="shop", input=Everything)
    saga.wait("check", require="input.kind == 'a'")
    hf.apply_saga(saga.definition(), literal_strings=False)
    assert load(Everything, AS_JSON, "input") == VALUE
    hf.run_saga(saga, VALUE)
    hf.run_saga(saga, {name: one for name, one in AS_JSON.items() if name != "kind"})
    for wrong in WRONG:
        with pytest.raises(Misfit, match=f"input.{min(wrong)}"):
            load(Everything, AS_JSON | wrong, "input")
        with pytest.raises(BadRequest, match="bad_input"):
            hf.run_saga(saga, AS_JSON | wrong)
    # The node would round it.
    with pytest.raises(BadRequest, match="bad_input"):
        hf.run_saga(saga, AS_JSON | {"price": 9.9})


def test_a_schema_has_no_names_of_classes_and_no_descriptions():
    text = json.dumps(schema_of(Everything))
    assert "Part" not in text and "This text" not in text
