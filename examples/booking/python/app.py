"""The ticket office's HTTP API."""

from typing import Annotated
from uuid import UUID

from fastapi import FastAPI, Header, HTTPException
from pydantic import BaseModel, Field
from saga import BookingInput, booking
from sqlalchemy import select, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from tables import DATABASE_URL, Booking, FreeSeats, Seat

from handfast import AsyncHandfast
from handfast.idempotency import AsgiMiddleware, Rule

hf = AsyncHandfast(fail_fast=True)
sessions = async_sessionmaker(create_async_engine(DATABASE_URL))
app = FastAPI()

# `book` is safe to run again, so it may run after a failure, and while the node is down.
rule = Rule(
    route="POST /bookings",
    key_required=True,
    if_unknown="run",
    run_without_store=True,
    retry=[500, 503],
    lease_ms=5000,
)
# This office has no logins, so all customers share one set of keys.
app.add_middleware(AsgiMiddleware, hf=hf, service="booking", rules=[rule], caller=["nobody"])

Text = Annotated[str, Field(min_length=1, max_length=64, pattern=r"^[^\x00-\x1f]*$")]


class NewBooking(BaseModel):
    customer: Text
    seat: Text
    card: Text


class NewPayment(BaseModel):
    charge: Text


class BookingStatus(BaseModel):
    id: UUID
    customer: str
    seat: str
    status: str
    reason: str | None


@app.post("/bookings", status_code=202)
async def book(
    new: NewBooking, id: Annotated[UUID, Header(alias="Idempotency-Key")]
) -> dict[str, UUID]:
    async with sessions.begin() as db:
        if await db.get(Seat, new.seat) is None:
            raise HTTPException(422, "`seat`: there is no such seat")
        save = insert(Booking).values(id=id, customer=new.customer, seat=new.seat)
        is_new = await db.scalar(save.on_conflict_do_nothing().returning(Booking.id))
        if is_new:
            input = BookingInput(id, new.customer, new.seat, new.card)
            await hf.with_commit(db).start_saga(booking, input, f"booking-{id}")
    return {"id": id}


@app.post("/bookings/{id}/cancel", status_code=202)
async def cancel(id: UUID) -> dict[str, UUID]:
    async with sessions.begin() as db:
        is_open = Booking.status.in_(["pending", "cancelling"])
        mark = update(Booking).where(Booking.id == id, is_open).values(status="cancelling")
        if await db.scalar(mark.returning(Booking.id)) is None:
            raise HTTPException(409, "no open booking has this id")
        await hf.with_commit(db).cancel(f"booking-{id}", reason="the customer has cancelled")
    return {"id": id}


@app.post("/bookings/{id}/payments", status_code=202)
async def take_payment(id: UUID, payment: NewPayment) -> dict[str, UUID]:
    async with sessions.begin() as db:
        if await db.get(Booking, id) is None:
            raise HTTPException(404, "there is no such booking")
        await hf.with_commit(db).signal(f"booking-{id}", "payment", {"charge": payment.charge})
    return {"id": id}


@app.get("/bookings/{id}", response_model=BookingStatus)
async def show_booking(id: UUID) -> Booking:
    async with sessions() as db:
        row = await db.get(Booking, id)
    if row is None:
        raise HTTPException(404, "there is no such booking")
    return row


@app.get("/free-seats")
async def show_free_seats() -> dict[str, int]:
    async with sessions() as db:
        return {row.section: row.free for row in await db.scalars(select(FreeSeats))}
