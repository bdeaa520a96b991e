"""A broker and the node are killed under load. Each test starts a broker of its own."""

import json
import threading
from itertools import count

import pytest
from kafka_client import Kafka
from nats_client import Nats
from node import until
from private import private
from rabbitmq_client import RabbitMQ


@pytest.mark.parametrize("client", [Kafka, RabbitMQ, Nats])
def test_every_acknowledged_message_is_handled_once(node, client):
    acknowledged, ends = [], threading.Event()

    def produce():
        bus = None
        for n in count():
            try:
                bus = bus or client(url)
                bus.send(name, json.dumps({"n": n}))
                acknowledged.append(n)
            except Exception:
                bus = None
            if ends.wait(0.005 if bus else 0.2):
                return

    def goes_on():
        stored = len(node.events("s"))
        node.events("s", max(stored, len(acknowledged)) + 100)

    with private("--brokers", client.__name__.lower()) as servers:
        url = servers.url
        name = client(url).create()
        if client is RabbitMQ:
            servers.write_rabbitmq_queues()
        node.start(url, copy={"from": name, "append": "s"})
        producer = threading.Thread(target=produce, daemon=True)
        producer.start()
        try:
            goes_on()
            servers.do("crash")
            goes_on()
            node.restart()
            goes_on()
        finally:
            ends.set()
        producer.join()
        until(lambda: {it["data"]["n"] for it in node.events("s")} >= set(acknowledged))
        node.has_read_all("copy")
    stored = [event["data"]["n"] for event in node.events("s")]
    assert len(stored) == len(set(stored))
