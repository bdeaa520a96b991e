"""The shop: an order changes two databases, charges a card, and sends a receipt."""

from fastapi import FastAPI, HTTPException
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field
from tables import Item, Order, sessions

from handfast import Aborted, AlreadyCommitted, Handfast, Unknown

app, hf = FastAPI(), Handfast(literal_strings=True)
stock_sessions, order_sessions = sessions("stock"), sessions("orders")


class NewOrder(BaseModel):
    id: str = Field(pattern=r"^[A-Za-z0-9_-]{1,50}$")
    item: str
    count: int = Field(gt=0)
    card: str = Field(pattern=r"^[a-z]{1,50}$")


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


@app.post("/orders")
def order(new: NewOrder) -> JSONResponse:
    try:
        place(new)
    except AlreadyCommitted:
        pass
    except Aborted as aborted:
        return JSONResponse({"detail": aborted.body or aborted.message}, 409)
    except Unknown:
        return JSONResponse({"detail": "not known yet: send the order again"}, 202)
    return JSONResponse({"order": new.id}, 201)
