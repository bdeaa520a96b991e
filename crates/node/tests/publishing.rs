//! Messages that transactions publish: to the event store, and to real brokers.
#![allow(clippy::unwrap_used)]

#[cfg(any(feature = "kafka", feature = "nats", feature = "rabbitmq"))]
mod brokers;

use std::{sync::Arc, time::Duration};

use handfast_node::{Config, Node, Problem, context::Unlimited, coordinator::checks::Trace};
use handfast_storage::Memory;
use handfast_wire::{self as wire, Outcome};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn config(flags: &[(&str, &str)]) -> Result<Config, String> {
    let flags: Vec<_> = flags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    Config::load(None, std::iter::empty(), &flags).map_err(|error| error.to_string())
}

async fn open(memory: &Memory, flags: &[(&str, &str)]) -> Node {
    Node::open(&config(flags).unwrap(), Arc::new(memory.open())).await.unwrap()
}

fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_str(&value.to_string()).unwrap()
}

async fn begin(node: &Node, request: Value) -> Result<wire::Transaction, Problem> {
    node.transactions().begin(read(request), &Trace::default(), &Unlimited).await
}

fn delivery(name: &str, resource: &str, to: &str, data: Value) -> Value {
    let message = json!({"type": "Told", "to": to, "data": data});
    json!({"name": name, "resource": resource, "kind": "deliver", "message": message})
}

async fn events_of(node: &Node, stream: &str) -> Vec<Value> {
    let page = node.events().read_stream(stream.into(), read(json!({}))).await.unwrap();
    read(serde_json::from_slice::<Value>(&page).unwrap()["events"].take())
}

#[tokio::test]
async fn a_delivery_appends_its_message_to_the_event_store_once() {
    let node = open(&Memory::new(), &[]).await;
    let mut told = delivery("told", "events", "order-{{input.id}}", json!({"id": "{{input.id}}"}));
    told["message"]["correlationid"] = "{{input.id}}".into();
    told["message"]["causationid"] = "cause".into();
    let request = json!({"gid": "g", "ack": "applied", "input": {"id": 7}, "branches": [told]});
    assert_eq!(begin(&node, request.clone()).await.unwrap().outcome, Outcome::Committed);
    let [event] = &events_of(&node, "order-7").await[..] else { panic!("not one event") };
    let source = format!("/handfast/{}", node.coordinator().cluster());
    assert_eq!((&event["id"], &event["type"]), (&json!("g/told"), &json!("Told")));
    assert_eq!(event["data"], json!({"id": 7}));
    let metadata = json!({"correlationid": "7", "causationid": "cause", "source": source});
    assert_eq!(event["metadata"], metadata);

    // As after a crash between the append and its record.
    let first = json!({"stream": "order-7", "type": "Told", "id": "h/told", "data": {"id": 7}});
    node.events().append(read(json!({"events": [first]}))).await.unwrap();
    let mut again = request;
    again["gid"] = "h".into();
    assert_eq!(begin(&node, again).await.unwrap().outcome, Outcome::Committed);
    assert_eq!(events_of(&node, "order-7").await.len(), 2);
}

#[tokio::test]
async fn a_message_that_the_event_store_would_not_take_is_refused_at_once() {
    let node = open(&Memory::new(), &[]).await;
    let schema = json!({"type": "Told", "versions": [{"schema": {"type": "object"}}]});
    node.events().add_schema(read(schema)).await.unwrap();
    let refused = async |to: Value, data: Value| {
        let branches = [delivery("told", "events", "{{input.to}}", data)];
        let request = json!({"gid": "g", "input": {"to": to}, "branches": branches});
        begin(&node, request).await.unwrap_err().wire().code.clone()
    };
    assert_eq!(refused(json!("s"), json!(1)).await, "schema_mismatch");
    for to in [json!(""), json!(null), json!({}), json!("a\nb"), json!("s".repeat(257))] {
        assert_eq!(refused(to, json!({})).await, "bad_call");
    }
    let unknown = node.transactions().show("g").await.unwrap_err();
    assert_eq!(unknown.wire().code, "no_such_transaction");
}

#[tokio::test]
async fn branches_must_fit_their_resources() {
    let config = config(&[
        ("resources.mute.url", "nats://127.0.0.1:1"),
        ("resources.bus.url", "kafka://127.0.0.1:1"),
        ("resources.bus.replies", "replies"),
        ("resources.shop.url", "service+http://127.0.0.1:1"),
    ]);
    let cluster = handfast_core::id::Cluster::new("c").unwrap();
    let rules = handfast_node::coordinator::checks::Rules::new(&config.unwrap(), &cluster);
    let check = |resource: &str, kind: &str, mut branch: Value| {
        (branch["name"], branch["resource"]) = ("b".into(), resource.into());
        branch["kind"] = kind.into();
        rules.check_request(read(json!({"branches": [branch]})), &Trace::default(), 0)
    };
    let message = json!({"type": "T", "to": "t"});
    let plain = json!({"format": "plain", "to": "t"});
    let binary = |headers| json!({"format": "binary", "type": "T", "to": "t", "headers": headers});
    let command = json!({"do": {"message": message}});
    let terms = check("bus", "step", command.clone()).unwrap().terms.unwrap();
    assert_eq!(terms.rules[0].1.reply_within_ms, Some(30_000));
    for (resource, kind, branch, detail) in [
        ("mute", "step", command.clone(), "no destination for replies"),
        ("shop", "step", command.clone(), "its resource is a service"),
        ("events", "step", command.clone(), "its branches prepare"),
        ("bus", "deliver", command, "only steps send commands"),
        ("bus", "step", json!({"do": "POST /a"}), "it takes no calls"),
        ("bus", "prepare", json!({"sql": [["SELECT 1"]]}), "cannot be combined with `sql`"),
        ("bus", "prepare", json!({}), "has no message"),
        ("bus", "deliver", json!({"message": {"type": "T"}}), "needs `to`"),
        ("events", "deliver", json!({"message": {"type": "T"}}), "needs `to`"),
        ("shop", "deliver", json!({"message": message}), "has `to`"),
        ("shop", "deliver", json!({"message": {"type": "T", "key": "k"}}), "is no broker"),
        ("events", "deliver", json!({"message": binary(json!({}))}), "is no broker"),
        ("bus", "deliver", json!({"message": binary(json!({"CE_id": "1"}))}), "sets the header"),
        ("bus", "deliver", json!({"message": binary(json!({"a": "", "A": ""}))}), "twice"),
        ("bus", "deliver", json!({"message": binary(json!({"{{a}}": ""}))}), "name of a header"),
        ("bus", "deliver", json!({"message": plain}), "no `data`"),
    ] {
        let problem = check(resource, kind, branch).unwrap_err();
        assert_eq!(problem.wire().status, 422);
        assert!(problem.line().contains(detail), "{}", problem.line());
    }
}

#[test]
fn wrong_settings_of_a_broker_keep_the_node_from_starting() {
    let (nats, kafka, amqp) = ("nats://127.0.0.1:1", "kafka://127.0.0.1:1", "amqp://127.0.0.1:1");
    for (url, field, value, why) in [
        ("service+http://127.0.0.1:1", "replies", "r", "only a broker has this setting"),
        (nats, "tls", "verify-ca", "`verify`"),
        ("amqps://127.0.0.1:1", "tls", "off", "turn it on"),
        (nats, "replies", "replies.*", "only for reading"),
        (kafka, "replies", "a/b", "no name of a topic"),
        (amqp, "replies", "/", "is empty"),
        (amqp, "replies", "amq.rabbitmq.reply-to", "durable queue"),
        (nats, "health_path", "/health", "remove it"),
        (kafka, "headers", "a: b", "remove it"),
        (amqp, "lock_timeout_ms", "1", "remove it"),
        (nats, "ca_file", "no-such.pem", "No such file"),
        (nats, "url", "nats://127.0.0.1:1/subject", "after its hosts"),
        (amqp, "url", "amqp://127.0.0.1:1?auth_mechanism=external", "certificate"),
    ] {
        let key = format!("resources.bus.{field}");
        let wrong = config(&[("resources.bus.url", url), (&key, value)]).unwrap_err();
        assert!(wrong.contains(&key) && wrong.contains(why), "{key}: {wrong}");
    }
}

#[test]
fn the_destinations_of_subscriptions_must_fit_their_broker() {
    let with = |from: &str, to: &str| {
        config(&[
            ("resources.bus.url", "nats://127.0.0.1:1"),
            ("subscriptions.in.resource", "bus"),
            ("subscriptions.in.from", from),
            ("subscriptions.in.run", "saga"),
            ("subscriptions.out.resource", "events"),
            ("subscriptions.out.publish", "bus"),
            ("subscriptions.out.to", to),
        ])
    };
    with("in.>", "out.{{type}}").unwrap();
    for (from, to, key) in [
        ("in.>.a", "out", "subscriptions.in.from"),
        ("in", "out.>", "subscriptions.out.to"),
        ("in", "{{type}}.*", "subscriptions.out.to"),
    ] {
        let wrong = with(from, to).unwrap_err();
        assert!(wrong.contains(key), "{from}, {to}: {wrong}");
    }
}

#[tokio::test]
async fn a_broker_that_is_down_leaves_room_for_other_transactions() {
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("nats://{}", closed.local_addr().unwrap());
    let settings = [("resources.bus.url", &*url), ("open_max", "16"), ("waiting_max", "20")];
    let node = open(&Memory::new(), &settings).await;
    let publish = async |number: u32| {
        let branches = [delivery("told", "bus", "orders", json!(number))];
        begin(&node, json!({"gid": format!("g{number}"), "branches": branches})).await
    };
    let down = async {
        while node.transactions().resources().await[0].health != wire::Health::Down {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), down).await.unwrap();
    let mut accepted = 0;
    let refused = loop {
        match publish(accepted).await {
            Ok(view) => assert_eq!(view.outcome, Outcome::Committed),
            Err(refused) => break refused,
        }
        accepted += 1;
        assert!(accepted <= 20 + 16, "both limits are exceeded");
    };
    assert!(accepted >= 20 && refused.line().contains("`waiting_max`"), "{accepted}: {refused:?}");
    assert!(refused.wire().retryable && refused.line().contains("`bus` is down"), "{refused:?}");
    assert_eq!(publish(3).await.unwrap().outcome, Outcome::Committed, "a repeated request");
    let other = json!({"ack": "applied", "branches": [delivery("b", "events", "s", json!(1))]});
    assert_eq!(begin(&node, other).await.unwrap().outcome, Outcome::Committed);
    node.close(Duration::ZERO).await;
}
