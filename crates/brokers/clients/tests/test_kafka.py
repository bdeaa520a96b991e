import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from confluent_kafka import Producer
from every_broker import BrokerWithPositions
from every_cluster import deliver, is_delivered
from kafka_client import Kafka
from node import unique, until

HERE = Path(__file__).parent.parent


@pytest.fixture(scope="module")
def bus():
    return Kafka(os.environ["HANDFAST_TEST_KAFKA"])


class TestKafka(BrokerWithPositions):
    pass


def test_what_waits_behind_a_transaction_is_lag_and_its_marks_are_not(node, bus):
    topic, producer = bus.create(), Producer({**bus.settings, "transactional.id": unique()})
    producer.init_transactions()
    for body, end in [("1", producer.commit_transaction), ("2", producer.abort_transaction)]:
        producer.begin_transaction()
        producer.produce(topic, body)
        producer.flush()
        end()
    node.start(bus.url, copy={"from": topic, "append": "s"})
    node.has_read_all("copy")
    producer.begin_transaction()
    producer.produce(topic, "3")
    producer.flush()
    bus.send(topic, "4")
    node.group("copy", lambda group: group.get("broker_lag") == 2)
    producer.abort_transaction()
    assert [event["data"] for event in node.events("s", 2)] == [1, 4]
    node.has_read_all("copy")


def test_binary_keys_and_those_of_a_schema_registry_can_be_named(node, bus):
    topic = bus.create()
    for key in [b"\0\0\0\x09", b'\0\0\0\0\x08"a"', b'\0\0\0\0\xff"b"', b"null"]:
        bus.send(topic, '{"schema": "v1", "payload": 1}', key=key)
    node.start(bus.url, copy={"from": topic, "id": "{{key}}", "append": "s", "attempts": 1})
    assert [event["id"] for event in node.events("s", 3)] == ["0x00000009", "a", "b"]
    assert node.events("s")[0]["data"] == {"schema": "v1", "payload": 1}
    assert "`key`" in node.group("copy", lambda group: group["parked"])["failing"][0]["reason"]


def test_a_compacted_topic_takes_a_delivery_only_with_a_key(node, bus):
    message = {"to": bus.create(**{"cleanup.policy": "compact"}), "format": "plain", "data": 1}
    node.start(bus.url)
    assert "`key`" in node.deliver(message)["cure"]
    assert node.deliver({**message, "key": "k"})["outcome"] == "committed"
    assert bus.take(message["to"])[0] == "k"


@contextmanager
def debezium(directory, database, table, kafka):
    """The outbox router, with no memory of an earlier run."""
    settings = f"""
        name=outbox
        connector.class=io.debezium.connector.postgresql.PostgresConnector
        offset.storage=org.apache.kafka.connect.storage.MemoryOffsetBackingStore
        plugin.name=pgoutput
        database.hostname={database.hostname}
        database.port={database.port}
        database.user={database.username}
        database.dbname={table}
        slot.name={table}
        topic.prefix=shop
        table.include.list=public.outbox
        transforms=outbox
        transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
        transforms.outbox.route.tombstone.on.empty.payload=true
        transforms.outbox.table.fields.additional.placement=type:header:eventType
    """
    (directory / "outbox.properties").write_text(settings)
    (directory / "hosts").write_text("127.0.0.1 localhost\n")
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djdk.net.hosts.file=hosts"]
    java += ["-cp", HERE / "jars/*", HERE / "OutboxRouter.java", "outbox.properties", kafka.hosts]
    with subprocess.Popen(java, cwd=directory) as engine:
        try:
            yield engine
        finally:
            engine.kill()


def test_debeziums_outbox_router_works_with_settings_alone(node, bus, desk, tmp_path):
    server, name = urlsplit(os.environ["HANDFAST_TEST_POSTGRES"].split(",")[0]), unique()

    def sql(statement, database=name):
        psql = ["psql", "-XAtq", "-c", statement, server._replace(path=database).geturl()]
        return subprocess.run(psql, check=True, capture_output=True, text=True).stdout.strip()

    def place(payload):
        sql(f"INSERT INTO outbox VALUES (gen_random_uuid(), '{name}', 'o-1', 'Placed', {payload})")

    def has_counted(result, count):
        line = f'{{subscription="orders",result="{result}"}} {count}\n'
        until(lambda: line in node.metrics() or engine.poll() is not None)
        assert engine.poll() is None

    sql(f"CREATE DATABASE {name}", "postgres")
    columns = "id uuid PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb"
    sql(f"CREATE TABLE outbox ({columns})")
    where = {"id": "{{headers.id}}", "type": "{{headers.eventType}}", "correlationid": "{{key}}"}
    where["from"] = bus.create(f"outbox.event.{name}")
    copy = {**where, "append": "order-{{correlationid}}"}
    orders = {**where, "run": "order", "start": "start"}
    node.start(bus.url, desk.resources, orders=orders, copy=copy)
    node.apply_saga()
    try:
        place("""'{"item": "tea"}'""")
        with debezium(tmp_path, server, name, bus) as engine:
            has_counted("done", 1)
            place("""'{"item": "tea"}'""")
            place("NULL")
            has_counted("ignored", 1)
        # It takes a new snapshot of the table, and so sends every row again.
        with debezium(tmp_path, server, name, bus) as engine:
            has_counted("repeated", 2)
    finally:
        slot = f"FROM pg_replication_slots WHERE slot_name = '{name}'"
        until(lambda: sql(f"SELECT count(*) {slot} AND active") == "0")
        sql(f"SELECT pg_drop_replication_slot(slot_name) {slot}")
    assert desk.bodies(2) == [{"item": "tea"}] * 2
    assert [node.has_read_all(group)["parked"] for group in ["orders", "copy"]] == [0, 0]
    got = {(it["stream"], it["type"], it["id"]) for it in node.events("order-")}
    ids = sql("SELECT id FROM outbox WHERE payload IS NOT NULL").split()
    assert got == {("order-o-1", "Placed", id) for id in ids}


def test_a_crash_of_the_node_repeats_no_delivery_after_a_later_one(node, bus):
    to, many = bus.create(), 240
    node.start(bus.url)
    assert "code" not in node.api("POST /v1/suspensions", {"resource": "bus"})
    for n in range(many):
        deliver(node, f"n{n}", to, "key", n)
    node.api("POST /v1/suspensions:resume", {"resource": "bus"})
    for n in range(0, many, 60):
        until(lambda n=n: is_delivered(node, f"n{n}"))
        node.restart()
    until(lambda: is_delivered(node, f"n{many - 1}"))
    numbers = [int(body) for body in bus.read_all(to)]
    assert numbers == sorted(numbers) and set(numbers) == set(range(many))


def test_a_relay_to_a_missing_topic_says_so_and_goes_on_when_it_exists(node, bus):
    to = unique()
    node.start(bus.url, out={"resource": "events", "publish": "bus", "to": to})
    node.append(*({"stream": f"s{n}", "type": "Paid"} for n in range(300)))
    group = node.group("out", lambda group: "trouble" in group)
    assert "does not take events" in group["trouble"] and not group.get("failing")
    bus.create(to)
    node.group("out", lambda group: group["lag"] == 0 and "trouble" not in group)
    assert len(bus.read_all(to)) == 300
