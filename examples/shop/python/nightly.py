"""The nightly job: adds the new orders to the revenue. Any number of hosts may run it."""

import os
import time
from contextlib import suppress

from sqlalchemy import select
from tables import Order, Revenue, sessions

from handfast import Handfast, LockHeld, fence

hf, order_sessions = Handfast(literal_strings=True), sessions("orders")


def book() -> None:
    with hf.lock("nightly", ttl=3, wait=0) as held, order_sessions.begin() as db:
        fence.guard(held, db)
        revenue = db.get_one(Revenue, 1)
        for order in db.scalars(select(Order).where(~Order.booked)):
            revenue.total += order.total
            order.booked = True


while True:
    with suppress(LockHeld):
        book()
    time.sleep(float(os.environ["SHOP_JOB_SECONDS"]))
