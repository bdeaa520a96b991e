"""The bodies of the functions that workers run, and the books by which runs are judged.

`card.charge` takes money at this provider. `book` and `thanks` write to the database.
"""

import itertools
import json
import threading
from collections import defaultdict
from dataclasses import dataclass, field

import httpx

from .functions import Json
from .leases import Call
from .relay import Relay, Request

CHARGE = "card.charge"
# `thanks` writes this plus the output of `book`.
THANKS = 1_000_000


@dataclass
class Stop:
    """Holds the first attempt of a call that comes `before` its effect, or is `in` it."""

    place: str
    reached: threading.Event = field(default_factory=threading.Event)


@dataclass
class Account:
    """The books of one run. A key takes money once, and none after its refund."""

    charged: set[str] = field(default_factory=set)
    refunded: set[str] = field(default_factory=set)
    has_late_charge: bool = False
    receipts: list[int] = field(default_factory=list)
    """One for each attempt that has charged."""
    calls: list[Json] = field(default_factory=list)


class Provider:
    def __init__(self) -> None:
        self.relay = Relay()
        self.relay.rule = self._respond
        self.accounts: dict[str, Account] = defaultdict(Account)
        self.stops: dict[Call, Stop] = {}
        self._opened, self._lock = threading.Event(), threading.Lock()
        self._numbers = itertools.count(1)

    def release(self) -> None:
        self.stops.clear()
        self._opened.set()

    def close(self) -> None:
        self.release()
        self.relay.close()

    def _respond(self, request: Request) -> httpx.Response:
        if request.path.startswith("/in/"):
            gid, step, verb = request.path.split("/")[2:]
            self._hold((gid, step, verb), "in")
            return httpx.Response(200, json={})
        given = json.loads(request.body)
        call = given["gid"], given["step"], given["call"]
        self.accounts[given["gid"]].calls.append(given)
        self._hold(call, "before")
        if given["step"] == CHARGE:
            with self._lock:
                response = self._move_money(given)
            self._hold(call, "in")
        else:
            response = self._write(given)
            if call in self.stops:
                response["pause"] = "/".join([self.relay.url, "in", *call])
        return httpx.Response(200, json=response)

    def _hold(self, call: Call, place: str) -> None:
        with self._lock:
            stop = self.stops.get(call)
            if not stop or stop.place != place or stop.reached.is_set():
                return
            stop.reached.set()
        self._opened.wait()

    def _move_money(self, given: Json) -> Json:
        account, key = self.accounts[given["gid"]], given["key"]
        if given["call"] == "undo":
            account.refunded.add(key)
            return {}
        if key in account.refunded:
            account.has_late_charge = True
            return {"refuse": {"why": "refunded"}}
        account.charged.add(key)
        account.receipts.append(next(self._numbers))
        # A refusal may follow an effect.
        is_refused = given["input"]["note"] == "refuse"
        return {"refuse": {"why": "fraud"}} if is_refused else {"output": account.receipts[-1]}

    def _write(self, given: Json) -> Json:
        if given["step"] == "thanks":
            amount = THANKS + given["outputs"]["book"]
        else:
            amount = -given["output"] if given["call"] == "undo" else next(self._numbers)
        return {"sql": [f"INSERT INTO entry VALUES ('{given['gid']}', {amount})"], "output": amount}
