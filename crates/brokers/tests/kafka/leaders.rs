//! Three brokers, of which two crash.

use std::{collections::BTreeSet, fs};

use handfast_brokers::{Consumer, Settings, Start, open};
use krafka::{Kafka, admin::NewTopic, consumer::TopicPartition};
use xtask::servers::{KAFKA, Server};

use super::{Topic, partition};
use crate::support::{numbers, private, until};

/// A further broker, whose controller is `first`.
fn join(first: &Server, id: i32) -> Server {
    let settings = fs::read_to_string(first.directory().join("kafka.properties")).unwrap();
    let voters = settings.lines().find(|line| line.starts_with("controller.quorum.voters="));
    let extra = format!(
        "process.roles=broker\nnode.id={id}\nlisteners=PLAINTEXT://127.0.0.1:{{port}}\n{}",
        voters.unwrap()
    );
    private(&KAFKA, vec![("extra".into(), extra)]).unwrap()
}

/// Gives the partition of the groups' offsets these replicas, and waits until they are in sync.
async fn move_offsets(kafka: &Kafka, replicas: &[i32]) {
    const OFFSETS: &str = "__consumer_offsets";
    let admin = kafka.admin();
    let targets = [(TopicPartition::new(OFFSETS, 0), Some(replicas.to_vec()))];
    let moved = admin.alter_partition_reassignments(targets, Default::default()).await;
    assert!(moved.unwrap().values().all(Result::is_ok));
    until(async || {
        let mut topics = admin.describe_topics([OFFSETS], Default::default()).await.ok()?;
        let only = topics.remove(OFFSETS)?.ok()?.partitions.pop()?;
        (only.replicas == replicas && only.isr.len() == replicas.len()).then_some(())
    })
    .await;
}

/// Publishes to every partition, and reads it all. As a node does, it repeats what has failed.
async fn goes_on(topic: &Topic, member: &mut Option<Box<dyn Consumer>>, first: usize) {
    let mut unread = BTreeSet::from_iter(first..first + 20);
    let messages: Vec<_> =
        unread.iter().map(|it| topic.keyed(&(it % 20).to_string(), *it)).collect();
    until(async || {
        topic.broker.publish(messages.clone()).await.iter().all(Result::is_ok).then_some(())
    })
    .await;
    let mut partitions = BTreeSet::new();
    until(async || {
        let mut reading = match member.take() {
            Some(reading) => reading,
            None => topic.broker.subscribe(&topic.name, "g", Start::Oldest).await.ok()?,
        };
        let batch = reading.next(100).await.ok()?;
        *member = reading.acknowledge().await.is_ok().then_some(reading);
        for (number, message) in numbers(&batch).into_iter().zip(&batch) {
            partitions.extend(unread.remove(&number).then(|| partition(message)));
        }
        unread.is_empty().then_some(())
    })
    .await;
    assert_eq!(partitions, [0, 1, 2].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_is_read_after_a_leader_and_the_groups_coordinator_have_crashed() {
    let Some(first) = private(&KAFKA, Vec::new()) else { return };
    let (mut second, mut third) = (join(&first, 2), join(&first, 3));
    let hosts = [&third, &second, &first].map(|it| it.url.trim_start_matches("kafka://")).join(",");
    let other = Kafka::builder(&hosts).connect().await.unwrap();
    // The third becomes the coordinator.
    move_offsets(&other, &[3]).await;
    move_offsets(&other, &[3, 1]).await;
    let replicas = [(0, vec![1, 2, 3]), (1, vec![2, 3, 1]), (2, vec![3, 1, 2])];
    let new = NewTopic::with_replica_assignment("orders", replicas.into()).unwrap();
    let made = other.admin().create_topics([new], Default::default()).await.unwrap();
    made["orders"].as_ref().unwrap();
    let settings = Settings::new(&format!("kafka://{hosts}"));
    let broker = open(settings.clone()).unwrap();
    let (topic, mut member) = (Topic { name: "orders".into(), settings, broker, other }, None);

    goes_on(&topic, &mut member, 0).await;
    second.crash().unwrap();
    goes_on(&topic, &mut member, 20).await;
    third.crash().unwrap();
    goes_on(&topic, &mut member, 40).await;
}
