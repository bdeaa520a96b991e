"""The order as a saga of functions, and the worker that runs them. It needs the SDK and a node."""

import time
from dataclasses import dataclass

from handfast import Handfast, Refused, Saga


@dataclass
class Order:
    card: str
    amount: int
    item: str
    address: str


purchase = Saga("purchase", version=1, input=Order, deadline="1d")


@purchase.external
def charge(input: Order, gid: str, key: str) -> None:
    if input.card == "declined":
        raise Refused("the card is declined")
    perform(key, f"{gid} charged")


@charge.undo
def refund(gid: str, key: str) -> None:
    revert(key, f"{gid} refunded")


@purchase.external
def reserve(input: Order, gid: str, key: str) -> None:
    if input.item == "piano":
        raise ConnectionError("the warehouse does not respond")
    perform(key, f"{gid} reserved")


@reserve.undo
def release(gid: str, key: str) -> None:
    revert(key, f"{gid} released")


@purchase.external
def book(input: Order, gid: str, key: str) -> None:
    if input.address == "Atlantis":
        raise Refused("no courier goes there")
    if input.address == "Slowtown":
        time.sleep(3)
    perform(key, f"{gid} booked")


@book.undo
def cancel(gid: str, key: str) -> None:
    revert(key, f"{gid} cancelled")


# These stand in for providers that take an idempotency key. Real ones keep the keys on disk.
in_effect: dict[str, bool] = {}


def perform(key: str, line: str) -> None:
    if key not in in_effect:  # A repeated or late action changes nothing.
        in_effect[key] = True
        print(line, flush=True)


def revert(key: str, line: str) -> None:
    if in_effect.get(key):
        print(line, flush=True)
    in_effect[key] = False


if __name__ == "__main__":
    Handfast().worker(purchase).run()
