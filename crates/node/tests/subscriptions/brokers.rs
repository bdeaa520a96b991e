//! Subscriptions to real brokers, and relays.

use std::sync::{Arc, atomic::Ordering::SeqCst};

use handfast_brokers::{Broker, Outgoing, Settings, Start};
use serde_json::{Value, json};

use super::{World, assert_each, until};

#[cfg(any(feature = "kafka", feature = "nats"))]
mod positions;

macro_rules! suite {
    ($name:ident, $feature:literal, $variable:literal) => {
        #[cfg(feature = $feature)]
        mod $name {
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn each_message_counts_once() {
                let Some(bus) = super::Bus::new($variable) else { return };
                super::each_message_counts_once(&bus).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn messages_with_one_key_run_in_order() {
                let Some(bus) = super::Bus::new($variable) else { return };
                super::messages_with_one_key_run_in_order(&bus).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn a_key_waits_behind_a_parked_message_and_a_paused_run() {
                let Some(bus) = super::Bus::new($variable) else { return };
                super::a_key_waits_behind_a_parked_message_and_a_paused_run(&bus).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn a_relay_waits_and_keeps_the_order() {
                let Some(bus) = super::Bus::new($variable) else { return };
                super::a_relay_waits_and_keeps_the_order(&bus).await;
            }
        }
    };
}

suite!(kafka, "kafka", "HANDFAST_TEST_KAFKA");
suite!(nats, "nats", "HANDFAST_TEST_NATS");
suite!(rabbitmq, "rabbitmq", "HANDFAST_TEST_RABBITMQ");

#[cfg(feature = "kafka")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tombstone_of_kafka_is_ignored_and_an_event_without_data_is_not() {
    let Some(bus) = Bus::new("HANDFAST_TEST_KAFKA") else { return };
    let Bus { url, name, broker } = &bus;
    broker.create(name).await.unwrap();
    let other = krafka::Kafka::builder(url.trim_start_matches("kafka://")).connect().await.unwrap();
    let producer = other.producer().metrics_push(false).build().await.unwrap();
    let tombstone = || krafka::Record::tombstone(name, "order-1");
    let event = tombstone().header("ce_specversion", "1.0").header("ce_id", "1");
    for record in [tombstone(), event.header("ce_source", "shop").header("ce_type", "Pinged")] {
        assert!(producer.send(record).await.unwrap().is_success());
    }
    let copy = format!("{{ resource = 'bus', from = '{name}', append = 'copies' }}");
    let world =
        World::new(&format!("resources.bus.url = '{url}'\nsubscriptions.copy = {copy}")).await;
    let copied = until(async || world.events("copies").await.pop()).await;
    assert_eq!((&*copied.event_type, world.count("copy", "ignored").await), ("Pinged", 1));
    assert!(world.events("handfast-held:").await.is_empty());
    world.node.close(std::time::Duration::ZERO).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_run_is_held_and_nats_goes_on() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    let Bus { url, name, broker } = &bus;
    broker.create(name).await.unwrap();
    let mut world = World::new("").await;
    world.apply(1, &[]).await;
    let run = format!("{{ resource = 'bus', from = '{name}', run = 'order', start = 'start' }}");
    world.restart(&format!("resources.bus.url = '{url}'\nsubscriptions.run = {run}")).await;
    bus.send(name, &[], r#"{"n": "slow"}"#).await;
    bus.send(name, &[], r#"{"n": "next"}"#).await;
    until(async || world.done().pop()).await;
    let held =
        until(async || Some(world.events("handfast-held:run:").await).filter(|it| !it.is_empty()))
            .await;
    assert!(held[0].data.text().contains("slow"), "{held:?}");
    world.node.close(std::time::Duration::ZERO).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_of_nats_is_parked_at_once_after_a_permanent_failure() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    let world = bus.world("gid = 'o-{{data.o}}', attempts = 3").await;
    world.apply_with_missing_output().await;
    bus.send(&bus.name, &[], r#"{"o": 1, "n": "one"}"#).await;
    world.assert_one_run_for_each_retry("run").await;
    world.node.close(std::time::Duration::ZERO).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_of_parked_messages_of_nats_blocks_no_other() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    let world = bus.world("attempts = 1").await;
    let poison = |n: u32| Outgoing {
        to: bus.name.clone(),
        id: n.to_string(),
        body: "poison".into(),
        ..Outgoing::default()
    };
    assert!(bus.broker.publish((0..1_002).map(poison).collect()).await.iter().all(Result::is_ok));
    let failed = async |count| {
        until(async || (world.count("run", "failed").await >= count).then_some(())).await;
        world.settled("run", 999).await;
        assert_eq!(world.count("run", "failed").await, count);
    };
    failed(1_002).await;
    // The saga is not stored yet. This one is tried again too, and then parked behind the others.
    bus.send(&bus.name, &[], r#"{"n": "late"}"#).await;
    failed(1_003).await;
    assert_eq!(world.events("handfast-held:run:more").await.len(), 5);

    world.apply(1, &[]).await;
    let more = handfast_wire::RetryKeys { key: Some("handfast-held:run:more".into()) };
    world.node.groups().retry("run", more, "test").await.unwrap();
    until(async || world.done().pop()).await;
    failed(1_007).await;
    assert_eq!(world.done(), ["late"]);
    world.node.close(std::time::Duration::ZERO).await;
}

#[cfg(feature = "nats")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loop_through_a_saga_and_nats_is_parked() {
    let Some(bus) = Bus::new("HANDFAST_TEST_NATS") else { return };
    let mut world = bus.world("attempts = 100").await;
    let again = json!({ "name": "again", "kind": "deliver", "resource": "bus",
        "message": { "type": "Again", "to": bus.name, "data": { "n": "again" } } });
    world.apply(1, &[again]).await;
    bus.send_event(&bus.name, ("shop", "1"), "First", r#"{"n": "first"}"#).await;
    let reasons = world.settled("run", 1).await;
    assert_eq!(reasons, ["a loop: Again → Again, more than 2 times"]);
    assert_eq!(world.done(), ["again", "again", "first"]);

    // The chain is forgotten, and begins anew with the message that may pass.
    world.restart(&bus.settings("attempts = 100")).await;
    world.retry("run").await;
    until(async || (world.done().len() > 4).then_some(())).await;
    assert_each(&world.settled("run", 1).await, &["a loop"]);
    assert_eq!(world.done().len(), 5);

    world.apply(2, &[]).await;
    for n in 1..=4 {
        let (to, id) = (bus.name.clone(), format!("step-{n}"));
        let body = format!(r#"{{"n": "no type", "causationid": "step-{}"}}"#, n - 1).into();
        let step = Outgoing { to, id, body, ..Outgoing::default() };
        assert_eq!(bus.broker.publish(vec![step]).await, [Ok(())]);
    }
    until(async || (world.done().len() == 9).then_some(())).await;
    world.node.close(std::time::Duration::ZERO).await;
}

async fn messages_with_one_key_run_in_order(bus: &Bus) {
    let mut world = World::new("").await;
    world.apply(1, &[]).await;
    bus.broker.create(&bus.name).await.unwrap();
    for n in 0..20 {
        bus.send_keyed("k", &n.to_string()).await;
    }
    world.restart(&bus.settings("attempts = 1")).await;
    until(async || (world.done().len() == 20).then_some(())).await;
    assert_eq!(*world.desk.order.lock(), Vec::from_iter((0..20).map(|n| n.to_string())));
    world.node.close(std::time::Duration::ZERO).await;
}

async fn a_key_waits_behind_a_parked_message_and_a_paused_run(bus: &Bus) {
    let settings = bus.settings("gid = 'o-{{data.n}}', attempts = 1");
    bus.broker.create(&bus.name).await.unwrap();
    let mut world = World::new(&settings).await;
    // The saga is not stored yet.
    bus.send_keyed("k", "1").await;
    world.settled("run", 1).await;
    world.apply_pausing().await;
    bus.send_keyed("k", "2").await;
    bus.send_keyed("other", "10").await;
    until(async || world.done().pop()).await;
    world.desk.is_down.store(true, SeqCst);
    world.retry("run").await;
    world.key_waits("run", "o-1, which is paused").await;
    bus.send_keyed("third", "20").await;
    world.key_waits("run", "o-20, which is paused").await;
    world.desk.is_down.store(false, SeqCst);

    world.restart(&settings).await;
    bus.send_keyed("k", "3").await;
    bus.send_keyed("third", "21").await;
    bus.send_keyed("other", "11").await;
    until(async || (world.events("handfast-held:run:").await.len() >= 5).then_some(())).await;
    until(async || (world.done().len() == 2).then_some(())).await;
    for (gid, count) in [("o-1", 5), ("o-20", 7)] {
        world.resume(gid).await;
        until(async || (world.done().len() == count).then_some(())).await;
    }
    assert_eq!(*world.desk.order.lock(), ["10", "11", "1", "2", "3", "20", "21"]);
    world.node.close(std::time::Duration::ZERO).await;
}

/// A broker, and the name of a destination that is not made yet.
struct Bus {
    url: String,
    broker: Arc<dyn Broker>,
    name: String,
}

impl Bus {
    fn new(variable: &str) -> Option<Self> {
        let url = handfast_testkit::server_urls(variable)?.join(",");
        let broker = handfast_brokers::open(Settings::new(&url)).unwrap();
        Some(Self { url, broker, name: format!("s{}", uuid::Uuid::now_v7().simple()) })
    }

    /// The settings of a node whose subscription `run` runs a saga for each message.
    fn settings(&self, more: &str) -> String {
        let Self { url, name, .. } = self;
        format!(
            "resources.bus.url = '{url}'
             loops.repeats_max = 2
             subscriptions.run = {{ resource = 'bus', from = '{name}', run = 'order', \
                                    start = 'start', {more} }}"
        )
    }

    #[cfg(feature = "nats")]
    async fn world(&self, more: &str) -> World {
        self.broker.create(&self.name).await.unwrap();
        World::new(&self.settings(more)).await
    }

    async fn send(&self, to: &str, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) {
        let headers = headers.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        // The key keeps a destination's messages in one partition, but would hold up sagas.
        let key = (to != self.name).then(|| "k".into());
        let (to, headers, body) = (to.into(), headers.collect(), body.into().into());
        self.publish(Outgoing { to, key, headers, body, ..Outgoing::default() }).await;
    }

    async fn send_keyed(&self, key: &str, n: &str) {
        let (to, key) = (self.name.clone(), Some(key.into()));
        let body = format!(r#"{{"n": {n}}}"#).into();
        self.publish(Outgoing { to, key, body, ..Outgoing::default() }).await;
    }

    async fn publish(&self, message: Outgoing) {
        let (id, content_type) = (uuid::Uuid::now_v7().to_string(), "application/json".into());
        let message = Outgoing { id, content_type, ..message };
        assert_eq!(self.broker.publish(vec![message]).await, [Ok(())]);
    }

    async fn send_event(&self, to: &str, (source, id): (&str, &str), kind: &str, data: &str) {
        let event = format!(
            r#"{{"specversion": "1.0", "id": "{id}", "source": "{source}", "type": "{kind}",
                 "correlationid": "c", "data": {data}}}"#
        );
        self.send(to, &[], event).await;
    }
}

async fn each_message_counts_once(bus: &Bus) {
    let (url, orders, facts) = (&bus.url, &bus.name, &format!("{}f", bus.name));
    let settings = format!(
        "resources.bus.url = '{url}'
         [subscriptions]
         run = {{ resource = 'bus', from = '{orders}', types = 'A', run = 'order', \
                  attempts = 1, start = 'start' }}
         copy = {{ resource = 'bus', from = '{facts}', append = 'f-{{{{data.n}}}}', attempts = 1 }}"
    );
    for destination in [orders, facts] {
        bus.broker.create(destination).await.unwrap();
    }
    let mut world = World::new(&settings).await;
    // The saga is not stored yet, and this message is held in several parts.
    let long = format!(r#"{{"n": "long"}}, "padding": {}"#, json!("é\"".repeat(75_000)));
    bus.send_event(orders, ("shop", "0"), "A", &long).await;
    bus.send(orders, &[], *b"\xff poison").await;
    world.group("run", |it| it.parked == 2).await;
    world.apply(1, &[]).await;
    let send = async || {
        bus.send_event(orders, ("shop", "1"), "A", r#"{"n": 18446744073709551617}"#).await;
        bus.send_event(orders, ("shop", "2"), "B", r#"{"n": "ignored"}"#).await;
        bus.send_event(facts, ("shop", "1"), "A", r#"{"n": 1.10}"#).await;
        bus.send_event(facts, ("bank", "1"), "A", r#"{"n": 1.10}"#).await;
        let binary = [("ce_specversion", "1.0"), ("ce_id", "1"), ("ce_source", "shop")];
        bus.send(facts, &[&binary[..], &[("ce_type", "A")]].concat(), r#"{"n": 1.10}"#).await;
    };
    for round in 1..=3 {
        match round {
            2 => world.restart(&settings).await,
            3 => world.take_over(&settings).await,
            _ => {}
        }
        send().await;
        bus.send(orders, &[], format!(r#"{{"type": "A", "n": "round {round}"}}"#)).await;
        until(async || (world.done().len() > round).then_some(())).await;
        until(async || (world.events("f-").await.len() > 1).then_some(())).await;
    }
    bus.send_event(facts, ("shop", "1"), "B", r#"{"n": 1.10}"#).await;
    assert_each(&world.settled("copy", 1).await, &["has this id"]);
    let facts = world.events("f-1.10").await;
    let sources = facts.iter().map(|it| it.metadata.read::<Value>().unwrap()["source"].clone());
    assert_eq!(Vec::from_iter(sources), ["shop", "bank"]);
    assert_eq!((facts[0].id.as_deref(), facts[0].data.text()), (Some("1"), r#"{"n": 1.10}"#));

    world.retry("run").await;
    until(async || (world.done().len() > 4).then_some(())).await;
    assert_each(&world.settled("run", 1).await, &["not JSON"]);
    assert_eq!(world.done(), ["18446744073709551617", "long", "round 1", "round 2", "round 3"]);
    world.node.close(std::time::Duration::ZERO).await;
}

async fn a_relay_waits_and_keeps_the_order(bus: &Bus) {
    let relay = |url: &str| {
        format!(
            "resources.bus.url = '{url}'
             subscriptions.out = {{ resource = 'events', start = 2, publish = 'bus', to = '{}', \
                                    attempts = 1 }}",
            bus.name
        )
    };
    let mut world = World::new("").await;
    world.append("before", "A", json!(0)).await;
    let first = json!({ "stream": "s-0", "type": "A", "id": "first", "data": 0,
        "metadata": { "correlationid": "c" }, "personal": { "ada": { "name": "Lovelace" } } });
    world.append_event(first).await;
    let down = format!("{}://127.0.0.1:1", bus.url.split(':').next().unwrap());
    for url in [&down, &bus.url] {
        world.restart(&relay(url)).await;
        let group = world.group("out", |it| it.trouble.is_some()).await;
        assert_eq!((group.position, group.failing.len()), (1, 0), "{group:?}");
        assert!(group.subscription, "its trouble is shown as that of a subscription");
    }
    bus.broker.create(&bus.name).await.unwrap();
    for n in 1..300 {
        world.append(&format!("s-{}", n % 3), "A", json!(n)).await;
        if n == 150 {
            world.take_over(&relay(&bus.url)).await;
        }
    }
    world.group("out", |it| it.lag == 0 && it.trouble.is_none()).await;

    let mut consumer = bus.broker.subscribe(&bus.name, &bus.name, Start::Oldest).await.unwrap();
    let (mut next, mut firsts) = ([0, 1, 2], Vec::new());
    while next != [300, 301, 302] {
        for message in until(async || Some(consumer.next(100).await.unwrap())).await {
            assert!(!String::from_utf8_lossy(&message.body).contains("Lovelace"));
            let event: Value = serde_json::from_slice(&message.body).unwrap();
            let n = usize::try_from(event["data"].as_u64().unwrap()).unwrap();
            assert_eq!(event["subject"], format!("s-{}", n % 3));
            // The take-over may repeat messages, but none comes before its turn.
            assert!(n <= next[n % 3], "{n} before {next:?}");
            if n == next[n % 3] {
                next[n % 3] += 3;
                firsts.extend((n < 2).then(|| (n, json!([event["id"], event["correlationid"]]))));
            }
        }
        consumer.acknowledge().await.unwrap();
    }
    firsts.sort_by_key(|(n, _)| *n);
    assert_eq!(firsts, [(0, json!(["first", "c"])), (1, json!(["3", null]))]);
    what_cannot_be_relayed_is_parked(bus, world, &relay(&bus.url)).await;
}

async fn what_cannot_be_relayed_is_parked(bus: &Bus, mut world: World, settings: &str) {
    world.restart(&settings.replace(&bus.name, "{{type}}")).await;
    world.append("lost", &format!("{}-missing", bus.name), json!(0)).await;
    assert_each(&world.settled("out", 1).await, &["-missing"]);
    world.restart(settings).await;
    world.retry("out").await;
    world.settled("out", 0).await;

    // The longest event is too long for some brokers.
    if bus.broker.destination(&bus.name).await.unwrap() < (1 << 20) + 256 {
        world.append("long", "A", json!("x".repeat((1 << 20) - 2))).await;
        world.append("short", "A", json!(0)).await;
        assert_each(&world.settled("out", 1).await, &["bytes"]);
    }
    world.node.close(std::time::Duration::ZERO).await;
}
