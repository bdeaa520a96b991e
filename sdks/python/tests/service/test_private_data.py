"""Secrets, and the texts of exceptions, stay in the process."""

import dataclasses
from typing import Any, TypedDict

import flask
import pytest
from beds import Sqlite, install
from pydantic import BaseModel, Field, Secret, SecretBytes, SecretStr, create_model

from handfast import BadRequest, Paused, RetryLater, Saga, json
from handfast._sagas import outputs
from handfast._workers import results
from handfast.flask import Steps

ADDRESS = "12 Rose Lane"


class Login(BaseModel):
    user: str
    password: SecretStr


@pytest.mark.parametrize("secret", [SecretStr, SecretBytes, Secret[int], list[SecretStr] | None])
def test_a_type_with_a_secret_is_refused(secret):
    card = create_model("Card", pin=secret)
    refusal = r"`Order\.card\.pin` is a Secret\w*, but the node stores .*: pass an id"
    for order in (
        create_model("Order", card=card),
        dataclasses.make_dataclass("Order", [("card", card)]),
        TypedDict("Order", {"card": card}),
    ):
        with pytest.raises(TypeError, match=refusal):
            Saga("order", version=1, input=order)

        def charge() -> order: ...

        with pytest.raises(TypeError, match=f"`return` in `charge`: {refusal}"):
            Saga("order", version=1).external(charge)


def test_a_secret_that_its_model_excludes_is_allowed():
    class Session(BaseModel):
        id: int
        token: SecretStr = Field(SecretStr(""), exclude=True)

    Saga("order", version=1, input=Session)
    written = outputs.write(Session, Session(id=1, token="hush"), [], "output")
    assert (written.body, written.is_complete) == (b'{"id":1}', True)


def test_a_secret_without_a_declared_type_is_not_sent():
    value = {"logins": [Login(user="ann", password="hush")]}
    with pytest.raises(BadRequest, match=r"`input\.logins\.0\.password` is a secret"):
        Saga("order", version=1)._write_input(value)
    written = outputs.write(Any, value, [], "output")
    assert json.loads(written.body) == {"logins": [{"user": "ann", "password": None}]}
    assert "`output.logins.0.password`" in written.loss and not written.is_complete


def breaks(error):
    raise KeyError(str(error))


@pytest.mark.parametrize("resource", [None, "shop"])
@pytest.mark.parametrize("describe", [lambda error: "replaced", breaks, lambda error: [str(error)]])
def test_a_hook_replaces_the_text_of_an_exception(handfast_sagas, tmp_path, resource, describe):
    saga = Saga("order", version=1, resource=resource)

    @saga.external(retry={"attempts": 1}, compensation="none")
    def ship():
        raise LookupError(ADDRESS) from ValueError(ADDRESS)

    if resource:
        install(database := Sqlite(tmp_path / "db"))
        steps = Steps(database.connect, secret=False, describe_error=describe)
        steps.mount(flask.Flask(__name__), saga)
        test = handfast_sagas(steps)
    else:
        test = handfast_sagas(saga, describe_error=describe)
    with pytest.raises(Paused):
        test.hf.run_saga(saga, {}, "a")
    shown = json.dumps(test.hf.get("a"))
    assert "LookupError" in shown and ADDRESS not in shown
    is_working = describe is not breaks and describe(KeyError()) == "replaced"
    assert ("replaced" in shown) == is_working


def test_the_hook_gets_retry_later_too():
    result = results.retry_later(RetryLater(1, ADDRESS), lambda error: "replaced")
    assert result["exception"] == {"type": "RetryLater", "message": "replaced"}
