"""Kafka on three brokers."""

import pytest
from every_cluster import EveryCluster, deliver, is_delivered
from kafka_client import Kafka
from node import until
from private import private


@pytest.fixture(scope="module")
def cluster():
    with private("--cluster", "kafka") as cluster:
        yield cluster


@pytest.fixture
def bus(cluster):
    return Kafka(cluster.url)


class TestKafka(EveryCluster):
    pass


def test_only_the_partitions_that_need_a_dead_broker_wait(node, cluster, bus):
    incoming = bus.create_replicated([[0], [1], [2]], **{"min.insync.replicas": "1"})
    outgoing = bus.create_replicated([[0, 1], [0, 2]])
    # Java's producer sends these keys to the partitions 0 and 1.
    works, waits = "a", "d"
    subscriptions = {
        "copy": {"from": incoming, "append": "s"},
        "new": {"from": incoming, "append": "t"},
    }
    node.start(cluster.url, copy=subscriptions["copy"])
    node.has_read_all("copy")
    node.kill()
    bus.send(incoming, "2", partition=2)
    with cluster.killed(2):
        until(lambda: len(bus.partitions(outgoing)[1].isrs) == 1)
        node.start(cluster.url, **subscriptions)
        for at in (0, 1):
            bus.send(incoming, str(at), partition=at)
        for stream in "st":
            assert sorted(event["data"] for event in node.events(stream, 2)) == [0, 1]
        cause = f"partition 2 of `{incoming}` has no leader"
        node.group("copy", lambda group: cause in group.get("trouble", ""))

        deliver(node, "waits", outgoing, waits, 1)
        deliver(node, "works", outgoing, works, 0)
        until(lambda: is_delivered(node, "works"))
        cause = "too few replicas are in sync"
        until(lambda: cause in node.command("tx", "show", "waits"))
        assert cause in node.command("status")

        node.start(cluster.url, replies=incoming)
        until(lambda: "some replies cannot be read" in node.command("status"))
        node.start(cluster.url, **subscriptions)

    assert node.events("s", 3)[2]["data"] == node.events("t", 3)[2]["data"] == 2
    node.group("copy", lambda group: "trouble" not in group and group.get("broker_lag") == 0)
    until(lambda: is_delivered(node, "waits") and cause not in node.command("status"))
    assert sorted(bus.read_all(outgoing)) == [b"0", b"1"]
