"""FastAPI sees a wrapped function as it sees a plain one, whichever types are not imported."""

import types
from annotationlib import Format, get_annotations
from typing import TYPE_CHECKING, Annotated

import fastapi
import pydantic
import pytest

from handfast import Handfast
from handfast.fastapi import Steps, joins

if TYPE_CHECKING:
    from decimal import Decimal

    from sqlalchemy.orm import Session

    from handfast import Call, Transaction


class Charge(pydantic.BaseModel):
    amount: int


def fee_of(currency: str) -> Decimal: ...


def plain(card: int, body: Charge, fee: Annotated[Decimal, fastapi.Depends(fee_of)]) -> Charge: ...


def step(
    call: Call,
    db: Session,
    card: int,
    body: Charge,
    fee: Annotated[Decimal, fastapi.Depends(fee_of)],
) -> Decimal: ...


def joined(
    tx: Transaction, card: int, body: Charge, fee: Annotated[Decimal, fastapi.Depends(fee_of)]
) -> Charge: ...


def operation(endpoint):
    app = fastapi.FastAPI()
    app.post("/{card}", name="charge")(endpoint)
    return app.openapi()["paths"]["/{card}"]["post"]


def with_text_annotations(function):
    """A copy, as `from __future__ import annotations` would make it."""
    copy = types.FunctionType(function.__code__, function.__globals__)
    copy.__annotations__ = get_annotations(function, format=Format.STRING)
    return copy


@pytest.mark.parametrize("work", [step, with_text_annotations(step)])
def test_a_step_takes_the_same_parameters(work):
    made = operation(Steps(lambda: None, secret=False).handler(work))
    for part in "parameters", "requestBody":
        assert made[part] == operation(plain)[part]


@pytest.mark.parametrize("endpoint", [joined, with_text_annotations(joined)])
def test_a_joined_endpoint_has_the_same_parameters_and_response(endpoint):
    with Handfast("http://127.0.0.1:1") as hf:
        assert operation(joins(hf)(endpoint)) == operation(plain)
