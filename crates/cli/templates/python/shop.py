"""Saves each order and starts its saga in one commit. It needs the SDK and PostgreSQL."""

import os
from dataclasses import dataclass
from functools import partial
from typing import Any, NoReturn

import psycopg
from flask import Flask, Response, abort, request

from handfast import Handfast, Refused, Saga

SAVE_ORDER = "INSERT INTO orders VALUES (%s, 'pending') ON CONFLICT DO NOTHING"
CONFIRM = "UPDATE orders SET status = 'confirmed' WHERE gid = %s"
REJECT = "UPDATE orders SET status = 'rejected' WHERE gid = %s"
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


checkout = Saga("checkout", version=1, input=Order, deadline="1d")


@checkout.transaction
def reserve(input: Order, db: psycopg.Connection) -> None:
    if db.execute(TAKE, [input.item]).rowcount == 0:
        raise Refused("sold out")


@reserve.undo
def release(input: Order, db: psycopg.Connection) -> None:
    db.execute(PUT_BACK, [input.item])


# These two print what a real shop would ask its payment provider for.
@checkout.external
def charge(input: Order, key: str) -> None:
    if input.card == "declined":
        raise Refused("the card is declined")
    print(f"charge {input.amount} with the key {key}", flush=True)


@charge.undo
def refund(key: str) -> None:
    print(f"refund any charge with the key {key}", flush=True)


@checkout.after_commit
def confirm(gid: str, db: psycopg.Connection) -> None:
    db.execute(CONFIRM, [gid])


@checkout.after_abort
def reject(gid: str, db: psycopg.Connection) -> None:
    db.execute(REJECT, [gid])


connect = partial(psycopg.connect, os.environ["DATABASE"])
app, hf = Flask(__name__), Handfast()


def refuse(status: int, cause: str) -> NoReturn:
    abort(Response(f"{cause}\n", status, mimetype="text/plain"))


def field(name: str, kind: type) -> Any:
    body = request.get_json(silent=True)
    if not isinstance(body, dict):
        refuse(400, "the body is not a JSON object")
    if type(body.get(name)) is not kind or not body[name]:
        refuse(400, f"{name} is missing or invalid")
    return body[name]


# After any other error, the client gets 500, and can safely repeat its request.
@app.put("/orders/<gid>")
def place(gid: str) -> str:
    card, amount = field("card", str), field("amount", int)
    order = Order(card, amount, field("item", str), field("address", str))
    if amount < 0:
        refuse(400, "amount is negative")
    with connect() as db:
        if db.execute(SAVE_ORDER, [gid]).rowcount == 0:
            return "accepted before\n"
        hf.with_commit(db).start_saga(checkout, order, gid)
    return "accepted\n"


@app.put("/returns/<gid>")
def take_back(gid: str) -> str:
    gid = f"return-{gid}"  # Under the order's own gid, the return would be refused.
    item = field("item", str)
    with connect() as db:
        if db.execute(FIND, [item]).fetchone() is None:
            refuse(404, "no such item")
        if db.execute(SAVE_RETURN, [gid]).rowcount == 0:
            return "returned before\n"
        db.execute(PUT_BACK, [item])
        hf.with_commit(db).deliver("mailer", "ItemReturned", {"item": item}, gid=gid)
    return "returned\n"


if __name__ == "__main__":
    with hf.worker(checkout, database=connect):
        app.run("127.0.0.1", 8080)
