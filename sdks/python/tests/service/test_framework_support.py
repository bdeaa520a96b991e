"""The values of web frameworks, and the responses to errors that pass."""

from datetime import timedelta
from decimal import Decimal
from pathlib import PurePosixPath

import django
import fastapi
import flask
import pydantic
import pytest
from django.conf import settings
from django.http import HttpRequest
from django.utils.functional import lazystr
from fastapi.testclient import TestClient
from recorder import ended

import handfast.django
import handfast.fastapi
import handfast.flask
from handfast import AsyncHandfast, Busy, Unknown
from handfast.idempotency import AsgiMiddleware, Rule, WsgiMiddleware


@pytest.fixture
def handfast_resources(recorder):
    return {"shop": f"service+{recorder.url}"}


class Order(pydantic.BaseModel):
    note: str = pydantic.Field(alias="Note")
    price: Decimal = Decimal("9.90")


def test_a_delivery_takes_the_values_of_frameworks_as_text(hf, recorder):
    text = "{{input.x}}"
    with hf.transaction("a") as tx:
        values = [Order(Note=text), lazystr(text), {"b", "a"}, PurePosixPath(text), timedelta(1)]
        tx.deliver("shop", "POST /a", values)
    ended(hf, "a")
    order = {"Note": text, "price": "9.90"}
    assert recorder.requests[0].body == [order, text, ["a", "b"], text, "P1DT00H00M00S"]


@pytest.mark.parametrize("framework", ["flask", "fastapi"])
def test_a_key_runs_again_once_the_lock_is_free(hf, handfast_node, framework):
    def pay():
        with hf.lock("account", wait=0):
            return {}

    rules = [Rule(caller=["authorization"], retry=[409])]
    if framework == "flask":
        app = flask.Flask(__name__)
        handfast.flask.handle_errors(app)
        app.wsgi_app = WsgiMiddleware(app.wsgi_app, hf, "shop", rules)
        client = app.test_client()
    else:
        app = fastapi.FastAPI()
        handfast.fastapi.handle_errors(app)
        client = TestClient(AsgiMiddleware(app, AsyncHandfast(handfast_node.url), "shop", rules))
    app.post("/pay")(pay)
    headers = {"idempotency-key": "a", "authorization": "ann"}
    with hf.lock("account"):
        response = client.post("/pay", headers=headers)
    assert (response.status_code, response.headers["retry-after"]) == (409, "1")
    assert client.post("/pay", headers=headers).status_code == 200


def test_the_middleware_of_django_leaves_an_unknown_outcome_alone():
    if not settings.configured:
        settings.configure()
        django.setup()
    respond = handfast.django.ErrorMiddleware(lambda request: None).process_exception
    assert respond(HttpRequest(), Busy({"code": "busy", "detail": ""}, 503)).status_code == 429
    assert respond(HttpRequest(), Unknown("no answer")) is None
