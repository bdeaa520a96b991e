"""What holds on a cluster of three. The file of a broker has the fixtures `cluster` and `bus`."""

import json
import threading
from itertools import count

from node import until

KEYS = 6


def deliver(node, gid, to, key, data):
    message = {"to": to, "format": "plain", "data": data}
    branch = {"name": "m", "resource": "bus", "kind": "deliver", "message": message}
    request = {"gid": gid, "branches": [{**branch, "order_key": key}]}
    return node.api("POST /v1/transactions", request)


def is_delivered(node, gid):
    return node.api(f"GET /v1/transactions/{gid}").get("state") == "committed"


class Traffic:
    """The node delivers to `outgoing`, and the stock client publishes to `incoming`."""

    def __init__(self, node, connect, outgoing, incoming):
        self.node, self.connect, self.outgoing, self.incoming = node, connect, outgoing, incoming
        self.rounds, self.published, self.ends = 0, [], threading.Event()
        self.threads = [threading.Thread(target=it) for it in (self.deliver, self.publish)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends.set()
        for thread in self.threads:
            thread.join()

    def deliver(self):
        while not self.ends.wait(0.2):
            try:
                answers = [
                    deliver(
                        self.node, f"{key}-{self.rounds}", self.outgoing, key, [key, self.rounds]
                    )
                    for key in map(str, range(KEYS))
                ]
            except OSError:
                continue
            self.rounds += all(answer.get("outcome") == "committed" for answer in answers)

    def publish(self):
        bus = None
        for n in count():
            try:
                bus = bus or self.connect()
                bus.send(self.incoming, json.dumps(n), key=str(n))
                self.published.append(n)
            except Exception:
                bus = None
            if self.ends.wait(0.1):
                return

    def goes_on(self):
        """Waits until messages that are younger than this call have gone both ways."""
        later, published = self.rounds + 1, len(self.published)
        for key in range(KEYS):
            until(lambda key=key: is_delivered(self.node, f"{key}-{later}"))
        until(lambda: len(self.published) > published + 5)
        self.node.events("s", len(self.published))


class EveryCluster:
    # Whether a message never precedes a copy of an earlier one with its key.
    keeps_order_of_copies = True

    def test_a_killed_leader_a_lost_first_address_and_a_rolling_restart(self, node, cluster, bus):
        outgoing, incoming = bus.create_replicated(), bus.create_replicated()
        node.start(cluster.url, copy={"from": incoming, "append": "s"})
        with Traffic(node, lambda: type(bus)(cluster.url), outgoing, incoming) as traffic:
            traffic.goes_on()
            with cluster.killed(bus.leader(outgoing)):
                traffic.goes_on()
            bus.await_replicas(outgoing, incoming)
            for number in range(3):
                cluster.do("stop", number)
                if number == 0:
                    node.restart()
                traffic.goes_on()
                cluster.do("start", number)
                bus.await_replicas(outgoing, incoming)
            traffic.goes_on()

        until(lambda: {it["data"] for it in node.events("s")} >= set(traffic.published))
        stored = [event["data"] for event in node.events("s")]
        assert len(stored) == len(set(stored))
        until(lambda: not node.api("GET /v1/transactions?state=committing")["transactions"])
        arrived = [json.loads(body) for body in bus.read_all(outgoing)]
        for key in map(str, range(KEYS)):
            numbers = [number for of, number in arrived if of == key]
            firsts = list(dict.fromkeys(numbers))
            assert firsts == list(range(len(firsts))) and len(firsts) >= traffic.rounds
            assert numbers == sorted(numbers) or not self.keeps_order_of_copies
