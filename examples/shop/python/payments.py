"""The payment service. Handfast may repeat and reorder calls; each takes effect once."""

import os

from fastapi import FastAPI
from sqlalchemy.orm import Session
from tables import Card, Receipt, sessions

from handfast import Call, Refused
from handfast.fastapi import Steps

app = FastAPI()
steps = Steps(sessions("payments"), secret=os.environ["SHOP_SECRET"])


@app.post("/charges")
@steps.handler
def charge(call: Call, db: Session) -> None:
    card = db.get(Card, call.json["card"], with_for_update=True)
    if card is None or card.credit < call.json["amount"]:
        raise Refused("no credit")
    card.credit -= call.json["amount"]


@app.post("/refunds")
@steps.handler
def refund(call: Call, db: Session) -> None:
    db.get_one(Card, call.json["card"], with_for_update=True).credit += call.json["amount"]


@app.post("/receipts")
@steps.handler
def receipt(call: Call, db: Session) -> None:
    db.add(Receipt(order_id=call.json["order"]))
