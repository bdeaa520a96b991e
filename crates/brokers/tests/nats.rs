//! NATS JetStream: the conformance suite, the traps that lose messages, TLS, logins and a restart.

mod login;
mod malformed;

use std::{sync::Arc, time::Duration};

use async_nats::Client;
use futures_util::StreamExt as _;
use handfast_brokers::{Broker, Consumer, Failure, Level, Outgoing, Start, open};
use serde_json::{Value, json};
use xtask::servers::NATS;

use crate::support::{message, numbers, publish, shared, take, unique, until};

crate::conformance::suite!(NATS);

const MILLISECOND: u64 = 1_000_000;

/// A stream as its owner would make it, which holds the subjects `NAME.>`.
struct Stream {
    broker: Arc<dyn Broker>,
    owner: Client,
    name: String,
    to: String,
}

impl Stream {
    async fn new(mut config: Value) -> Option<Self> {
        let (settings, name) = (shared(&NATS)?, unique("s"));
        let owner = async_nats::connect(&settings.url).await.unwrap();
        config["name"] = json!(name);
        config["subjects"] = json!([format!("{name}.>")]);
        let stream = Self { broker: open(settings).unwrap(), owner, to: format!("{name}.a"), name };
        stream.ask("STREAM.CREATE", "", config).await;
        Some(stream)
    }

    async fn ask(&self, what: &str, consumer: &str, body: Value) -> Value {
        let subject = format!("$JS.API.{what}.{}{consumer}", self.name);
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.owner.request(subject, body.into()).await.unwrap();
        let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
        assert_eq!(answer["error"], Value::Null);
        answer
    }

    async fn consumer(&self, name: &str, setting: &str, value: Value) {
        let mut config =
            json!({ "durable_name": name, "ack_policy": "explicit", "filter_subject": self.to });
        config[setting] = value;
        let request = json!({ "stream_name": self.name, "config": config });
        self.ask("CONSUMER.DURABLE.CREATE", &format!(".{name}"), request).await;
    }

    async fn stored(&self) -> Value {
        self.ask("STREAM.INFO", "", Value::Null).await["state"]["messages"].take()
    }

    async fn send(&self, message: Outgoing) -> Result<(), Failure> {
        self.broker.publish(vec![message]).await.remove(0)
    }

    async fn subscribe(&self, name: &str) -> Box<dyn Consumer> {
        self.broker.subscribe(&self.to, name, Start::Oldest).await.unwrap()
    }

    async fn warns_of(&self, code: &str) -> bool {
        let found = self.broker.check(std::slice::from_ref(&self.to)).await;
        found.iter().any(|finding| (finding.level, finding.code) == (Level::Warning, code))
    }
}

#[tokio::test]
async fn a_repeat_is_dropped_but_not_the_same_id_at_another_subject() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    let first = message(&stream.to, 0);
    let other = Outgoing { to: format!("{}.b", stream.name), ..first.clone() };
    for sent in [first.clone(), first.clone(), other] {
        stream.send(sent).await.unwrap();
    }
    assert_eq!(stream.stored().await, 2);
    let all = format!("{}.*", stream.name);
    let mut consumer =
        stream.broker.subscribe(&all, "a.name/with all", Start::Oldest).await.unwrap();
    for got in take(&mut *consumer, 2).await {
        assert_eq!(got.id.as_ref(), Some(&first.id));
    }
}

#[tokio::test]
async fn after_the_window_a_repeat_is_stored_again_with_the_same_id() {
    let config = json!({ "duplicate_window": 100 * MILLISECOND });
    let Some(stream) = Stream::new(config).await else { return };
    until(async || {
        stream.send(message(&stream.to, 0)).await.unwrap();
        (stream.stored().await == 2).then_some(())
    })
    .await;
    let got = take(&mut *stream.subscribe("c").await, 2).await;
    assert!(got[0].id == got[1].id && got[0].place != got[1].place, "{got:?}");
    assert!(stream.warns_of("nats_duplicate_window").await);
}

#[tokio::test]
async fn nothing_is_sent_to_a_stream_that_has_no_interest_in_it() {
    let Some(stream) = Stream::new(json!({ "retention": "interest" })).await else { return };
    stream.consumer("other", "filter_subject", json!(format!("{}.b", stream.name))).await;
    let result = stream.send(message(&stream.to, 0)).await;
    assert!(matches!(&result, Err(Failure::Unavailable(why)) if why.contains("interest")));
    assert!(stream.warns_of("nats_interest").await);
    let mut consumer = stream.subscribe("c").await;
    publish(&*stream.broker, &stream.to, 0..1).await;
    assert_eq!(numbers(&take(&mut *consumer, 1).await), [0]);
}

#[tokio::test]
async fn a_plain_subscriber_is_no_stream_and_the_server_takes_no_orders() {
    let Some(stream) = Stream::new(json!({ "allow_rollup_hdrs": true })).await else { return };
    publish(&*stream.broker, &stream.to, 0..2).await;
    let plain = unique("plain");
    let mut subscriber = stream.owner.subscribe(plain.clone()).await.unwrap();
    assert_eq!(stream.stored().await, 2);
    let with = |name: &str, value: &str| Outgoing {
        headers: vec![(name.into(), value.into())],
        ..message(&stream.to, 2)
    };
    for bad in [
        message(&plain, 0),
        message(&format!("$JS.API.STREAM.PURGE.{}", stream.name), 0),
        message(&format!("{}.*", stream.name), 0),
        with("Nats-Rollup", "all"),
        with("note", "a\r\nNats-Rollup: all"),
    ] {
        let result = stream.send(bad).await;
        assert!(matches!(result, Err(Failure::Refused(_))), "{result:?}");
    }
    assert_eq!(stream.stored().await, 2);
    stream.owner.publish(plain, "last".into()).await.unwrap();
    assert_eq!(subscriber.next().await.unwrap().payload, "last");
}

#[tokio::test]
async fn a_full_stream_is_unavailable_and_no_message_passes_the_one_that_it_refused() {
    let config = json!({ "max_bytes": 2000, "discard": "new" });
    let Some(stream) = Stream::new(config).await else { return };
    let large = |number| Outgoing { body: vec![b'x'; 1000].into(), ..message(&stream.to, number) };
    let results = stream.broker.publish(vec![large(0), large(1), message(&stream.to, 2)]).await;
    let is_right =
        matches!(results[..], [Ok(()), Err(Failure::Unavailable(_)), Err(Failure::Unavailable(_))]);
    assert!(is_right, "{results:?}");
    assert_eq!(stream.stored().await, 1);
    assert!(!stream.warns_of("nats_discard").await);
}

#[tokio::test]
async fn settings_that_lose_messages_are_reported() {
    let Some(plain) = Stream::new(json!({ "max_msg_size": 5000 })).await else { return };
    assert_eq!(plain.broker.destination(&plain.to).await, Ok(5000));
    for (config, code) in [
        (json!({ "max_msgs": 10 }), "nats_discard"),
        (json!({ "max_msgs_per_subject": 10, "discard": "new" }), "nats_discard"),
        (json!({ "storage": "memory" }), "nats_memory"),
        (json!({ "max_age": 600_000 * MILLISECOND }), "nats_max_age"),
    ] {
        assert!(Stream::new(config).await.unwrap().warns_of(code).await, "{code}");
        assert!(!plain.warns_of(code).await, "{code}");
    }
    assert!(plain.warns_of("nats_replicas").await && plain.warns_of("nats_duplicate_window").await);
    assert_eq!(plain.warns_of("nats_sync").await, !plain.owner.is_server_compatible(2, 10, 0));

    let created = Stream { to: unique("t"), ..plain };
    created.broker.create(&created.to).await.unwrap();
    assert!(!created.warns_of("nats_duplicate_window").await);
    let silent = Stream::new(json!({ "no_ack": true })).await.unwrap();
    assert!(matches!(silent.send(message(&silent.to, 0)).await, Err(Failure::Refused(_))));
}

#[tokio::test]
async fn a_consumer_that_would_lose_messages_is_refused() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    for (setting, value, named) in [
        ("max_deliver", json!(3), "max_deliver"),
        ("ack_policy", json!("all"), "ack_policy"),
        ("inactive_threshold", json!(600_000 * MILLISECOND), "inactive_threshold"),
        ("filter_subject", json!(format!("{}.b", stream.name)), "other subjects"),
    ] {
        stream.consumer(setting, setting, value).await;
        let result = stream.broker.subscribe(&stream.to, setting, Start::Oldest).await.map(drop);
        let fault = |why: &str| why.replacen(setting, "", 1).contains(named);
        assert!(matches!(&result, Err(Failure::Refused(why)) if fault(why)), "{result:?}");
    }
}

#[tokio::test]
async fn what_a_dead_consumer_has_left_is_not_overtaken() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    publish(&*stream.broker, &stream.to, 0..6).await;
    take(&mut *stream.subscribe("c").await, 3).await;
    let mut consumer = stream.subscribe("c").await;
    assert_eq!(numbers(&take(&mut *consumer, 6).await), [0, 1, 2, 3, 4, 5]);
    consumer.acknowledge().await.unwrap();
    let info = stream.ask("CONSUMER.INFO", ".c", Value::Null).await;
    assert_eq!((&info["num_ack_pending"], &info["config"]["max_deliver"]), (&json!(0), &json!(-1)));
}

#[tokio::test]
async fn the_server_is_told_that_a_batch_is_still_worked_on() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    let mut said = stream.owner.subscribe(format!("$JS.ACK.{}.>", stream.name)).await.unwrap();
    stream.consumer("c", "ack_wait", json!(500 * MILLISECOND)).await;
    publish(&*stream.broker, &stream.to, 0..1).await;
    let mut consumer = stream.subscribe("c").await;
    take(&mut *consumer, 1).await;
    let said = tokio::time::timeout(Duration::from_secs(60), said.next()).await;
    assert_eq!(said.unwrap().unwrap().payload, "+WPI");
}

#[tokio::test]
async fn a_backlog_of_more_than_a_batch_of_bytes_is_read_in_parts() {
    let Some(stream) = Stream::new(json!({})).await else { return };
    let large = |n| Outgoing { body: vec![b'x'; 1_000_000].into(), ..message(&stream.to, n) };
    assert_eq!(stream.broker.publish((0..18).map(large).collect()).await, vec![Ok(()); 18]);
    let (mut consumer, mut ids) = (stream.subscribe("c").await, Vec::new());
    while ids.len() < 18 {
        let batch = consumer.next(100).await.unwrap();
        assert!(batch.len() <= 16, "{}", batch.len());
        ids.extend(batch.into_iter().map(|got| got.id.unwrap()));
        consumer.acknowledge().await.unwrap();
    }
    assert_eq!(ids, (0..18).map(|n| message(&stream.to, n).id).collect::<Vec<_>>());
    stream.ask("STREAM.DELETE", "", Value::Null).await;
}
