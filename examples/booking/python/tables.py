"""The tables of `../tables.sql`."""

import os
from uuid import UUID

from sqlalchemy import make_url
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

DATABASE_URL = make_url(os.environ["BOOKING_DATABASE"]).set(drivername="postgresql+psycopg")


class Base(DeclarativeBase):
    pass


class Seat(Base):
    __tablename__ = "seats"

    id: Mapped[str] = mapped_column(primary_key=True)
    section: Mapped[str]
    price: Mapped[int]


class Booking(Base):
    __tablename__ = "bookings"

    id: Mapped[UUID] = mapped_column(primary_key=True)
    customer: Mapped[str]
    seat: Mapped[str]
    status: Mapped[str] = mapped_column(server_default="pending")
    reason: Mapped[str | None]


class Ticket(Base):
    __tablename__ = "tickets"

    booking: Mapped[UUID] = mapped_column(primary_key=True)
    seat: Mapped[str]
    charge: Mapped[str]


class FreeSeats(Base):
    __tablename__ = "free_seats"

    section: Mapped[str] = mapped_column(primary_key=True)
    free: Mapped[int]
