"""A broker and the node are killed under load. Each test starts a broker of its own."""

import json
import re
import signal
import subprocess
import threading
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import pytest
from kafka_client import Kafka
from nats_client import Nats
from node import HANDFAST, until
from rabbitmq_client import RabbitMQ


@contextmanager
def private(kind):
    """The address and the directory of a new broker."""
    command = [Path(HANDFAST).with_name("xtask"), "servers", "--brokers", kind]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as servers:
        try:
            said = ""
            for line in servers.stdout:
                said += line
                if line.startswith("export"):
                    break
            yield re.search(r"'(\w+://.*)'", said)[1], Path(re.search(r" in (.*)", said)[1])
        finally:
            servers.send_signal(signal.SIGINT)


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

    with private(client.__name__.lower()) as (url, directory):
        name = client(url).create()
        if client is RabbitMQ:
            # It writes its list of queues late, and a kill before that loses them.
            sync = ["sh", "ctl", "eval", "[dets:sync(Table) || Table <- dets:all()]."]
            subprocess.run(sync, cwd=directory, check=True)
        node.start(url, copy={"from": name, "append": "s"})
        producer = threading.Thread(target=produce, daemon=True)
        producer.start()
        try:
            goes_on()
            (directory / "crash").touch()
            until(lambda: not (directory / "crash").exists())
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
