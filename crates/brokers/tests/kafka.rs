//! Kafka: the conformance suite, and the ways in which Kafka loses or doubles messages.

mod access;
mod groups;
mod leaders;
mod relayed;

use std::{collections::BTreeSet, sync::Arc};

use handfast_brokers::{Broker, Failure, Incoming, Level, Outgoing, Settings, Start, open};
use krafka::{Compression, Kafka, Record, admin::NewTopic};
use xtask::servers::KAFKA;

use crate::support::{message, numbers, publish, shared, take, unique, until};

crate::conformance::suite!(KAFKA);

/// A new topic, with the adapter and another client.
struct Topic {
    name: String,
    settings: Settings,
    broker: Arc<dyn Broker>,
    other: Kafka,
}

impl Topic {
    async fn shared(partitions: i32, with: &[(&str, &str)]) -> Option<Self> {
        Some(Self::at(shared(&KAFKA)?, partitions, with).await)
    }

    async fn at(settings: Settings, partitions: i32, with: &[(&str, &str)]) -> Self {
        let hosts = settings.url.strip_prefix("kafka://").unwrap();
        let other = Kafka::builder(hosts).connect().await.unwrap();
        let broker = open(settings.clone()).unwrap();
        let topic = Self { name: unique("t"), settings, broker, other };
        topic.create(partitions, with).await;
        topic
    }

    async fn create(&self, partitions: i32, with: &[(&str, &str)]) {
        let new = NewTopic::new(&self.name, partitions, 1).unwrap();
        let new = with.iter().fold(new, |new, (name, value)| new.with_config(*name, *value));
        let made = self.other.admin().create_topics([new], Default::default()).await.unwrap();
        made[&self.name].as_ref().unwrap();
        until(async || self.broker.destination(&self.name).await.ok()).await;
    }

    /// The first messages, as a new group reads them.
    async fn read(&self, count: usize) -> Vec<Incoming> {
        let group = unique("c");
        let mut consumer = self.broker.subscribe(&self.name, &group, Start::Oldest).await.unwrap();
        take(&mut *consumer, count).await
    }

    fn keyed(&self, key: &str, number: usize) -> Outgoing {
        Outgoing { key: Some(key.into()), ..message(&self.name, number) }
    }

    async fn warnings(&self) -> BTreeSet<&'static str> {
        let found = self.broker.check(std::slice::from_ref(&self.name)).await;
        assert!(found.iter().all(|one| (one.level == Level::Ok) == one.cure.is_empty()));
        found.iter().filter(|one| one.level > Level::Ok).map(|one| one.code).collect()
    }
}

fn partition(message: &Incoming) -> usize {
    message.place.as_ref().unwrap().split('/').nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_key_goes_to_the_partition_that_java_chooses() {
    // From `Utils.murmur2` and `BuiltInPartitioner.partitionForKey(key, 7)` of kafka-clients 4.4.0.
    let java = [
        ("", 275_646_681, 2),
        ("a", -1_563_381_124, 5),
        ("ab", 316_155_434, 0),
        ("abc", 479_470_107, 4),
        ("abcd", -1_323_649_548, 5),
        ("order-1", 1_221_710_326, 4),
        ("order-2", -1_055_499_005, 1),
        ("order-42", 501_153_024, 1),
        ("customer/1234567", 1_415_819_582, 2),
        ("größe-€", -924_753_177, 4),
    ];
    let Some(topic) = Topic::shared(7, &[]).await else { return };
    let messages = java.iter().enumerate().map(|(number, (key, ..))| topic.keyed(key, number));
    assert_eq!(topic.broker.publish(messages.collect()).await, vec![Ok(()); java.len()]);
    let got = topic.read(java.len()).await;
    for (number, message) in numbers(&got).into_iter().zip(&got) {
        let (key, hash, expected) = java[number];
        assert_eq!(krafka::producer::murmur2(key.as_bytes()).cast_signed(), hash, "{key}");
        assert_eq!(partition(message), expected, "{key}");
    }
}

#[tokio::test]
async fn a_repeat_is_stored_again_with_the_same_id() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    publish(&*topic.broker, &topic.name, 0..1).await;
    publish(&*topic.broker, &topic.name, 0..1).await;
    let got = topic.read(2).await;
    assert!(got.iter().all(|one| one.id == Some(message(&topic.name, 0).id)), "{got:?}");
    assert_ne!(got[0].place, got[1].place);
}

#[tokio::test]
async fn messages_of_an_aborted_transaction_are_not_read() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let producer = topic.other.producer().metrics_push(false);
    let producer = producer.build_transactional(unique("x")).await.unwrap();
    producer.begin().unwrap();
    assert!(producer.send(Record::new(&topic.name, "0")).await.unwrap().is_success());
    publish(&*topic.broker, &topic.name, 1..2).await;
    producer.abort().await.unwrap();
    producer.begin().unwrap();
    assert!(producer.send(Record::new(&topic.name, "2")).await.unwrap().is_success());
    producer.commit().await.unwrap();
    assert_eq!(numbers(&topic.read(2).await), [1, 2]);
}

#[tokio::test]
async fn a_misspelt_topic_is_not_made_though_kafka_would() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    assert!(topic.warnings().await.contains("automatic_topics"));
    let misspelt = unique("misspelt");
    for name in [&misspelt, "no topic", ""] {
        let published = topic.broker.publish(vec![message(name, 0)]).await.remove(0);
        let subscribed = topic.broker.subscribe(name, "c", Start::Oldest).await.map(drop);
        for result in [published, subscribed] {
            assert!(matches!(result, Err(Failure::Refused(_))), "{name}: {result:?}");
        }
    }
    // The controller works in turn, so the other topic would be there by now.
    topic.broker.create(&unique("t")).await.unwrap();
    let all = topic.other.admin().list_topics(Default::default()).await.unwrap();
    assert!(all.contains(&topic.name) && !all.contains(&misspelt));
}

#[tokio::test]
async fn a_low_limit_refuses_only_what_is_too_large_and_holds_back_its_key() {
    let Some(topic) = Topic::shared(1, &[("max.message.bytes", "1500")]).await else { return };
    assert_eq!(topic.broker.destination(&topic.name).await, Ok(1500));
    let large = Outgoing { body: vec![b'x'; 1500].into(), ..topic.keyed("a", 0) };
    let batch = vec![topic.keyed("a", 0), large, topic.keyed("a", 9), topic.keyed("b", 1)];
    let results = topic.broker.publish(batch).await;
    use Failure::{Refused, Unavailable};
    let is_right = matches!(results[..], [Ok(()), Err(Refused(_)), Err(Unavailable(_)), Ok(())]);
    assert!(is_right, "{results:?}");
    // Together these are far above the limit, which Kafka applies to a whole batch.
    publish(&*topic.broker, &topic.name, 2..400).await;
    assert_eq!(numbers(&topic.read(400).await), (0..400).collect::<Vec<_>>());
}

#[tokio::test]
async fn strange_and_compressed_messages_do_not_block_their_partition() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let records = [
        (Compression::Gzip, Record::tombstone(&topic.name, &b"\xff"[..]).null_header("empty")),
        (Compression::Snappy, Record::new(&topic.name, &b"\xfe"[..]).header("h", &b"\xff"[..])),
        (Compression::Lz4, Record::new(&topic.name, "2").header("Content-Type", "text/plain")),
    ];
    for (compression, record) in records {
        let producer = topic.other.producer().compression(compression).metrics_push(false);
        assert!(producer.build().await.unwrap().send(record).await.unwrap().is_success());
    }
    let got = topic.read(3).await;
    assert_eq!(got.iter().map(|one| &one.body[..]).collect::<Vec<_>>(), [&b""[..], b"\xfe", b"2"]);
    assert_eq!((got[0].key.as_deref(), got[0].header("empty")), (Some("0xff"), Some("")));
    assert_eq!((&got[1].id, got[1].header("h")), (&None, Some("0xff")));
    assert_eq!(got[2].content_type.as_deref(), Some("text/plain"));
}

#[tokio::test]
async fn the_last_value_of_a_header_counts_and_binary_ids_stay_different() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let producer = topic.other.producer().metrics_push(false).build().await.unwrap();
    for id in [b"\x9f\x01", b"\x9e\x01"] {
        let passed_on = Record::new(&topic.name, "{}").header("message-id", "cause");
        let passed_on = passed_on.header("CE_ID", "cause").header("content-type", "text/plain");
        let own = passed_on.header("ce_id", "own").header("content-type", "application/json");
        assert!(producer.send(own.header("message-id", &id[..])).await.unwrap().is_success());
    }
    for (got, id) in topic.read(2).await.iter().zip(["0x9f01", "0x9e01"]) {
        assert_eq!((got.id.as_deref(), got.header("ce_id")), (Some(id), Some("own")));
        assert_eq!(got.content_type.as_deref(), Some("application/json"));
        assert!(got.headers.contains(&("CE_ID".into(), "cause".into())), "{got:?}");
    }
}

#[tokio::test]
async fn a_compacted_topic_refuses_only_the_messages_without_a_key() {
    let Some(plain) = Topic::shared(1, &[]).await else { return };
    assert_eq!(plain.broker.needs_key(&plain.name).await, Ok(false));
    let topic = Topic::at(plain.settings, 1, &[("cleanup.policy", "compact")]).await;
    assert_eq!(topic.broker.needs_key(&topic.name).await, Ok(true));
    let keyless = Outgoing { key: None, ..message(&topic.name, 9) };
    let results =
        topic.broker.publish(vec![topic.keyed("a", 0), keyless, topic.keyed("b", 1)]).await;
    assert!(matches!(results[..], [Ok(()), Err(Failure::Refused(_)), Ok(())]), "{results:?}");
    assert_eq!(numbers(&topic.read(2).await), [0, 1]);
}

#[tokio::test]
async fn what_kafka_compresses_with_zstd_is_read() {
    let Some(topic) = Topic::shared(1, &[("compression.type", "zstd")]).await else { return };
    publish(&*topic.broker, &topic.name, 0..20).await;
    assert_eq!(numbers(&topic.read(20).await), (0..20).collect::<Vec<_>>());
}

#[tokio::test]
async fn check_names_the_settings_that_lose_messages() {
    let Some(synced) = Topic::shared(1, &[("flush.messages", "1")]).await else { return };
    assert_eq!(synced.warnings().await, ["automatic_topics", "one_copy"].into());
    let careless = [
        ("min.insync.replicas", "2"),
        ("unclean.leader.election.enable", "true"),
        ("cleanup.policy", "compact,delete"),
        ("retention.bytes", "1000000"),
        ("retention.ms", "-1"),
    ];
    let careless = Topic::at(synced.settings, 1, &careless).await;
    let expected = "automatic_topics one_copy not_synced unclean_election compacted \
                    drops_when_full offsets_expire";
    assert_eq!(careless.warnings().await, expected.split(' ').collect());
}

#[test]
fn a_bad_address_is_explained_without_its_password() {
    for (rest, cure) in [
        ("u:hidden@127.0.0.1/orders", "no path"),
        ("u:hidden@127.0.0.1?sasl=kerberos", "scram-sha-512"),
        ("u:hidden@127.0.0.1?acks=0", "only option"),
        ("u@127.0.0.1", "no password"),
        (":hidden@127.0.0.1", "needs a user"),
        ("127.0.0.1?sasl=plain", "needs a user"),
    ] {
        let error = open(Settings::new(&format!("kafka://{rest}"))).err().unwrap();
        assert!(error.contains(cure) && !error.contains("hidden"), "{error}");
    }
}
