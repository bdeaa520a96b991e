//! Consumer groups: where they begin, and what happens when members or partitions change.

use std::{collections::BTreeSet, fs};

use handfast_brokers::{Consumer, Failure, Gap, Start, open};
use krafka::{Record, consumer::TopicPartition};
use tokio::{runtime::Builder, time::timeout};

use super::{Topic, partition};
use crate::support::{PATIENCE, numbers, publish, take, until};

impl Topic {
    /// A member of the group that is named after the topic.
    async fn member(&self, start: Start) -> Box<dyn Consumer> {
        self.broker.subscribe(&self.name, &self.name, start).await.unwrap()
    }

    async fn put(&self, partition: i32, number: usize) {
        let producer = self.other.producer().metrics_push(false).build().await.unwrap();
        let record = Record::new(&self.name, number.to_string()).partition(partition);
        assert!(producer.send(record).await.unwrap().is_success());
    }
}

#[tokio::test]
async fn the_end_does_not_move_for_a_partition_that_had_no_commit() {
    let Some(topic) = Topic::shared(2, &[]).await else { return };
    topic.put(1, 0).await;
    let mut first = topic.member(Start::Newest).await;
    topic.put(0, 1).await;
    assert_eq!(numbers(&take(&mut *first, 1).await), [1]);
    first.acknowledge().await.unwrap();
    drop(first);
    topic.put(1, 2).await;
    assert_eq!(numbers(&take(&mut *topic.member(Start::Newest).await, 1).await), [2]);
}

#[tokio::test]
async fn a_group_whose_offsets_are_gone_reads_again_from_the_same_places() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    publish(&*topic.broker, &topic.name, 0..2).await;
    let mut member = topic.member(Start::Oldest).await;
    let first = take(&mut *member, 2).await;
    member.acknowledge().await.unwrap();
    drop(member);
    let admin = topic.other.admin();
    until(async || {
        let deleted = admin.delete_consumer_groups([&topic.name], Default::default()).await;
        deleted.unwrap().remove(&topic.name)?.ok()
    })
    .await;
    assert_eq!(take(&mut *topic.member(Start::Oldest).await, 2).await, first);
}

#[tokio::test]
async fn a_group_passes_messages_that_were_removed_unread_only_when_it_is_told_to() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let (broker, name) = (&topic.broker, &*topic.name);
    let log = tempfile::NamedTempFile::new().unwrap();
    let lines = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    let _logging =
        tracing::subscriber::set_default(lines.with_env_filter("handfast=warn").finish());
    let remove = async |before: i64| {
        let places = [(TopicPartition::new(name, 0), before)];
        let removed = topic.other.admin().delete_records(places, Default::default()).await;
        assert!(removed.unwrap().values().all(Result::is_ok));
        broker.gap(name, name).await.unwrap()
    };
    let read_two = async || {
        let mut member = topic.member(Start::Oldest).await;
        let read = numbers(&take(&mut *member, 2).await);
        member.acknowledge().await.unwrap();
        read
    };
    assert_eq!(broker.has_history(name).await, Ok(false));
    publish(&**broker, name, 0..20).await;
    assert_eq!(broker.has_history(name).await, Ok(true));
    // Before the group's start, and what it has read.
    assert_eq!((remove(1).await, read_two().await), (Some(Gap::Forgotten), vec![1, 2]));
    assert_eq!((remove(3).await, read_two().await), (None, vec![3, 4]));

    assert_eq!(remove(15).await, Some(Gap::Removed { up_to: 10 }));
    let read = async { broker.subscribe(name, name, Start::Oldest).await?.next(1).await };
    let failure = timeout(PATIENCE, read).await.unwrap().unwrap_err().to_string();
    assert!(failure.contains("removed unread messages"), "{failure}");
    until(async || broker.skip_removed(name, name).await.ok()).await;
    assert_eq!((broker.gap(name, name).await, read_two().await), (Ok(None), vec![15, 16]));
    let warned = fs::read_to_string(log.path()).unwrap();
    assert!(warned.contains(name) && warned.ends_with("up_to=10\n"), "{warned}");
}

#[tokio::test]
async fn a_rebalance_waits_for_the_batch_in_hand_and_doubles_nothing() {
    let Some(topic) = Topic::shared(2, &[]).await else { return };
    topic.put(0, 0).await;
    topic.put(1, 1).await;
    let mut first = topic.member(Start::Oldest).await;
    take(&mut *first, 2).await;
    let mut second = topic.member(Start::Oldest).await;
    let admin = topic.other.admin();
    let has_both = async |state: &str| {
        let groups = admin.describe_consumer_groups([&topic.name], Default::default()).await;
        let group = groups.unwrap().remove(&topic.name)?.ok()?;
        (group.members.len() == 2 && group.state == state).then_some(())
    };
    until(async || has_both("PreparingRebalance").await).await;
    first.acknowledge().await.unwrap();
    tokio::select! {
        () = until(async || has_both("Stable").await) => {}
        again = first.next(1) => panic!("{again:?}"),
        again = second.next(1) => panic!("{again:?}"),
    }
    topic.put(0, 2).await;
    topic.put(1, 3).await;
    let (one, other) = tokio::join!(take(&mut *first, 1), take(&mut *second, 1));
    assert_eq!(BTreeSet::from_iter(numbers(&[one, other].concat())), [2, 3].into());
}

#[test]
fn a_stalled_member_loses_its_batch_to_another_and_cannot_acknowledge() {
    // Nothing runs in such a runtime between two calls of `block_on`, not even heartbeats.
    let runtime = || Builder::new_current_thread().enable_all().build().unwrap();
    let (stalling, running) = (runtime(), runtime());
    let Some(topic) = running.block_on(Topic::shared(1, &[])) else { return };
    running.block_on(publish(&*topic.broker, &topic.name, 0..1));
    let broker = open(topic.settings.clone()).unwrap();
    let (mut stalled, batch) = stalling.block_on(async {
        let mut member = broker.subscribe(&topic.name, &topic.name, Start::Oldest).await.unwrap();
        let batch = take(&mut *member, 1).await;
        (member, batch)
    });
    let again = running.block_on(async { take(&mut *topic.member(Start::Oldest).await, 1).await });
    assert_eq!(again, batch);
    let late = stalling.block_on(async { stalled.acknowledge().await });
    assert!(matches!(late, Err(Failure::Unavailable(_))), "{late:?}");
}

#[tokio::test]
async fn added_partitions_are_written_and_read() {
    let Some(topic) = Topic::shared(1, &[]).await else { return };
    let mut member = topic.member(Start::Newest).await;
    assert_eq!(topic.broker.publish(vec![topic.keyed("a", 0)]).await, [Ok(())]);
    take(&mut *member, 1).await;
    member.acknowledge().await.unwrap();
    let admin = topic.other.admin();
    let added = admin.create_partitions([(&topic.name, 7)], Default::default()).await.unwrap();
    added[&topic.name].as_ref().unwrap();
    let told = timeout(PATIENCE, member.next(1)).await.unwrap();
    assert!(matches!(&told, Err(Failure::Unavailable(why)) if why.contains("new")), "{told:?}");
    drop(member);

    let mut member = topic.member(Start::Newest).await;
    until(async || {
        assert_eq!(topic.broker.publish(vec![topic.keyed("a", 1)]).await, [Ok(())]);
        (partition(&take(&mut *member, 1).await[0]) == 5).then_some(())
    })
    .await;
}
