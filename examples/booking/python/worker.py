"""Runs the saga's functions, and keeps the read model of the free seats."""

import logging
from threading import Thread

from saga import booking
from sqlalchemy import create_engine, update
from sqlalchemy.orm import Session, sessionmaker
from tables import DATABASE_URL, FreeSeats, Seat

from handfast import Event, Handfast, ReadModel

logging.basicConfig()
hf = Handfast()
# A connection for each running function, and one for the read model.
sessions = sessionmaker(create_engine(DATABASE_URL, pool_size=9))


def count_ticket(event: Event, db: Session) -> None:
    section = db.get_one(Seat, event.data["seat"]).section
    db.execute(update(FreeSeats).filter_by(section=section).values(free=FreeSeats.free - 1))


free_seats = ReadModel(hf, "free_seats", sessions, count_ticket, types=["TicketIssued"])
Thread(target=free_seats.run, daemon=True).start()

hf.worker(booking, database=sessions, concurrency=8).run()
