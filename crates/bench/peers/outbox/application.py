"""Saves orders, each with a start in the outbox table, or with a like row in a like table.

It prints its rate as JSON. PostgreSQL is used through psycopg, and MariaDB through PyMySQL.
"""

import argparse
import itertools
import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pymysql

from handfast import Handfast, Saga

WARM_UP_SECONDS = 0.2


@dataclass
class Order:
    customer: str
    seat: str
    amount: int
    currency: str
    card: str
    address: str


SAGA = Saga("order", version=1, input=Order)
# Nothing is sent to this address.
CLIENT = Handfast("http://127.0.0.1:1")

Way = Callable[[Any, str, Order], None]


def with_commit(db: Any, gid: str, order: Order) -> None:
    CLIENT.with_commit(db).start_saga(SAGA, order, gid)


def plain(db: Any, gid: str, order: Order) -> None:
    request = {"start": "order", "version": 1, "gid": gid, "input": vars(order)}
    db.cursor().execute("INSERT INTO plain_outbox (request) VALUES (%s)", [json.dumps(request)])


WAYS: dict[str, Way] = {"with-commit": with_commit, "plain": plain}


def connect(url: str) -> Any:
    if url.startswith("postgres"):
        return psycopg.connect(url)
    parts = urlsplit(url)
    return pymysql.connect(
        host=parts.hostname,
        port=parts.port or 3306,
        user=parts.username,
        password=parts.password or "",
        database=parts.path[1:],
        ssl_disabled=True,
    )


def save_until(db: Any, way: Way, numbers: Iterator[int], sample: Order, until: float) -> int:
    """Returns the number of transactions."""
    count = 0
    while time.monotonic() < until:
        number = next(numbers)
        order = replace(sample, amount=number % 50_000)
        row = [number, order.customer, order.amount]
        db.cursor().execute("INSERT INTO orders VALUES (%s, %s, %s)", row)
        way(db, f"b-{number:012}-0", order)
        db.commit()
        count += 1
    return count


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("way", choices=WAYS)
    parser.add_argument("callers", type=int)
    parser.add_argument("seconds", type=float)
    parser.add_argument("first_number", type=int)
    parser.add_argument("sample", type=lambda text: Order(**json.loads(text)))
    args = parser.parse_args()
    connections = [connect(args.url) for _ in range(args.callers)]
    numbers = itertools.count(args.first_number)

    def save_for(seconds: float) -> int:
        arguments = (WAYS[args.way], numbers, args.sample, time.monotonic() + seconds)
        with ThreadPoolExecutor(args.callers) as threads:
            return sum(threads.map(lambda db: save_until(db, *arguments), connections))

    warm_up = save_for(WARM_UP_SECONDS)
    began = time.monotonic()
    measured = save_for(args.seconds)
    rate = measured / (time.monotonic() - began)
    print(json.dumps({"transactions": warm_up + measured, "per_second": rate}))


if __name__ == "__main__":
    main()
