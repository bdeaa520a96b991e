"""The saga of a booking. The application starts its runs, and the worker runs its functions."""

import os
from dataclasses import dataclass
from typing import Any
from uuid import UUID

import httpx
from sqlalchemy import delete, select
from sqlalchemy.orm import Session
from tables import Booking, Seat, Ticket

from handfast import Refused, Saga, Template

provider = httpx.Client(base_url=os.environ["BOOKING_PROVIDER"], timeout=30)


@dataclass
class BookingInput:
    id: UUID
    customer: str
    seat: str
    card: str


@dataclass
class Payment:
    charge: str


booking = Saga(
    "booking",
    version=1,
    input=BookingInput,
    # One run at a time has the seat, so nobody pays for a seat that another customer gets.
    locks=[Template("seat/{{input.seat}}")],
    release_locks="before_deliveries",
    labels={"customer": Template("{{input.customer}}")},
    deadline="1d",
)


@booking.transaction(compensation="easy")
def quote(input: BookingInput, db: Session) -> int:
    if db.scalar(select(Ticket.booking).where(Ticket.seat == input.seat)):
        raise Refused("seat taken")
    return db.get_one(Seat, input.seat).price


@booking.external(only_if="input.card != 'transfer'")
def charge(input: BookingInput, quote: int, key: str) -> str:
    body = {"card": input.card, "amount": quote}
    response = provider.post("/charges", json=body, headers={"Idempotency-Key": key})
    if response.status_code == 402:
        raise Refused("card declined")
    return str(response.raise_for_status().json()["id"])


@charge.undo
def refund(key: str) -> None:
    # By the key, because the charge's id is unknown if the provider's response was lost.
    provider.post("/refunds", json={"key": key}).raise_for_status()


paid = booking.wait(
    "paid", signal="payment", within="15m", id="data.charge", only_if="input.card == 'transfer'"
)


@paid.undo
def refund_transfer(paid: Payment) -> None:
    provider.post("/refunds", json={"charge": paid.charge}).raise_for_status()


@booking.transaction(retry={"attempts": 3})
def issue(input: BookingInput, charge: str | None, paid: Payment | None, db: Session) -> None:
    db.add(Ticket(booking=input.id, seat=input.seat, charge=paid.charge if paid else charge))


@issue.undo
def revoke(input: BookingInput, db: Session) -> None:
    db.execute(delete(Ticket).where(Ticket.booking == input.id))


booking.deliver(
    "events",
    {"type": "TicketIssued", "to": Template("booking-{{input.id}}")},
    {
        "booking": Template("{{input.id}}"),
        "seat": Template("{{input.seat}}"),
        "customer": Template("{{input.customer}}"),
    },
    name="record",
)


@booking.after_commit
def confirm(input: BookingInput, db: Session) -> None:
    row = db.get_one(Booking, input.id)
    row.status = "confirmed"
    row.reason = None


@booking.after_abort
def reject(input: BookingInput, reason: dict[str, Any], db: Session) -> None:
    row = db.get_one(Booking, input.id)
    row.reason = "cancelled" if row.status == "cancelling" else reason.get("body") or reason["code"]
    row.status = "rejected"
