"""What holds at each broker. The file of a broker has the fixture `bus`."""

import json
import re

import pytest
from cloudevents.core.v1.event import CloudEvent
from node import until

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"


class EveryBroker:
    def test_plain_json_goes_out_with_its_key_and_headers(self, node, bus):
        to = bus.create()
        node.start(bus.url)
        message = {
            "to": to,
            "format": "plain",
            "key": "{{input.id}}",
            "headers": {"eventType": "OrderPlaced", "note": "{{input.note}}"},
            "data": {"id": "{{input.id}}"},
        }
        for change, cause in [
            ({"headers": {"Nats-Rollup": "all"}}, "Nats-Rollup"),
            ({"headers": {"note": "{{input.lines}}"}}, "control character"),
            ({"format": "binary"}, "type"),
        ]:
            refusal = node.deliver({**message, **change}, id=7, note="", lines="a\r\nb: c")
            assert cause in refusal["detail"], refusal
        assert node.deliver(message, id=7, note="für {{you}}")["outcome"] == "committed"
        key, headers, body = bus.take(to)
        assert (key, json.loads(body)) == ("7", {"id": 7})
        wanted = {"eventType": "OrderPlaced", "note": "für {{you}}"}
        assert headers == {**headers, **wanted, "content-type": "application/json"}

    @pytest.mark.parametrize("format", ["structured", "binary"])
    def test_the_cloudevents_sdk_reads_deliveries_and_relayed_events(self, node, bus, format):
        delivered, relayed = bus.create(), bus.create()
        out = {"resource": "events", "publish": "bus", "to": relayed, "format": format}
        node.start(bus.url, out=out)
        message = {"to": delivered, "format": format, "type": "Placed", "subject": 'é "1" %41'}
        node.deliver({**message, "key": "k", "data": {"n": 1}})
        event = bus.take_event(delivered)
        assert (event.get_type(), event.get_subject()) == ("Placed", message["subject"])
        assert (event.get_data(), event.get_extension("key")) == ({"n": 1}, None)

        metadata = {"source": "/bus/orders.> ", "correlationid": "c"}
        node.append({"stream": "s", "type": "Paid", "id": "e-1", "data": [2], "metadata": metadata})
        event = bus.take_event(relayed)
        assert (event.get_id(), event.get_source()) == ("e-1", "/bus/orders.%3E%20")
        assert (event.get_data(), event.get_extension("correlationid")) == ([2], "c")

    def test_a_relay_writes_plain_json(self, node, bus):
        to = bus.create()
        form = {"format": "plain", "key": "{{data.order}}", "headers": "eventType: {{type}}"}
        node.start(bus.url, out={"resource": "events", "publish": "bus", "to": to, **form})
        node.append({"stream": "s", "type": "Paid", "data": {"order": "o-1"}})
        key, headers, body = bus.take(to)
        assert (key, headers["eventType"], json.loads(body)) == ("o-1", "Paid", {"order": "o-1"})

    def test_a_first_event_of_the_sdk_needs_no_correlationid(self, node, bus):
        name = bus.create()
        attributes = {"id": "e%41", "source": "/shop", "type": "Placed"}
        bus.send_event(
            name, CloudEvent({**attributes, "datacontenttype": "application/json"}, {"n": 1})
        )
        node.start(bus.url, orders={"from": name, "append": "order-{{correlationid}}"})
        [event] = node.events("order-", 1)
        assert (event["stream"], event["id"], event["data"]) == ("order-e%41", "e%41", {"n": 1})

    def test_attributes_come_from_headers_and_the_key(self, node, bus):
        name = bus.create()
        for id, kind, body in [
            ("1", "A", "1"),
            ("1", "A", "1"),
            ("2", "B", b"\xff"),
            ("3", "A", "1"),
        ]:
            bus.send(name, body, key="o-1", headers={"id": id, "eventType": kind})
        bus.send(name, "4", key="o-1", headers={"eventType": "A"})
        where = {
            "id": "{{headers.id}}",
            "type": "{{headers.eventType}}",
            "correlationid": "{{key}}",
        }
        node.start(
            bus.url, orders={"from": name, "append": "s", "types": "A", "attempts": 1, **where}
        )
        [parked] = node.group("orders", lambda group: group["parked"])["failing"]
        assert "headers.id" in parked["reason"]
        got = [
            (it["id"], it["type"], it["metadata"]["correlationid"]) for it in node.events("s", 2)
        ]
        assert got == [("1", "A", "o-1"), ("3", "A", "o-1")]

    def test_equal_messages_each_run_once_and_show_as_lag(self, node, bus, desk):
        name = bus.create()
        node.start(bus.url, desk.resources)
        node.apply_saga()
        desk.is_open.clear()
        headers = {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}
        bus.send(name, *['{"item": "tea"}'] * 300, headers=headers)
        sales = {"from": name, "run": "order", "start": "start"}
        # The first run fills the node, so the first batch stays at the broker.
        node.start(bus.url, desk.resources, settings=["open_max = 1"], sales=sales)
        assert node.group("sales", lambda group: "broker_lag" in group)["lag"] >= 300
        assert 'handfast_group_lag{group="sales"} 30' in node.metrics()
        until(lambda: re.search(r"sales +300\n", node.command("status")))

        # Its batch is not acknowledged, and comes again.
        desk.bodies(1)
        node.start(bus.url, desk.resources, sales=sales)
        desk.is_open.set()
        desk.bodies(300)
        assert node.has_read_all("sales")["parked"] == 0
        assert desk.bodies(300) == [{"item": "tea"}] * 300
        assert all(TRACE in headers["traceparent"] for headers, _ in desk.calls.values())

    def test_a_flow_waits_until_its_subscription_has_read_the_broker(self, node, bus):
        name = bus.create()
        subscription = {"from": name, "append": "order-{{correlationid}}"}
        node.start(re.sub(r":\d+(/|$)", r":1\1", bus.url), orders=subscription)
        expect = {"Created": {"one_of": ["Paid"], "within_ms": 1}}
        cancel = {"resource": "events", "message": {"type": "Cancel", "to": "cancelled"}}
        flow = {"flow": "order", "start": "Created", "completed": ["Paid"]}
        node.api("PUT /v1/flows/order", {**flow, "expect": expect, "on_overdue": cancel})
        node.append(*({"stream": "s", "type": "Created", "id": id} for id in ["paid", "unpaid"]))
        bus.send(name, json.dumps({"type": "Paid", "correlationid": "paid"}))
        assert "`orders`" in until(lambda: node.api("GET /v1/flows/order").get("trouble"))
        assert node.events("cancelled") == []

        node.start(bus.url, orders=subscription)
        [cancelled] = node.events("cancelled", 1)
        assert cancelled["metadata"]["correlationid"] == "unpaid"
        run = node.api("GET /v1/flows/order/runs/paid")
        assert (run["state"], run.get("was_overdue", False)) == ("completed", False)


class BrokerWithPositions(EveryBroker):
    def test_a_destination_that_is_made_again_is_read_whole_after_a_skip(self, node, bus):
        name = bus.create()
        bus.send(name, '"before"')
        node.start(bus.url, new={"from": name, "start": "end", "append": "s"})
        node.has_read_all("new")
        bus.send(name, '"first"')
        node.events("s", 1)
        node.kill()
        bus.delete(name)
        bus.send(bus.create(name), '"second"', '"third"', '"fourth"')
        node.restart()
        [gap] = node.group("new", lambda group: group["parked"])["failing"]
        assert "has forgotten" in gap["reason"] and len(node.events("s")) == 1
        node.command("group", "skip", "new", gap["key"], "--reason", "made again", "--yes")
        assert [it["data"] for it in node.events("s", 4)] == ["first", "second", "third", "fourth"]
