"""Prints how long a message waits in Kafka for a subscription, and for librdkafka."""

import random
import tempfile
import threading
import time
from pathlib import Path
from statistics import median

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from kafka_client import Kafka
from node import PATIENCE_SECONDS, Node
from private import private

WARM_UP, MESSAGES = 200, 90


def waits_ms(bus, node, replicas):
    """The medians for the node and for librdkafka, from the producer's call."""
    topic, received = bus.create_replicated(replicas), {}
    node.start(bus.url, **{topic: {"from": topic, "append": topic}})

    def consume():
        consumer = Consumer({**bus.settings, "group.id": "peer", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, at, OFFSET_BEGINNING) for at in range(3)])
        while len(received) < WARM_UP + MESSAGES:
            message = consumer.poll(PATIENCE_SECONDS)
            received[int(message.value())] = time.time() * 1000
        consumer.close()

    peer = threading.Thread(target=consume)
    peer.start()
    node.has_read_all(topic)
    sent = {}
    for n in range(WARM_UP + MESSAGES):
        time.sleep(random.uniform(0.05, 0.3) if n >= WARM_UP else 0)
        sent[n] = time.time() * 1000
        bus.send(topic, str(n), partition=n % 3)
    peer.join()
    stored = {event["data"]: event["at_ms"] for event in node.events(topic, len(sent))}
    timed = range(WARM_UP, len(sent))
    return [median(times[n] - sent[n] for n in timed) for times in (stored, received)]


with private("--cluster", "kafka") as cluster, tempfile.TemporaryDirectory() as directory:
    bus, node = Kafka(cluster.url), Node(Path(directory))
    try:
        one, _ = waits_ms(bus, node, [[0, 1, 2]] * 3)
        three, peer = waits_ms(bus, node, [[0, 1, 2], [1, 2, 0], [2, 0, 1]])
    finally:
        node.launcher.close()
    print(f"three leaders: {three:.1f} ms")
    print(f"one leader: {one:.1f} ms, ratio {three / one:.2f}")
    print(f"librdkafka with three leaders: {peer:.1f} ms, ratio {three / peer:.2f}")
