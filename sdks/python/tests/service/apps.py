"""The same service in each framework: `apps.py FRAMEWORK DATABASE_URL` prints its port.

`/cards/7/charges` and `/cards/7/refunds` are a step, and `/payments` takes idempotency keys.
The saga `pay` is mounted, too.
"""

import logging
import socket
import sys
import uuid

from databases import Database

from handfast import AsyncHandfast, Handfast, Refused, Saga
from handfast.idempotency import AsgiMiddleware, Rule, WsgiMiddleware

SECRET = "0123456789abcdef"
RULES = [Rule(route="POST /payments", key_required=True), Rule(caller=["authorization"])]
ADD = "UPDATE card SET credit = credit + {:d} WHERE id = {:d}"
READ = "SELECT credit FROM card"


def charged(amount):
    """Refuses after the update, which the barrier must then roll back."""
    if amount > 100:
        raise Refused({"why": "too much"})
    return {"charge": uuid.uuid4()}


def pay_saga(execute=None, is_async=False):
    saga = Saga("pay", version=1, resource="cards")

    def charge(input, db):
        execute(db, ADD.format(-input["amount"], 7))
        return charged(input["amount"])

    async def charge_async(input, db):
        return await db.run_sync(lambda session: charge(input, session))

    saga.transaction(charge_async if is_async else charge, name="charge")
    return saga


def with_cursor(db, statement):
    db.cursor().execute(statement)


def flask_app(database):
    import flask

    from handfast.flask import Steps

    app, steps = flask.Flask(__name__), Steps(database.connect, secret=SECRET)
    app.post("/ask")(steps.ask)
    steps.mount(app, pay_saga(with_cursor))

    @app.post("/cards/<int:card>/charges")
    @steps.handler
    def charge(call, db, card):
        db.cursor().execute(ADD.format(-call.json["amount"], card))
        return charged(call.json["amount"])

    @app.post("/cards/<int:card>/refunds")
    @steps.handler
    def refund(call, db, card):
        db.cursor().execute(ADD.format(call.json["amount"], card))

    @app.post("/payments")
    def pay():
        database.run(ADD.format(-flask.request.json["amount"], 7))
        return charged(0), 201

    app.get("/state")(lambda: database.run(READ))
    app.wsgi_app = WsgiMiddleware(app.wsgi_app, Handfast(), "cards", RULES)
    return app


def fastapi_app(database, is_async):
    import fastapi
    import pydantic
    from sqlalchemy import create_engine, text
    from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

    from handfast.fastapi import Steps

    class Charge(pydantic.BaseModel):
        amount: int

    def charge(call, db, card: int, body: Charge):
        db.execute(text(ADD.format(-body.amount, card)))
        return charged(body.amount)

    def refund(call, db, card: int, body: Charge):
        db.execute(text(ADD.format(body.amount, card)))
        return body

    async def charge_async(call, db, card: int, body: Charge):
        return await db.run_sync(lambda session: charge(call, session, card, body))

    async def refund_async(call, db, card: int, body: Charge):
        return await db.run_sync(lambda session: refund(call, session, card, body))

    if is_async:
        source = async_sessionmaker(create_async_engine(database.sqlalchemy_async()))
    else:
        source = create_engine(database.sqlalchemy())
    app, steps = fastapi.FastAPI(), Steps(source, secret=SECRET)
    app.post("/ask")(steps.ask)
    steps.mount(app, pay_saga(lambda db, statement: db.execute(text(statement)), is_async))
    app.post("/cards/{card}/charges")(steps.handler(charge_async if is_async else charge))
    app.post("/cards/{card}/refunds")(steps.handler(refund_async if is_async else refund))

    @app.post("/payments", status_code=201)
    def pay(body: Charge):
        database.run(ADD.format(-body.amount, 7))
        return charged(0)

    app.get("/state")(lambda: database.run(READ))
    app.add_middleware(AsgiMiddleware, hf=AsyncHandfast(), service="cards", rules=RULES)
    return app


def django_app(database, is_async):
    import json

    from django.conf import settings
    from django.core import asgi, wsgi
    from django.http import JsonResponse
    from django.urls import path
    from django.views.decorators.csrf import csrf_exempt

    from handfast.django import Steps

    settings.configure(
        ALLOWED_HOSTS=["127.0.0.1"],
        DATABASES={"default": {**database.django(), "ATOMIC_REQUESTS": True}},
        MIDDLEWARE=["django.middleware.csrf.CsrfViewMiddleware"],
        ROOT_URLCONF=__name__,
    )
    steps = Steps(secret=SECRET)

    @steps.handler
    def charge(call, db, card):
        db.cursor().execute(ADD.format(-call.json["amount"], card))
        return charged(call.json["amount"])

    @steps.handler
    def refund(call, db, card):
        db.cursor().execute(ADD.format(call.json["amount"], card))

    @csrf_exempt
    def pay(request):
        database.run(ADD.format(-json.loads(request.body)["amount"], 7))
        return JsonResponse(charged(0), status=201)

    globals()["urlpatterns"] = [
        path("ask", steps.ask),
        path("cards/<int:card>/charges", charge),
        path("cards/<int:card>/refunds", refund),
        path("payments", pay),
        path("state", lambda request: JsonResponse(database.run(READ), safe=False)),
    ]
    steps.mount(globals()["urlpatterns"], pay_saga(with_cursor))
    if is_async:
        return AsgiMiddleware(asgi.get_asgi_application(), AsyncHandfast(), "cards", RULES)
    return WsgiMiddleware(wsgi.get_wsgi_application(), Handfast(), "cards", RULES)


def main(framework, url):
    logging.basicConfig(level=logging.WARNING)
    database = Database(url.partition(":")[0], url)
    is_async = framework.endswith("_async")
    make = {"fastapi": fastapi_app, "django": django_app}.get(framework.removesuffix("_async"))
    app = make(database, is_async) if make else flask_app(database)
    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)
    if framework in ("flask", "django"):
        from werkzeug.serving import make_server

        make_server("127.0.0.1", 0, app, threaded=True, fd=listener.fileno()).serve_forever()
    else:
        import uvicorn

        uvicorn.Server(uvicorn.Config(app, log_level="warning")).run([listener])


if __name__ == "__main__":
    main(*sys.argv[1:])
