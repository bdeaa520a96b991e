"""A reservation holds books until the customer confirms it. It is a saga in code."""

from pydantic import BaseModel, Field
from sqlalchemy.orm import Session
from tables import Item, Order, sessions

from handfast import Refused, Saga, Template

order_sessions = sessions("orders")


class NewOrder(BaseModel):
    id: str = Field(pattern=r"^[A-Za-z0-9_-]{1,50}$", examples=["o1"])
    item: str
    count: int = Field(gt=0)
    card: str = Field(pattern=r"^[a-z]{1,50}$", examples=["alice"])


def reservation(version: int) -> Saga:
    """Version 1 charges the card after the confirmation, and version 2 before it."""
    saga = Saga(
        "reservation",
        version=version,
        resource="shop",
        input=NewOrder,
        deadline="2d",
        on_exhausted="pause",
    )

    @saga.transaction
    def hold(input: NewOrder, db: Session) -> int:
        item = db.get(Item, input.item, with_for_update=True)
        if item is None or item.count < input.count:
            raise Refused("not in stock")
        item.count -= input.count
        return item.price * input.count

    @hold.undo
    def release(input: NewOrder, db: Session) -> None:
        db.get_one(Item, input.item, with_for_update=True).count += input.count

    if version == 1:
        saga.wait("confirmed", signal="confirmed", within="1d")
    charge = {"card": Template("{{input.card}}"), "amount": Template("{{hold}}")}
    refund = {"call": "POST /refunds", "body": charge}
    saga.step("pay", "payments", "POST /charges", body=charge, undo=refund)
    if version > 1:
        saga.wait("confirmed", signal="confirmed", within="1d")

    @saga.after_commit(database=order_sessions)
    def record(input: NewOrder, hold: int, db: Session) -> None:
        db.add(Order(id=input.id, item=input.item, count=input.count, total=hold))

    saga.deliver("payments", "POST /receipts", {"order": Template("{{input.id}}")}, name="receipt")
    return saga
