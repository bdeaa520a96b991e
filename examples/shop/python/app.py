"""The shop: an order changes two databases, charges a card, and sends a receipt.

A reservation does the same as a saga, and waits for the customer in between.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from fastapi import FastAPI, HTTPException
from fastapi.responses import JSONResponse
from reservations import NewOrder, order_sessions, reservation
from tables import Item, Order, sessions

from handfast import Aborted, AlreadyCommitted, BadRequest, Handfast, NotFound, TooLate, Unknown
from handfast.fastapi import Steps

app, hf = FastAPI(), Handfast(literal_strings=True)
stock_sessions = sessions("stock")

# New runs get the first version. The others are kept for the runs that are still open.
versions = Path(os.environ["SHOP_VERSIONS_FILE"]).read_text().split(",")
sagas = [reservation(int(version)) for version in versions]
steps = Steps(stock_sessions, secret=os.environ["SHOP_SECRET"])
steps.mount(app, *sagas)
steps.register(hf)


def place(new: NewOrder) -> None:
    with (
        stock_sessions() as stock,
        order_sessions() as orders,
        hf.transaction(f"order-{new.id}", deadline=5) as tx,
    ):
        tx.join("stock", stock)
        item = stock.get(Item, new.item, with_for_update=True)
        if item is None or item.count < new.count:
            raise HTTPException(409, "not in stock")
        item.count -= new.count
        total = item.price * new.count

        tx.join("orders", orders)
        orders.add(Order(id=new.id, item=new.item, count=new.count, total=total))

        charge = {"card": new.card, "amount": total}
        refund = {"call": "POST /refunds", "body": charge}
        tx.step("pay", "payments", "POST /charges", body=charge, undo=refund)
        tx.deliver("payments", "POST /receipts", {"order": new.id})


def respond(id: str, work: Callable[[], object], status: int = 201) -> JSONResponse:
    try:
        work()
    except AlreadyCommitted:
        pass
    except Aborted as aborted:
        return JSONResponse({"detail": aborted.body or aborted.message}, 409)
    except BadRequest as error:
        if error.code != "other_content":
            raise
        return JSONResponse({"detail": "another order has this id"}, 422)
    except Unknown:
        return JSONResponse({"detail": "not known yet: send the order again"}, 202)
    return JSONResponse({"order": id}, status)


@app.post("/orders")
def order(new: NewOrder) -> JSONResponse:
    return respond(new.id, lambda: place(new))


@app.post("/reservations")
def reserve(new: NewOrder) -> JSONResponse:
    return respond(new.id, lambda: hf.start_saga(sagas[0], new, f"order-{new.id}"), 202)


@app.post("/reservations/{id}/confirm")
def confirm(id: str) -> JSONResponse:
    def work() -> None:
        # After `TooLate`, the outcome says more.
        with suppress(TooLate):
            hf.signal(f"order-{id}", "confirmed")
        hf.wait(f"order-{id}", 5)

    try:
        return respond(id, work)
    except NotFound:
        raise HTTPException(404, "no such reservation") from None
