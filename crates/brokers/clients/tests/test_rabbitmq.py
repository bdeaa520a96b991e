import json
import os

import pytest
from celery import Celery
from every_broker import EveryBroker
from node import unique, until
from rabbitmq_client import RabbitMQ


@pytest.fixture
def bus():
    return RabbitMQ(os.environ["HANDFAST_TEST_RABBITMQ"])


class TestRabbitMQ(EveryBroker):
    pass


def relay(exchange, **more):
    return {"resource": "events", "publish": "bus", "to": exchange + "/order.{{type}}", **more}


def numbers(bus, queue, count):
    return [json.loads(bus.take(queue)[2])["data"] for _ in range(count)]


def test_properties_that_are_no_text_stop_nothing_and_are_held_whole(node, bus):
    exchange, odd = unique(), b"\x9f\x1c"
    queue = bus.bind(bus.create(), exchange, "#")
    texts = ["correlation_id", "message_id", "type", "reply_to", "app_id", "content_encoding"]
    for n, name in enumerate(texts):
        bus.send(queue, json.dumps({"n": n}), **{name: odd})
    bus.send(queue, '{"n": 6}', headers={odd: {odd: [odd]}})
    bus.send(odd, '{"n": 7}', exchange=exchange)
    properties = {"correlation_id": odd * 127, "type": "T", "priority": 3, "timestamp": 17}
    bus.send("a.b", "no JSON", exchange=exchange, headers={"path": ["a", 1]}, **properties)
    node.start(bus.url, pay={"from": queue, "append": "pay"})
    assert [event["data"]["n"] for event in node.events("pay", 8)] == list(range(8))
    [held] = node.events("handfast-held:", 1)
    assert dict(held["data"]["headers"]) == {"path": '["a",1]'}
    assert dict(held["data"]["properties"]) == {
        "exchange": exchange,
        "routing_key": "a.b",
        "correlation_id": "0x" + "9f1c" * 127,
        "delivery_mode": "2",
        "priority": "3",
        "timestamp": "17",
        "type": "T",
    }


def test_two_equal_tasks_of_celery_are_two_messages(node, bus):
    queue, celery = unique(), Celery(broker=bus.url)
    with celery.connection() as connection:
        send = celery.send_task
        ids = [send("ship", [7], queue=queue, connection=connection).id for _ in range(2)]
    where = {"id": "{{properties.correlation_id}}", "type": "{{headers.task}}"}
    node.start(bus.url, tasks={"from": queue, "append": "item-{{data.0.0}}", **where})
    got = [(event["stream"], event["type"], event["id"]) for event in node.events("item-", 2)]
    assert got == [("item-7", "ship", id) for id in ids]


def test_a_message_without_an_id_is_parked_if_it_may_have_been_handled(node, bus, desk):
    queue = bus.create()
    node.start(bus.url, desk.resources)
    node.apply_saga()
    desk.is_open.clear()
    bus.send(queue, "{}")
    node.start(bus.url, desk.resources, sales={"from": queue, "run": "order"})
    desk.bodies(1)
    node.kill()
    desk.is_open.set()
    # As after a kill between this note and the acknowledgement.
    notes = node.directory / "data/subscriptions.json"
    noted = json.loads(notes.read_text())
    noted["sales"]["given"][0]["is_handled"] = True
    notes.write_text(json.dumps(noted))
    node.restart()
    [parked] = node.group("sales", lambda group: group["parked"])["failing"]
    assert ("an equal message" in parked["reason"], desk.bodies(1)) == (True, [{}])
    node.api("POST /v1/groups/sales:retry", {})
    assert desk.bodies(2) == [{}, {}]


def test_a_stream_keeps_its_order_in_a_queue_and_parks_at_a_type_without_one(node, bus):
    exchange = unique()
    queue = bus.bind(bus.bind(bus.create(), exchange, "order.A"), exchange, "order.B")
    node.start(bus.url)
    node.append(*({"stream": "s", "type": "BAC"[n % 3], "data": n} for n in range(60)))
    lenient = relay(exchange, unrouted="skip")
    node.start(bus.url, out=lenient)
    assert numbers(bus, queue, 40) == [n for n in range(60) if n % 3 != 2]
    assert node.group("out", lambda group: group["lag"] == 0)["parked"] == 0
    assert '{subscription="out",result="unrouted"} 20\n' in node.metrics()

    node.start(bus.url, out=lenient, strict=relay(exchange, attempts=1))
    [parked] = node.group("strict", lambda group: group["parked"])["failing"]
    assert (parked["position"], "order.C" in parked["reason"]) == (3, True)


def test_a_full_queue_floods_no_other(node, bus):
    exchange, limit = unique(), {"x-max-length": 5, "x-overflow": "reject-publish"}
    full = bus.bind(bus.create(**limit, **{"x-queue-type": "classic"}), exchange, "order.A")
    other, apart = (
        bus.bind(bus.create(), exchange, "order.A"),
        bus.bind(bus.create(), exchange, "*.B"),
    )
    node.start(bus.url)
    node.append(*({"stream": "s", "type": "A", "data": n} for n in range(50)))
    node.start(bus.url, out=relay(exchange))
    until(lambda: bus.depth(other) >= 53)
    assert numbers(bus, other, 53) == [*range(50), 5, 5, 5]
    assert "full" in node.group("out", lambda group: "trouble" in group)["trouble"]
    node.append({"stream": "t", "type": "B", "data": 0})
    assert numbers(bus, apart, 1) == [0]

    bus.channel.queue_delete(full)
    node.group("out", lambda group: group["lag"] == 0 and "trouble" not in group)
    assert [n for n in numbers(bus, other, bus.depth(other)) if n != 5] == list(range(6, 50))
