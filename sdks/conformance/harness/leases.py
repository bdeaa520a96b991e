"""Stands between workers and nodes, and notes the life of each lease.

A starved worker may lose a lease at any time. So the rules are checked for the leases whose
renewals have provably reached a node in time, and these are all of them on an idle machine.
"""

import itertools
import json
import math
import threading
import time
from collections import defaultdict
from dataclasses import dataclass, field, replace

import httpx

from .functions import Json
from .relay import Relay, Request
from .services import Gate
from .topology import LEASE, Topology

# A gid, a step, and `do` or `undo`.
Call = tuple[str, str, str]
# The times at which a request was sent, and at which its response came.
Span = tuple[float, float]


@dataclass
class Lease:
    call: Call
    given: Span
    renewals: list[Span] = field(default_factory=list, repr=False)
    named_at: float = 0
    reported_at: float = math.inf
    lost_at: float = math.inf
    result: Json | None = None
    is_held: bool = False
    is_late: bool = False
    """Whether its result has told a node that its effect may have followed the undo."""

    def has_ended(self) -> bool:
        return min(self.reported_at, self.lost_at) < math.inf


class Leases:
    """It has an address for each of two nodes, which stays the same for all topologies."""

    def __init__(self) -> None:
        self._relays = [Relay(), Relay()]
        self.urls = ",".join(relay.url for relay in self._relays)
        self._lock = threading.Lock()

    def reset(self, topology: Topology) -> None:
        self._topology = topology
        self._by_name: dict[str, Lease] = {}
        self.by_gid: dict[str, list[Lease]] = defaultdict(list)
        self._to_hold: dict[Call, threading.Event] = {}
        self._gates: dict[str, Gate] = {}
        self.pauses: list[Span] = []
        """Times in which no node's clock has run."""
        for relay, node in zip(self._relays, itertools.cycle(topology.nodes)):
            relay.requests.clear()
            relay.rule = lambda request, url=node.url: self._pass(request, url)

    def close(self) -> None:
        for relay in self._relays:
            relay.close()

    def hold_result(self, call: Call, reached: threading.Event) -> None:
        """The worker is told to send this call's first result again, until `release`."""
        self._to_hold[call] = reached

    def hold_call(self, gid: str) -> Gate:
        """Holds the first response that brings a call of this run."""
        return self._gates.setdefault(gid, Gate())

    def release(self) -> None:
        with self._lock:
            self._to_hold.clear()
            for lease in self._by_name.values():
                lease.is_held = False

    def of(self, call: Call) -> list[Lease]:
        return [lease for lease in self.by_gid[call[0]] if lease.call == call]

    def outputs(self, call: Call) -> list[object]:
        """What workers have reported as done."""
        results = [lease.result for lease in self.of(call) if lease.result]
        return [json.loads(one.get("body", "null")) for one in results if one["outcome"] == "done"]

    def was_kept(self, lease: Lease, until: float) -> bool:
        """Whether no node can have gone without its renewal for the length of a lease."""
        spans = sorted([lease.given, *(one for one in lease.renewals if one[1] < until)])
        for (begin, _), (_, end) in itertools.pairwise([*spans, (until, until)]):
            paused = sum(max(0, min(end, to) - max(begin, since)) for since, to in self.pauses)
            # The node's clock moves in twentieths of a lease.
            if end - begin - paused > LEASE * 0.9:
                return False
        return True

    def faults(self, gid: str) -> list[str]:
        def is_running(lease: Lease, at: float) -> bool:
            return at < lease.reported_at and self.was_kept(lease, at)

        leases = self.by_gid[gid]
        found = [f"{one.call} was lost" for one in leases if is_running(one, one.lost_at)]
        for first, second in itertools.permutations(leases, 2):
            must_wait = first.call[1] == second.call[1] or second.call[2] == "undo"
            is_later = first.given[1] < second.given[0]
            if must_wait and is_later and is_running(first, second.given[1]):
                found.append(f"{second.call} began beside {first.call}")
        return found

    def _pass(self, request: Request, url: str) -> httpx.Response:
        if not request.path.endswith(":poll"):
            return request.send(url)
        poll, is_spread = json.loads(request.body), self._topology.kind == "spread"
        # A spread cluster responds without a silent share after a quarter of a lease.
        # With a shorter wait, a quick response shows that each share has got its renewals.
        if is_spread and poll.get("running"):
            poll["wait_ms"] = min(poll.get("wait_ms", 0), LEASE * 1000 // 6)
        sent_at = time.monotonic()
        with self._lock:
            running = [self._by_name[it] for it in poll.get("running") or [] if it in self._by_name]
            results = poll.get("results") or []
            was_silent = poll.get("silent_ms", 0) >= LEASE * 1000
            held = [it["lease"] for it in results if self._note_result(it, sent_at, was_silent)]
        poll["results"] = [result for result in results if result["lease"] not in held]
        if held and not poll["results"] and not running:
            # Otherwise the repeated reports would take most of the processor.
            time.sleep(0.4)
            return httpx.Response(200, json={"lease_ms": LEASE * 1000, "send_again": held})
        response = replace(request, body=json.dumps(poll).encode()).send(url)
        if not response.is_success:
            return response
        orders, span = response.json(), (sent_at, time.monotonic())
        is_sure = not is_spread or span[1] - sent_at < LEASE / 4
        with self._lock:
            for lease in running:
                lease.named_at = max(lease.named_at, sent_at)
                lease.renewals += [span] * is_sure
            self._note_orders(orders, span)
        for call in orders.get("calls", []):
            if gate := self._gates.pop(call["gid"], None):
                gate.hold()
        return httpx.Response(
            200, json=orders | {"send_again": orders.get("send_again", []) + held}
        )

    def _note_result(self, result: Json, now: float, was_silent: bool) -> bool:
        """Whether it is held."""
        if not (lease := self._by_name.get(result["lease"])):
            return False
        if result["outcome"] in ("done", "refused") and lease.call in self._to_hold:
            lease.is_held = True
            self._to_hold.pop(lease.call).set()
        if not lease.is_held:
            lease.result, lease.reported_at = result, min(lease.reported_at, now)
            if result.get("needs_undo") and (result["outcome"] != "refused" or was_silent):
                lease.is_late = True
        return lease.is_held

    def _note_orders(self, orders: Json, span: Span) -> None:
        for call in orders.get("calls", []):
            lease = Lease((call["gid"], call["step"], call["verb"]), span)
            self._by_name[call["lease"]] = lease
            self.by_gid[call["gid"]].append(lease)
        for stop in orders.get("stop", []):
            if stop["reason"] == "lost" and (lease := self._by_name.get(stop["lease"])):
                lease.lost_at = min(lease.lost_at, span[1])
