//! RabbitMQ: the ways in which it loses or doubles messages.

mod private;

use std::sync::Arc;

use handfast_brokers::{Broker, Failure, Level, Outgoing, Settings, Start, open};
use lapin::{
    BasicProperties, Channel, Connection, ConnectionProperties,
    options::{BasicGetOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use xtask::servers::RABBITMQ;

use crate::support::{message, numbers, publish, shared, take, unique, until};

crate::conformance::suite!(RABBITMQ);

/// The adapter, and another client of its server.
struct Both {
    broker: Arc<dyn Broker>,
    channel: Channel,
}

impl Both {
    async fn new() -> Option<Self> {
        Some(Self::at(shared(&RABBITMQ)?).await)
    }

    async fn at(settings: Settings) -> Self {
        let other = Connection::connect(&settings.url, ConnectionProperties::default()).await;
        let channel = other.unwrap().create_channel().await.unwrap();
        Self { broker: open(settings).unwrap(), channel }
    }

    /// A new durable queue with these arguments, each `NAME=VALUE` without its `x-`.
    async fn queue(&self, arguments: &str) -> String {
        let (name, mut table) = (unique("q"), FieldTable::default());
        for (name, value) in arguments.split(' ').filter_map(|both| both.split_once('=')) {
            let text = AMQPValue::LongString(value.into());
            table
                .insert(format!("x-{name}").into(), value.parse().map_or(text, AMQPValue::LongInt));
        }
        let durable = QueueDeclareOptions { durable: true, ..<_>::default() };
        self.channel.queue_declare(name.as_str().into(), durable, table).await.unwrap();
        name
    }

    /// How many messages wait for a consumer.
    async fn waiting(&self, queue: &str) -> u32 {
        let passive = QueueDeclareOptions { passive: true, ..<_>::default() };
        let found = self.channel.queue_declare(queue.into(), passive, <_>::default()).await;
        found.unwrap().message_count()
    }

    async fn read(&self, queue: &str, count: usize) -> Vec<usize> {
        let mut consumer = self.broker.subscribe(queue, "c", Start::Oldest).await.unwrap();
        numbers(&take(&mut *consumer, count).await)
    }

    async fn warnings(&self, queue: &str) -> Vec<&'static str> {
        let found = self.broker.check(&[queue.into()]).await.into_iter();
        found.filter(|finding| finding.level > Level::Ok).map(|finding| finding.code).collect()
    }
}

fn is_refused<T>(result: &Result<T, Failure>, word: &str) -> bool {
    matches!(result, Err(Failure::Refused(why)) if why.contains(word))
}

#[tokio::test]
async fn a_message_that_fits_no_queue_is_refused_and_its_neighbours_are_not() {
    let Some(both) = Both::new().await else { return };
    let (exchange, name) = (unique("x"), unique("c"));
    let (bound, unbound) = (format!("{exchange}/order.placed"), format!("{exchange}/other"));
    both.broker.create(&bound).await.unwrap();
    let pattern = format!("{exchange}/order.*");
    let mut consumer = both.broker.subscribe(&pattern, &name, Start::Oldest).await.unwrap();
    let mixed = (0..200).map(|n| message(if n % 2 == 0 { &bound } else { &unbound }, n));
    for (n, result) in both.broker.publish(mixed.collect()).await.iter().enumerate() {
        let is_right = if n % 2 == 0 { result.is_ok() } else { is_refused(result, &unbound) };
        assert!(is_right, "{n}: {result:?}");
    }
    let got = numbers(&take(&mut *consumer, 100).await);
    assert_eq!(got, (0..200).step_by(2).collect::<Vec<_>>());
    assert_eq!(both.warnings(&name).await, [""; 0]);
}

#[tokio::test]
async fn a_missing_exchange_closes_only_its_own_channel() {
    let Some(both) = Both::new().await else { return };
    let (queue, missing) = (both.queue("").await, unique("x") + "/key");
    for round in [0, 200] {
        let to = |n| message(if n % 2 == 0 { &queue } else { &missing }, n);
        let results = both.broker.publish((round..round + 200).map(to).collect()).await;
        for pair in results.chunks(2) {
            assert!(pair[0].is_ok() && is_refused(&pair[1], "no exchange"), "{pair:?}");
        }
    }
    assert_eq!(both.read(&queue, 200).await, (0..400).step_by(2).collect::<Vec<_>>());

    let name = unique("c");
    let subscribed = both.broker.subscribe(&missing, &name, Start::Oldest).await;
    assert!(is_refused(&subscribed, "no exchange"));
    assert!(is_refused(&both.broker.destination(&name).await, "no queue"));
}

#[tokio::test]
async fn what_amqp_cannot_carry_is_refused_alone() {
    let Some(both) = Both::new().await else { return };
    let queue = both.queue("").await;
    let with = |name: &str, value: String| Outgoing {
        headers: vec![(name.into(), value)],
        ..message(&queue, 0)
    };
    let long_id = Outgoing { id: "i".repeat(300), ..message(&queue, 1) };
    let (messages, words): (Vec<_>, Vec<_>) = [
        (Outgoing { body: vec![0; (16 << 20) + 1].into(), ..message(&queue, 0) }, "16777216"),
        (with("note", "x".repeat(200_000)), "headers"),
        (with(&"n".repeat(256), String::new()), "255"),
        (with("CC", "a".into()), "`CC`"),
        (message(&"q".repeat(256), 0), "255"),
        (message("", 0), "empty"),
    ]
    .into_iter()
    .unzip();
    let mut results = both.broker.publish([messages, vec![long_id.clone()]].concat()).await;
    assert_eq!(results.pop(), Some(Ok(())));
    for (result, word) in results.iter().zip(words) {
        assert!(is_refused(result, word), "{word}: {result:?}");
    }
    let mut consumer = both.broker.subscribe(&queue, "c", Start::Oldest).await.unwrap();
    assert_eq!(take(&mut *consumer, 1).await[0].id, Some(long_id.id));
}

#[tokio::test]
async fn a_full_queue_drops_in_silence_unless_it_rejects() {
    let Some(both) = Both::new().await else { return };
    let drops = both.queue("max-length=2").await;
    publish(&*both.broker, &drops, 0..5).await;
    assert_eq!(both.read(&drops, 2).await, [3, 4]);
    assert_eq!(both.warnings(&drops).await, ["queue_not_quorum", "queue_drops_when_full"]);

    let rejects = both.queue("max-length=2 overflow=reject-publish").await;
    let results = both.broker.publish((0..3).map(|n| message(&rejects, n)).collect()).await;
    assert!(matches!(results[..], [Ok(()), Ok(()), Err(Failure::Unknown(_))]), "{results:?}");
    assert_eq!(both.read(&rejects, 2).await, [0, 1]);
    assert_eq!(both.warnings(&rejects).await, ["queue_not_quorum"]);
}

#[tokio::test]
async fn a_repeat_is_stored_again_and_is_persistent_with_the_same_id() {
    let Some(both) = Both::new().await else { return };
    let queue = both.queue("").await;
    let sent = message(&queue, 0);
    assert_eq!(both.broker.publish(vec![sent.clone(), sent.clone()]).await, [Ok(()), Ok(())]);
    for _ in 0..2 {
        let got = both.channel.basic_get(queue.as_str().into(), BasicGetOptions { no_ack: true });
        let properties = got.await.unwrap().unwrap().delivery.properties;
        assert_eq!(properties.message_id(), &Some(sent.id.as_str().into()));
        assert_eq!(properties.delivery_mode(), &Some(2));
    }
}

#[tokio::test]
async fn a_consumer_that_keeps_crashing_loses_nothing_from_a_queue_of_its_own() {
    let Some(both) = Both::new().await else { return };
    let (from, name) = (unique("x") + "/key", unique("c"));
    both.broker.create(&from).await.unwrap();
    drop(both.broker.subscribe(&from, &name, Start::Oldest).await.unwrap());
    publish(&*both.broker, &from, 0..1).await;
    let mut deliveries = Vec::new();
    for _ in 0..25 {
        let mut consumer = both.broker.subscribe(&from, &name, Start::Oldest).await.unwrap();
        deliveries.extend(take(&mut *consumer, 1).await);
    }
    let again = handfast_brokers::Incoming { is_redelivered: true, ..deliveries.remove(0) };
    assert_eq!(deliveries, vec![again; 24]);
}

#[tokio::test]
async fn check_sees_the_arguments_that_lose_messages() {
    let Some(both) = Both::new().await else { return };
    let passes_on = "queue-type=quorum dead-letter-exchange= dead-letter-routing-key=dead";
    let safely = format!("{passes_on} dead-letter-strategy=at-least-once overflow=reject-publish");
    let cases: [(&str, &[&str]); 6] = [
        ("queue-type=quorum", &["queue_limits_deliveries"]),
        ("queue-type=quorum delivery-limit=-1 message-ttl=9000", &["queue_drops_old_messages"]),
        (passes_on, &["dead_letters_can_be_lost"]),
        (&safely, &[]),
        ("expires=600000", &["queue_not_durable", "queue_not_quorum"]),
        ("queue-type=stream", &["queue_not_quorum"]),
    ];
    for (arguments, expected) in cases {
        assert_eq!(both.warnings(&both.queue(arguments).await).await, expected, "{arguments}");
    }
}

#[tokio::test]
async fn a_consumer_holds_256_messages_of_a_backlog_and_fails_when_its_queue_goes() {
    let Some(both) = Both::new().await else { return };
    let queue = both.queue("").await;
    publish(&*both.broker, &queue, 0..600).await;
    let mut consumer = both.broker.subscribe(&queue, "c", Start::Oldest).await.unwrap();
    take(&mut *consumer, 256).await;
    assert_eq!(both.waiting(&queue).await, 600 - 256);
    consumer.acknowledge().await.unwrap();
    take(&mut *consumer, 256).await;
    assert_eq!(both.waiting(&queue).await, 600 - 512);

    both.channel.queue_delete(queue.as_str().into(), <_>::default()).await.unwrap();
    let failure = until(async || consumer.next(1).await.err()).await;
    assert!(matches!(failure, Failure::Unavailable(_)), "{failure:?}");
}

#[tokio::test]
async fn a_stream_is_not_read_because_messages_would_be_skipped() {
    let Some(both) = Both::new().await else { return };
    let stream = both.queue("queue-type=stream").await;
    assert!(is_refused(&both.broker.subscribe(&stream, "c", Start::Oldest).await, "is a stream"));
}

#[tokio::test]
async fn headers_of_other_clients_become_text() {
    let Some(both) = Both::new().await else { return };
    let (queue, mut headers) = (both.queue("").await, FieldTable::default());
    headers.insert("count".into(), AMQPValue::LongInt(-3));
    headers.insert("id".into(), AMQPValue::LongString(b"\x9f\x01".to_vec().into()));
    headers.insert("table".into(), AMQPValue::FieldTable(FieldTable::default()));
    let properties = BasicProperties::default().with_headers(headers);
    let key = queue.as_str().into();
    both.channel.basic_publish("".into(), key, <_>::default(), b"1", properties).await.unwrap();
    let mut consumer = both.broker.subscribe(&queue, "c", Start::Oldest).await.unwrap();
    let got = take(&mut *consumer, 1).await.remove(0);
    let headers = [("count", "-3"), ("id", "0x9f01"), ("table", "{}")];
    let headers = headers.map(|(name, value)| (name.into(), value.into()));
    assert_eq!((got.id, got.headers), (None, headers.into()));
}

#[tokio::test]
async fn the_next_host_is_tried_when_one_is_down() {
    let Some(settings) = shared(&RABBITMQ) else { return };
    // A port that is bound and not listened on stays ours, and refuses connections.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = settings.url.replace('@', &format!("@{},", socket.local_addr().unwrap()));
    assert_eq!(open(Settings { url, ..settings }).unwrap().ping().await, Ok(()));
}

#[test]
fn an_unknown_option_of_the_address_is_refused() {
    for option in ["verify=none", "heartbeat=0", "auth_mechanism=other"] {
        let opened = open(Settings::new(&format!("amqp://127.0.0.1?{option}")));
        assert!(opened.err().unwrap().contains("`heartbeat=SECONDS`"), "{option}");
    }
}
