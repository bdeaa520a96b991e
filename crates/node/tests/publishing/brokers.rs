//! The same tests on each broker.

#[cfg(feature = "nats")]
mod nats_login;

use std::{sync::Arc, time::Duration};

use handfast_brokers::{Broker, Consumer, Incoming, Outgoing, Settings, Start};
use handfast_core::plan::Verb;
use handfast_node::{
    Node,
    coordinator::{BulkCommand, OperatorCommand},
};
use handfast_storage::Memory;
use handfast_wire::{self as wire, FindingLevel, Outcome};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{begin, delivery, events_of, open, read};

/// Only a test that fails waits this long.
const LONG: Duration = Duration::from_secs(90);

macro_rules! on {
    ($broker:ident, $feature:literal, $variable:literal) => {
        #[cfg(feature = $feature)]
        mod $broker {
            on!($variable:
                deliveries_arrive_in_order_after_a_restart,
                what_a_broker_would_not_take_is_refused_at_once,
                an_edit_is_checked_as_a_request_is,
                steps_go_by_command_and_reply,
                a_timeout_waits_until_the_replies_are_read,
                replies_that_cannot_be_read_are_reported
            );
        }
    };
    ($variable:literal: $($test:ident),*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() {
            let Some(bed) = super::Bed::new($variable).await else { return };
            super::$test(&bed).await;
            bed.broker.close().await;
        }
    )*};
}

on!(kafka, "kafka", "HANDFAST_TEST_KAFKA");
on!(nats, "nats", "HANDFAST_TEST_NATS");
on!(rabbitmq, "rabbitmq", "HANDFAST_TEST_RABBITMQ");

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delivery_without_a_key_to_a_compacted_kafka_topic_is_refused_at_once() {
    let Some(bed) = Bed::new("HANDFAST_TEST_KAFKA").await else { return };
    let to = format!("{}-compacted", bed.to);
    let topic = krafka::admin::NewTopic::new(&to, 1, 1).unwrap();
    let other = krafka::Kafka::builder(bed.url.trim_start_matches("kafka://")).connect().await;
    let topics = [topic.with_config("cleanup.policy", "compact")];
    let made = other.unwrap().admin().create_topics(topics, Default::default()).await.unwrap();
    made[&to].as_ref().unwrap();
    // It exists, so this only waits until the broker knows it.
    bed.broker.create(&to).await.unwrap();

    let (node, mut told) = (bed.node(&[]).await, delivery("told", "bus", &to, json!(1)));
    let request = |told: &Value| json!({"gid": "g", "ack": "applied", "branches": [told]});
    let refused = begin(&node, request(&told)).await.unwrap_err();
    assert_eq!(refused.wire().code, "bad_call");
    assert!(refused.line().contains("compacted"), "{}", refused.line());
    told["order_key"] = "k".into();
    assert_eq!(ended_by(&node, request(&told)).await, Outcome::Committed);
    bed.broker.close().await;
}

/// A destination of the test's own, and what a node stores.
struct Bed {
    url: String,
    broker: Arc<dyn Broker>,
    to: String,
    memory: Memory,
}

impl Bed {
    /// `None` if the test must be left out.
    async fn new(variable: &str) -> Option<Self> {
        let url = handfast_testkit::server_urls(variable)?.join(",");
        let to = format!("publish-{}", uuid::Uuid::now_v7().simple());
        let settings = Settings { timeout: LONG / 2, ..Settings::new(&url) };
        let broker = handfast_brokers::open(settings).unwrap();
        broker.create(&to).await.unwrap();
        Some(Self { url, broker, to, memory: Memory::new() })
    }

    async fn node(&self, more: &[(&str, &str)]) -> Node {
        let flags = [
            ("resources.bus.url", &*self.url),
            ("resources.bus.connect_timeout_ms", "45000"),
            ("resources.bus.call_timeout_ms", "45000"),
        ];
        open(&self.memory, &[&flags, more].concat()).await
    }

    async fn receiver(&self) -> Receiver {
        let name = format!("{}-reader", self.to);
        Receiver(self.broker.subscribe(&self.to, &name, Start::Oldest).await.unwrap(), Vec::new())
    }

    async fn send(&self, to: &str, headers: Vec<(String, String)>, body: &str) {
        let (id, content_type) = (uuid::Uuid::now_v7().to_string(), "application/json".into());
        let (to, key, body) = (to.into(), Some("k".into()), body.to_owned().into());
        let message = Outgoing { to, id, key, content_type, headers, body };
        assert_eq!(self.broker.publish(vec![message]).await, [Ok(())]);
    }

    async fn reply(&self, command: &Incoming, answer: &str, body: &str) {
        let copied = ["Handfast-Transaction", "Handfast-Branch", "Handfast-Call"];
        let copied = copied.map(|name| (name.into(), command.header(name).unwrap().into()));
        let headers = copied.into_iter().chain([("Handfast-Answer".into(), answer.into())]);
        self.send(command.header("Handfast-Reply-To").unwrap(), headers.collect(), body).await;
    }
}

/// A consumer, and the ids of the events that it has received.
struct Receiver(Box<dyn Consumer>, Vec<Value>);

impl Receiver {
    /// The next message that is no repeat, and its event.
    async fn next(&mut self) -> (Incoming, Value) {
        loop {
            let message = timeout(LONG, self.0.next(1)).await.unwrap().unwrap().remove(0);
            self.0.acknowledge().await.unwrap();
            let event: Value = serde_json::from_slice(&message.body).unwrap();
            if !self.1.contains(&event["id"]) {
                self.1.push(event["id"].clone());
                return (message, event);
            }
        }
    }
}

async fn deliveries_arrive_in_order_after_a_restart(bed: &Bed) {
    // In place of the broker, something that closes every connection.
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = bed.url.split("://").next().unwrap();
    let down = format!("{scheme}://{}", listener.local_addr().unwrap());
    let closing = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let flags = [("resources.bus.url", &*down), ("resources.bus.connect_timeout_ms", "100")];
    let node = open(&bed.memory, &flags).await;
    for number in 0..20 {
        let mut told = delivery("told", "bus", "{{input.to}}", json!(number));
        told["order_key"] = "order-{{7}}".into();
        told["message"]["correlationid"] = "order-7".into();
        let branches = [told, delivery("kept", "events", "kept", json!(number))];
        let (gid, input) = (format!("g{number}"), json!({"to": bed.to}));
        let request = json!({"gid": gid, "input": input, "branches": branches});
        assert_eq!(begin(&node, request).await.unwrap().outcome, Outcome::Committed);
    }
    let other = json!({"ack": "applied", "branches": [delivery("b", "events", "s", json!(1))]});
    assert_eq!(begin(&node, other).await.unwrap().outcome, Outcome::Committed);
    assert_eq!(node.transactions().show("g0").await.unwrap().state, wire::State::Committing);
    node.close(Duration::ZERO).await;
    closing.abort();

    let (node, mut receiver) = (bed.node(&[]).await, bed.receiver().await);
    for number in 0..20 {
        let (message, event) = receiver.next().await;
        assert_eq!(event["id"], format!("g{number}/told"));
        assert_eq!((&event["data"], &event["correlationid"]), (&json!(number), &json!("order-7")));
        assert_eq!(message.key.as_deref(), Some("order-{{7}}"));
        assert_eq!(message.content_type.as_deref(), Some("application/cloudevents+json"));
        assert_eq!(ended(&node, &format!("g{number}")).await.outcome, Outcome::Committed);
    }
    assert_eq!(events_of(&node, "kept").await.len(), 20);
    let shown = node.transactions().show_with_values("g0").await.unwrap();
    let sent = shown.branches[0].calls[0].sent.as_ref().unwrap();
    assert_eq!(sent.call, format!("PUBLISH {}", bed.to));
    node.close(Duration::ZERO).await;
}

async fn what_a_broker_would_not_take_is_refused_at_once(bed: &Bed) {
    let node = bed.node(&[("limits.text_bytes_max", "1048576")]).await;
    let request = |gid: &str, to: &str, data: Value| {
        let branches = [delivery("told", "bus", to, data)];
        json!({"gid": gid, "ack": "applied", "branches": branches})
    };
    assert_eq!(ended_by(&node, request("first", &bed.to, json!(1))).await, Outcome::Committed);
    let resources = node.transactions().resources().await;
    assert_eq!((&*resources[0].name, &*resources[0].kind), ("bus", bed.broker.kind()));

    let missing = format!("{}-missing", bed.to);
    let refused = begin(&node, request("g", &missing, json!(1))).await.unwrap_err();
    assert_eq!(
        (&*refused.wire().code, refused.wire().branch.as_deref()),
        ("bad_call", Some("told"))
    );
    let open = json!({"gid": "open", "open": true, "wait": "none", "branches": []});
    begin(&node, open).await.unwrap();
    let added = node.transactions().add("open", read(delivery("b", "bus", &missing, json!(1))));
    assert_eq!(added.await.unwrap_err().wire().code, "bad_call");
    // RabbitMQ takes more than a call can have.
    let bytes_max = bed.broker.destination(&bed.to).await.unwrap();
    if bytes_max < 1_049_000 {
        let large = request("g", &bed.to, "x".repeat(bytes_max - 1_000).into());
        let refused = begin(&node, large).await.unwrap_err().line();
        assert!(refused.contains(&format!("takes {bytes_max}")), "{refused}");
        let fits = request("fits", &bed.to, "x".repeat(bytes_max - 4_000).into());
        assert_eq!(ended_by(&node, fits).await, Outcome::Committed);
    }

    let branches = [delivery("told", "bus", &missing, json!(1))];
    let saga = read(json!({"name": "s", "version": 1, "branches": branches}));
    node.sagas().apply("s", saga).await.unwrap();
    let findings = node.transactions().check_resource("bus").await.unwrap();
    let names_it =
        |it: &wire::Finding| it.level == FindingLevel::Error && it.message.contains(&missing);
    assert!(findings.iter().any(names_it), "{findings:?}");

    // A refusal has used up neither the gid nor the destination.
    bed.broker.create(&missing).await.unwrap();
    assert_eq!(ended_by(&node, request("g", &missing, json!(1))).await, Outcome::Committed);
    node.close(Duration::ZERO).await;
}

async fn an_edit_is_checked_as_a_request_is(bed: &Bed) {
    // While the broker is down, nobody knows that the destination is missing.
    let down = format!("{}://127.0.0.1:1", bed.url.split("://").next().unwrap());
    let node = open(&bed.memory, &[("resources.bus.url", &down)]).await;
    let missing = delivery("told", "bus", &format!("{}-missing", bed.to), json!(1));
    begin(&node, json!({"gid": "g", "branches": [missing]})).await.unwrap();
    node.close(Duration::ZERO).await;

    let node = bed.node(&[("limits.text_bytes_max", "1048576")]).await;
    let transactions = node.transactions();
    let stuck = async {
        while transactions.resources().await[0].stuck != Some(1) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(LONG, stuck).await.unwrap();
    let edit = async |branch: &Value| {
        let edit = read(json!({"branch": branch, "reason": "a test"}));
        transactions.command("g", OperatorCommand::Edit(edit), "ada").await
    };
    let refused = edit(&missing).await.unwrap_err().line();
    assert!(refused.contains("does not take"), "{refused}");
    let all = read(json!({"filter": {"prefix": "g"}, "branch": missing, "reason": "a test"}));
    let done = transactions.bulk(BulkCommand::Edit(all), "ada").await.unwrap();
    assert_eq!(done.refused["g"], refused);
    // RabbitMQ takes more than a call can have.
    let bytes_max = bed.broker.destination(&bed.to).await.unwrap();
    if bytes_max < 1_049_000 {
        let large = delivery("told", "bus", &bed.to, "x".repeat(bytes_max - 1_000).into());
        let refused = edit(&large).await.unwrap_err().line();
        assert!(refused.contains(&format!("takes {bytes_max}")), "{refused}");
    }
    edit(&delivery("told", "bus", &bed.to, json!(2))).await.unwrap();
    let (message, event) = bed.receiver().await.next().await;
    assert_eq!((&event["id"], &event["data"]), (&json!("g/told"), &json!(2)));
    // JetStream would drop an edited message that had the id of an earlier try.
    let branch = message.header("handfast-branch").unwrap();
    let unedited = handfast_participants::service::idempotency_key(branch, Verb::Deliver, 0);
    let id = message.id.unwrap();
    assert!(id.starts_with(&format!("g/{unedited}")) && !id.ends_with(&unedited), "{id}");
    node.close(Duration::ZERO).await;
}

async fn steps_go_by_command_and_reply(bed: &Bed) {
    let replies = format!("{}-replies", bed.to);
    bed.broker.create(&replies).await.unwrap();
    let flags = [("resources.bus.replies", &*replies)];
    let (node, mut service) = (bed.node(&flags).await, bed.receiver().await);
    let step = |name: &str| {
        let command = |kind: &str| json!({"message": {"type": kind, "to": bed.to}});
        json!({"name": name, "resource": "bus", "kind": "step", "reply_within_ms": 600_000,
               "retry": {"call_ms": 45_000, "within_ms": 600_000},
               "do": command("Do"), "undo": command("Undo")})
    };
    let start = async |gid: &str, last: Value| {
        let request = json!({"gid": gid, "wait": "none", "branches": [step("pay"), last]});
        begin(&node, request).await.unwrap();
    };
    let mut expect = async |id: &str, call: &str| {
        let (command, event) = service.next().await;
        assert_eq!((&event["id"], command.header("handfast-call")), (&json!(id), Some(call)));
        command
    };

    start("refused", step("ship")).await;
    let pay = expect("refused/pay", "do").await;
    bed.send(&replies, Vec::new(), "no reply").await;
    bed.reply(&pay, "perhaps", "1").await;
    bed.send(&replies, pay.headers.clone(), "2").await;
    bed.reply(&pay, "done", "3").await;
    bed.reply(&expect("refused/ship", "do").await, "refused", "no stock").await;
    bed.reply(&expect("refused/pay/undo", "undo").await, "done", "").await;
    let refused = ended(&node, "refused").await;
    assert_eq!(refused.branches[0].output, Some(json!(3)));
    let reason = refused.reason.unwrap();
    assert_eq!((&*reason.code, reason.body), ("service_refused", Some(json!("no stock"))));

    // The output makes the message too large, which is found before the decision.
    start("large", delivery("told", "bus", &bed.to, json!(vec!["{{pay.text}}"; 20]))).await;
    let output = json!({"text": "x".repeat(60_000)}).to_string();
    bed.reply(&expect("large/pay", "do").await, "done", &output).await;
    bed.reply(&expect("large/pay/undo", "undo").await, "done", "").await;
    let reason = ended(&node, "large").await.reason.unwrap();
    assert!(reason.message.contains("branch told"), "{}", reason.message);

    // The reply comes while no node runs, behind one of a transaction that nobody knows.
    start("done", delivery("told", "events", "paid", json!("{{pay.id}}"))).await;
    let pay = expect("done/pay", "do").await;
    node.close(Duration::ZERO).await;
    let mut stranger = pay.clone();
    stranger.headers.insert(0, ("handfast-transaction".into(), "unknown".into()));
    bed.reply(&stranger, "done", "{}").await;
    bed.reply(&pay, "done", r#"{"id": 17}"#).await;
    let node = bed.node(&flags).await;
    assert_eq!(ended(&node, "done").await.outcome, Outcome::Committed);
    assert_eq!(events_of(&node, "paid").await[0]["data"], 17);
    node.close(Duration::ZERO).await;
}

async fn a_timeout_waits_until_the_replies_are_read(bed: &Bed) {
    const MINUTE_MS: u64 = 60_000;
    let missing = format!("{}-missing", bed.to);
    let replies = format!("{}-replies", bed.to);
    bed.broker.create(&replies).await.unwrap();
    let node_reading = async |from: &str| {
        bed.node(&[("resources.bus.replies", from), ("test_clock", "true")]).await
    };
    let mut service = bed.receiver().await;
    let mut start = async |node: &Node, gid: &str, within_ms: u64| {
        let pay = json!({"name": "pay", "resource": "bus", "kind": "step", "compensation": "none",
            "reply_within_ms": within_ms, "retry": {"call_ms": 45_000, "within_ms": 600_000},
            "do": {"message": {"type": "Do", "to": bed.to}}});
        begin(node, json!({"gid": gid, "wait": "none", "branches": [pay]})).await.unwrap();
        let waits = async || node.transactions().show(gid).await.unwrap().waiting.pop();
        crate::found_within(LONG, waits).await;
        service.next().await.0
    };
    let skip = async |node: &Node, minutes: u64| {
        let by = read(json!({"by_ms": minutes * MINUTE_MS}));
        node.advance_clock(&by).await.unwrap();
    };

    // The first node cannot read replies. The second one begins after both timeouts.
    let node = node_reading(&missing).await;
    let mut command = start(&node, "replied", 1_000).await;
    command.headers.insert(0, ("handfast-reply-to".into(), replies.clone()));
    start(&node, "silent", 1_000).await;
    let until_ms = node.transactions().show("silent").await.unwrap().waiting[0].until_ms.unwrap();
    node.close(Duration::ZERO).await;
    bed.reply(&command, "done", "1").await;
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    tokio::time::sleep(Duration::from_millis(until_ms).saturating_sub(now)).await;
    let node = node_reading(&replies).await;
    assert_eq!(ended(&node, "replied").await.outcome, Outcome::Committed);
    assert_eq!(ended(&node, "silent").await.reason.unwrap().code, "reply_timeout");
    node.close(Duration::ZERO).await;

    let node = node_reading(&missing).await;
    start(&node, "unread", 10 * MINUTE_MS).await;
    skip(&node, 11).await;
    assert_eq!(node.transactions().show("unread").await.unwrap().outcome, Outcome::Unknown);
    skip(&node, 5).await;
    assert_eq!(ended(&node, "unread").await.reason.unwrap().code, "reply_timeout");
    node.close(Duration::ZERO).await;
}

async fn replies_that_cannot_be_read_are_reported(bed: &Bed) {
    let missing = format!("{}-missing", bed.to);
    let node = bed.node(&[("resources.bus.replies", &missing)]).await;
    let unfit = async {
        loop {
            match node.transactions().resources().await.remove(0).unfit {
                Some(why) => return why,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let why = timeout(LONG, unfit).await.unwrap();
    assert!(why.starts_with(&format!("the replies in {missing:?} cannot be read")), "{why}");
    node.close(Duration::ZERO).await;
}

#[cfg(feature = "rabbitmq")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_rabbitmq_refuses_only_delays_deliveries() {
    let Some(bed) = Bed::new("HANDFAST_TEST_RABBITMQ").await else { return };
    let dir = tempfile::tempdir().unwrap();
    let (file, new) = (dir.path().join("password"), dir.path().join("new"));
    std::fs::write(&file, "wrong").unwrap();
    let node = bed.node(&[("resources.bus.secret_file", file.to_str().unwrap())]).await;
    let request = json!({"gid": "g", "branches": [delivery("told", "bus", &bed.to, json!(1))]});
    assert_eq!(begin(&node, request).await.unwrap().outcome, Outcome::Committed);
    assert_eq!(node.transactions().show("g").await.unwrap().state, wire::State::Committing);
    let login = bed.url.split_once("://").unwrap().1.split_once('@').map(|(login, _)| login);
    let password = login.and_then(|login| login.split_once(':')).map_or("guest", |it| it.1);
    std::fs::write(&new, password).unwrap();
    std::fs::rename(new, file).unwrap();
    assert_eq!(ended(&node, "g").await.outcome, Outcome::Committed);
    node.close(Duration::ZERO).await;
    bed.broker.close().await;
}

async fn ended_by(node: &Node, request: Value) -> Outcome {
    ended(node, &begin(node, request).await.unwrap().gid).await.outcome
}

/// Waits until a transaction has ended everywhere.
async fn ended(node: &Node, gid: &str) -> wire::Transaction {
    let end = async {
        loop {
            let shown = node.transactions().show(gid).await.unwrap();
            if matches!(shown.state, wire::State::Committed | wire::State::Aborted) {
                return shown;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, end).await.expect("the transaction ends")
}
