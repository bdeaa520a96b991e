"""RabbitMQ on three nodes."""

import json

import pytest
from every_cluster import EveryCluster
from node import unique, until
from private import private
from rabbitmq_client import RabbitMQ


@pytest.fixture(scope="module")
def cluster():
    with private("--cluster", "rabbitmq") as cluster:
        yield cluster


@pytest.fixture
def bus(cluster):
    return RabbitMQ(cluster.url)


class TestRabbitMQ(EveryCluster):
    keeps_order_of_copies = False


@pytest.mark.parametrize("exchange", ["", "orders"])
@pytest.mark.parametrize(
    "arguments", [{"x-queue-type": "classic"}, {"x-quorum-initial-group-size": 1}]
)
def test_only_the_streams_that_need_a_dead_queue_wait(node, cluster, bus, arguments, exchange):
    up, down = bus.create(), RabbitMQ(cluster.urls[2]).create(unique(), **arguments)
    for queue in (up, down) if exchange else ():
        bus.bind(queue, exchange, queue)
    relay = {
        "resource": "events",
        "publish": "bus",
        "to": exchange + "/{{type}}",
        "format": "plain",
    }
    node.start(cluster.url, out=relay)
    node.append({"stream": "a", "type": down, "data": 0})
    node.group("out", lambda group: group["lag"] == 0)
    assert bus.read_all(down) == [b"0"]
    # More events than a group reads ahead.
    many = 6000
    cluster.write_rabbitmq_queues(2)
    with cluster.killed(2):
        node.append(*({"stream": "a", "type": it, "data": n} for n, it in [(1, down), (2, up)]))
        for first in range(3, many + 3, 1000):
            numbers = range(first, first + 1000)
            node.append(*({"stream": f"b{n % 7}", "type": up, "data": n} for n in numbers))
        until(lambda: bus.depth(up) >= many)
        group = node.group("out", lambda group: "some streams" in group.get("trouble", ""))
        assert [(it["key"], it.get("parked_at_ms")) for it in group["failing"]] == [("a", None)]
        assert sorted(map(json.loads, bus.read_all(up))) == list(range(3, many + 3))
    node.group("out", lambda group: group["lag"] == 0 and "trouble" not in group)
    assert b"1" in bus.read_all(down) and bus.read_all(up) == [b"2"]
