"""Work for a node, since many series begin only when there is something to count."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from servers import Servers, call

ADD = ["UPDATE account SET balance = balance + 1 WHERE id = $1", [1], {"rows": 1}]
STEP = {"name": "book", "resource": "shop", "kind": "step", "do": "PUT /bookings"}
FLOW = {
    "flow": "order",
    "start": "Ordered",
    "expect": {"Ordered": {"one_of": ["Paid"], "within_ms": 3_600_000}},
    "completed": ["Paid"],
}


class Work:
    """Sends everything to the standby, which forwards it."""

    def __init__(self, servers: Servers) -> None:
        self.servers, self.round = servers, 0
        self.send("PUT", "flows/order", FLOW)
        self.send("PUT", "sagas/trip", {"name": "trip", "version": 1, "branches": [STEP]})

    def send(
        self, method: str, path: str, body: Any, may_fail: bool = False, address: str = ""
    ) -> Any:
        url = f"http://{address or self.servers.standby}/v1/{path}"
        status, text = call(method, url, body, self.servers.tokens["operator"])
        if not (200 <= status < 300 or (may_fail and status in (409, 503))):
            raise SystemExit(f"{method} {path}: {status} {text}")
        return json.loads(text or "null")

    def transaction(self, name: str, sql: Any, may_fail: bool = False, **fields: Any) -> str:
        gid = f"{name}-{self.round}"
        branches = [{"name": "pay", "resource": "bank", "sql": [sql]}]
        body = {"gid": gid, "branches": branches, "timeout_ms": 30_000, "ack": "applied", **fields}
        self.send("POST", "transactions", body, may_fail)
        return gid

    @contextmanager
    def prepared_branch(self) -> Iterator[None]:
        gid = self.transaction("prepared", ADD, hold=True)
        # The node notices it at its next search, which this starts.
        self.send("POST", "resources/bank:check", {})
        yield
        self.send("POST", f"transactions/{gid}:commit", {})

    def contend(self, name: str, sql: Any, **fields: Any) -> None:
        """Behind a transaction that is held, two wait, and one gives up."""
        held = self.transaction(f"{name}-held", sql, hold=True, **fields)
        waiters = [f"{name}-first", f"{name}-second"]
        for waiter in waiters:
            self.transaction(waiter, sql, wait="none", **fields)
        self.transaction(f"{name}-hasty", sql, may_fail=True, timeout_ms=100, **fields)
        self.send("POST", f"transactions/{held}:commit", {})
        # A repeated request waits for the outcome.
        for waiter in waiters:
            self.transaction(waiter, sql, may_fail=True, **fields)

    def pause_run(self) -> None:
        """Leaves a run that waits for an operator, and has a deadline."""
        step = STEP | {"do": "PUT /500", "retry": {"attempts": 1}, "on_exhausted": "pause"}
        saga = {"name": "bug", "version": 1, "deadline": "1h", "branches": [step]}
        self.send("PUT", "sagas/bug", saga)
        self.send("POST", "sagas/bug:run", {"gid": "paused", "wait": "none"})

    def more(self) -> None:
        """Does a little of everything."""
        self.round += 1
        name = f"order-{self.round}"
        self.contend("row", ADD)
        self.contend("table", ["UPDATE account SET balance = 0"], isolation="serializable")
        self.send("POST", "sagas/trip:run", {"gid": name})
        self.send("POST", "workers/workers:poll", {"worker": "idle", "sagas": ["idle@1"]})
        call("GET", f"http://{self.servers.standby}/v1/locks", token="unknown")
        cut = self.send("POST", "cuts", {"resources": ["bank"]})
        self.send("DELETE", f"cuts/{cut['id']}", None)
        self.send("POST", f"locks/{name}:acquire", {"ttl_ms": 600_000})
        events = {"events": [{"stream": name, "type": "Ordered"}]}
        position = self.send("POST", "events:append", events)["position"]
        self.send("PUT", "projections/paid", {"version": 1, "position": position, "live": True})
