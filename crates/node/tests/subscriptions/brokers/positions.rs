//! Subscriptions to brokers that keep old messages, and the position of each consumer.

use std::time::Duration;

use serde_json::json;

use super::Bus;
use crate::subscriptions::{World, from, until};

const GAP: &str = "handfast-held:run:gap";

impl World {
    async fn has_done(&self, count: usize) {
        until(async || (self.done().len() == count).then_some(())).await;
    }

    async fn is_blocked(&self, name: &str, cause: &str) {
        self.group(name, |it| it.trouble.as_ref().is_some_and(|why| why.contains(cause))).await;
    }

    /// The subscription `run` stays at its gap, also after a restart and a retry, until a skip.
    async fn accept_gap(&mut self, settings: &str, cause: &str) {
        let before = self.done();
        for _ in 0..2 {
            self.restart(settings).await;
            self.is_blocked("run", cause).await;
            self.retry("run").await;
            self.group("run", |it| it.parked == 1).await;
        }
        self.is_blocked("run", &format!("handfast group skip run {GAP}")).await;
        assert_eq!(self.done(), before);
        let skip = from(json!({ "key": GAP, "reason": "test" }));
        self.node.groups().skip("run", skip, "test").await.unwrap();
    }
}

/// A node whose subscription `run` has read one message, and is then left out of its settings.
async fn after_one_message(bus: &Bus) -> World {
    bus.broker.create(&bus.name).await.unwrap();
    let mut world = World::new("").await;
    world.apply(1, &[]).await;
    world.restart(&bus.settings("attempts = 1").replace("start = 'start',", "")).await;
    world.group("run", |it| it.broker_lag == Some(0)).await;
    bus.send_keyed("k", "1").await;
    world.has_done(1).await;
    // The message may be unacknowledged still.
    world.restart("").await;
    world
}

async fn a_renamed_subscription_waits_for_its_start(bus: &Bus) {
    let mut world = after_one_message(bus).await;
    let renamed = bus.settings("attempts = 1").replace("subscriptions.run", "subscriptions.new");
    world.restart(&renamed.replace("start = 'start',", "")).await;
    world.is_blocked("new", "`subscriptions.new.start`").await;
    world.restart(&renamed.replace("'start'", "'end'")).await;
    world.group("new", |it| it.broker_lag == Some(0)).await;
    bus.send_keyed("k", "2").await;
    world.has_done(2).await;
    assert_eq!(world.done(), ["1", "2"]);
    world.node.close(Duration::ZERO).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_subscription_to_nats_waits_for_its_start() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    a_renamed_subscription_waits_for_its_start(&bus).await;
}

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_subscription_to_kafka_waits_for_its_start() {
    let Some(bus) = Bus::new("HANDFAST_TEST_KAFKA") else { return };
    a_renamed_subscription_waits_for_its_start(&bus).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_nats_does_not_know_waits_for_an_operator() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    let mut world = after_one_message(&bus).await;
    // Another stream has no consumer of this name.
    let moved = Bus::new("HANDFAST_TEST_NATS").unwrap();
    moved.broker.create(&moved.name).await.unwrap();
    moved.send_keyed("k", "2").await;
    world.accept_gap(&moved.settings("attempts = 1"), "has forgotten").await;
    world.has_done(2).await;
    world.node.close(Duration::ZERO).await;
}

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_kafka_has_passed_or_forgotten_waits_for_an_operator() {
    let Some(bus) = Bus::new("HANDFAST_TEST_KAFKA") else { return };
    let (mut world, settings) = (after_one_message(&bus).await, bus.settings("attempts = 1"));
    let other = krafka::Kafka::builder(bus.url.trim_start_matches("kafka://")).connect().await;
    let admin = other.unwrap().admin();
    bus.send_keyed("k", "2").await;
    // The offset -1 is a partition's end.
    let ends = (0..3).map(|at| (krafka::consumer::TopicPartition::new(&bus.name, at), -1));
    let removed = admin.delete_records(ends, Default::default()).await.unwrap();
    assert!(removed.values().all(Result::is_ok), "{removed:?}");
    bus.send_keyed("k", "3").await;
    world.accept_gap(&settings, "has removed up to").await;
    world.has_done(2).await;
    assert_eq!(world.done(), ["1", "3"]);

    world.restart("").await;
    let group = format!("handfast-{}-run", world.node.coordinator().cluster());
    until(async || {
        let deleted = admin.delete_consumer_groups([&group], Default::default()).await;
        deleted.unwrap().remove(&group)?.ok()
    })
    .await;
    bus.send_keyed("k", "4").await;
    world.accept_gap(&settings, "has forgotten").await;
    world.has_done(3).await;
    world.node.close(Duration::ZERO).await;
}
