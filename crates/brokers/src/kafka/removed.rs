//! Warns of messages that Kafka has removed before they were read.

use std::collections::HashMap;

use krafka::{
    ConsumerRecord,
    admin::{ListConsumerGroupOffsetsOptions, ListOffsetsOptions, OffsetSpec},
    consumer::TopicPartition,
};

use super::link::{Link, all, failure};
use crate::Failure;

/// How far a member has read the partitions of its topic.
pub(super) struct Positions {
    topic: String,
    group: String,
    /// The offset after the last record of each partition.
    next: HashMap<i32, i64>,
}

impl Positions {
    pub fn new(topic: &str, group: &str) -> Self {
        Self { topic: topic.into(), group: group.into(), next: HashMap::new() }
    }

    /// Takes the records of a poll, before they are acknowledged.
    ///
    /// Transactions, compaction and other members leave gaps, too. Messages are lost only if the
    /// partition begins after what the group has committed.
    pub async fn follow(&mut self, link: &Link, records: &[ConsumerRecord]) -> Result<(), Failure> {
        let (Self { topic, group, next }, mut firsts) = (self, HashMap::new());
        for record in records {
            let expected = next.insert(record.partition, record.offset + 1);
            firsts.entry(record.partition).or_insert((expected, record.offset));
        }
        firsts.retain(|_, (expected, found)| *expected != Some(*found));
        if firsts.is_empty() {
            return Ok(());
        }
        let gaps: Vec<_> = firsts.keys().map(|at| TopicPartition::new(&**topic, *at)).collect();
        let starts = gaps.iter().map(|partition| (partition.clone(), OffsetSpec::Earliest));
        let starts =
            link.admin.list_offsets(starts.collect::<Vec<_>>(), ListOffsetsOptions::default());
        let asked = ListConsumerGroupOffsetsOptions::default().partitions(gaps);
        let committed = link.admin.list_consumer_group_offsets(&**group, asked);
        let (starts, committed) = tokio::join!(starts, committed);
        let committed: HashMap<_, _> =
            all(committed).map_err(|error| failure(&error))?.into_iter().collect();
        for (at, start) in all(starts).map_err(|error| failure(&error))? {
            let (partition, (expected, found)) = (at.partition, firsts[&at.partition]);
            let read = committed.get(&at).and_then(|it| it.offset).max(expected);
            // Retention may have gone on since the poll.
            let Some(up_to) = read.map(|read| start.offset.min(found) - read) else { continue };
            if up_to > 0 {
                let text = "Kafka has removed messages before they were read";
                tracing::warn!(%topic, %group, partition, up_to, "{text}");
            }
        }
        Ok(())
    }
}
