"""The order as a saga in code, and returns with an outbox. It needs the SDK and PostgreSQL."""

import os
from dataclasses import dataclass
from functools import partial
from typing import Any, NoReturn

import psycopg
from flask import Flask, Response, abort, request

from handfast import Aborted, BadRequest, Handfast, Refused, Saga, Template

TAKE = "UPDATE stock SET free = free - 1 WHERE item = %s AND free > 0"
PUT_BACK = "UPDATE stock SET free = free + 1 WHERE item = %s"
FIND = "SELECT 1 FROM stock WHERE item = %s"
SAVE_RETURN = "INSERT INTO returns VALUES (%s) ON CONFLICT DO NOTHING"


@dataclass
class Order:
    card: str
    amount: int
    item: str
    address: str


checkout = Saga("checkout", version=1, edition=2027, input=Order, deadline="1d")
checkout.step(
    "charge",
    "payments",
    "POST /charges",
    body={"card": Template("{{input.card}}"), "amount": Template("{{input.amount}}")},
    undo="POST /refunds",
    responses={"refused": [402]},
)


@checkout.transaction
def reserve(input: Order, db: psycopg.Connection) -> None:
    if db.execute(TAKE, [input.item]).rowcount == 0:
        raise Refused("sold out")


@reserve.undo
def release(input: Order, db: psycopg.Connection) -> None:
    db.execute(PUT_BACK, [input.item])


checkout.step(
    "book",
    "courier",
    "POST /bookings",
    body={"address": Template("{{input.address}}")},
    undo="POST /cancellations",
)

connect = partial(psycopg.connect, os.environ["DATABASE"])
app, hf = Flask(__name__), Handfast(edition=2027)


def reject(status: int, cause: str) -> NoReturn:
    abort(Response(f"{cause}\n", status, mimetype="text/plain"))


def field(name: str, kind: type) -> Any:
    body = request.get_json(silent=True)
    if not isinstance(body, dict):
        reject(400, "the body is not a JSON object")
    if type(body.get(name)) is not kind or not body[name]:
        reject(400, f"{name} is missing or invalid")
    return body[name]


# After any other error, the client gets 500, and can safely repeat its request.
@app.put("/orders/<gid>")
def place(gid: str) -> tuple[str, int]:
    card, amount = field("card", str), field("amount", int)
    order = Order(card, amount, field("item", str), field("address", str))
    if amount < 0:
        reject(400, "amount is negative")
    try:
        hf.run_saga(checkout, order, gid)
    except Aborted as aborted:
        return f"not ordered: {aborted.branch} failed\n", 409
    except BadRequest as error:
        if error.code != "other_content":
            raise
        reject(422, "another order has this gid")
    return "ordered\n", 200


@app.put("/returns/<gid>")
def take_back(gid: str) -> str:
    gid = f"return-{gid}"  # Under the order's own gid, the return would be refused.
    item = field("item", str)
    with connect() as db:
        if db.execute(FIND, [item]).fetchone() is None:
            reject(404, "no such item")
        if db.execute(SAVE_RETURN, [gid]).rowcount == 0:
            return "returned before\n"
        db.execute(PUT_BACK, [item])
        hf.with_commit(db).deliver("mailer", "ItemReturned", {"item": item}, gid=gid)
    return "returned\n"


if __name__ == "__main__":
    with hf.worker(checkout, database=connect):
        app.run("127.0.0.1", 8080)
