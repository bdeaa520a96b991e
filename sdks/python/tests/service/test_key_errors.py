"""`LockHeld` and `Busy` under an idempotency key, in each framework."""

import uuid

import django
import fastapi
import flask
import httpx
import pytest
from django.conf import settings
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.test import override_settings
from django.urls import path
from fastapi.testclient import TestClient

import handfast.fastapi
import handfast.flask
from handfast import AsyncHandfast, Busy, Handfast, LockHeld
from handfast.idempotency import AsgiMiddleware, Rule, WsgiMiddleware
from handfast.testing import Node

pytestmark = pytest.mark.parametrize(
    "framework", ["flask", "django_wsgi", "fastapi", "inside_fastapi", "django_asgi"]
)
BUSY = Busy({"code": "busy", "detail": ""}, 503)
LOCK_HELD = LockHeld({"code": "lock_held", "detail": ""}, 409)
ERRORS, CHARGES = [], []


@pytest.fixture(scope="module")
def node():
    with Node() as node:
        yield node


def pay():
    CHARGES.append(900)
    if ERRORS:
        raise ERRORS.pop()
    return {}


urlpatterns = [path("pay", lambda request: django.http.JsonResponse(pay()))]


def client_of(framework, url, has_handlers, **options):
    options |= {"service": uuid.uuid4().hex, "caller": ["nobody"]}
    if framework in ("flask", "django_wsgi"):
        app = flask.Flask(__name__)
        app.post("/pay")(pay)
        if has_handlers:
            handfast.flask.handle_errors(app)
        app = WsgiMiddleware(
            app if framework == "flask" else WSGIHandler(), Handfast(url), **options
        )
        return httpx.Client(transport=httpx.WSGITransport(app), base_url="http://127.0.0.1")
    app, hf = fastapi.FastAPI(), AsyncHandfast(url)
    app.post("/pay")(pay)
    if has_handlers:
        handfast.fastapi.handle_errors(app)
    if framework == "inside_fastapi":
        app.add_middleware(AsgiMiddleware, hf=hf, **options)
    else:
        app = AsgiMiddleware(app if framework == "fastapi" else ASGIHandler(), hf, **options)
    return TestClient(app, "http://127.0.0.1", raise_server_exceptions=False)


@pytest.fixture
def send_twice(node, framework):
    """The first attempt meets the error. `has_handlers` adds the SDK's own for that framework."""
    if not settings.configured:
        settings.configure()
        django.setup()

    def send(error, has_handlers=False, key="a", **options):
        ERRORS[:], CHARGES[:] = [error], []
        middleware = ["handfast.django.ErrorMiddleware"] * has_handlers
        with override_settings(
            ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], MIDDLEWARE=middleware
        ):
            client = client_of(framework, node.url, has_handlers, **options)
            headers = {"idempotency-key": key} if key else {}
            return [client.post("/pay", headers=headers) for _ in range(2)]

    return send


def statuses(responses):
    return [one.status_code for one in responses]


@pytest.mark.parametrize("has_handlers", [False, True])
def test_a_request_that_may_have_had_its_effect_does_not_run_again(send_twice, has_handlers):
    for error, rule in [(LOCK_HELD, Rule()), (BUSY, Rule()), (BUSY, Rule(retry=[409]))]:
        responses = send_twice(error, has_handlers, rules=[rule])
        assert (statuses(responses), CHARGES) == ([500, 500], [900])
        for response in responses:
            assert response.json()["code"] == "key_unknown"
            assert "retry-after" not in response.headers
        assert type(error).__name__ in responses[0].text and "if_unknown" in responses[0].text


@pytest.mark.parametrize("has_handlers", [False, True])
def test_a_rule_can_let_it_run_again(send_twice, has_handlers):
    for error, rule, status in [
        (LOCK_HELD, Rule(if_unknown="run"), 409),
        (LOCK_HELD, Rule(retry=[409]), 409),
        (BUSY, Rule(retry=[429]), 429),
    ]:
        responses = send_twice(error, has_handlers, rules=[rule])
        assert (statuses(responses), responses[0].headers["retry-after"]) == ([status, 200], "1")


def test_without_a_key_the_handlers_ask_for_a_retry(send_twice):
    assert statuses(send_twice(BUSY, has_handlers=True, key=None)) == [429, 200]


def test_other_errors_are_left_to_the_application(send_twice):
    assert statuses(send_twice(BUSY, rules=[Rule(retry=[429])], handle_errors=False)) == [500, 500]
    assert statuses(send_twice(ValueError(), rules=[Rule(retry=[429])])) == [500, 500]
