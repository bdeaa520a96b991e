//! Warns of messages that Kafka has removed before they were read.

use std::collections::HashMap;

use krafka::{ConsumerRecord, admin::OffsetSpec, consumer::TopicPartition};

use super::link::Link;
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
        let (starts, committed) =
            tokio::join!(link.offsets(&gaps, OffsetSpec::Earliest), link.committed(&gaps, group));
        let committed = committed?;
        for (partition, start) in starts? {
            let (expected, found) = firsts[&partition];
            let read = committed.get(&partition).copied().max(expected);
            // Retention may have gone on since the poll.
            let Some(up_to) = read.map(|read| start.min(found) - read) else { continue };
            if up_to > 0 {
                let text = "Kafka has removed messages before they were read";
                tracing::warn!(%topic, %group, partition, up_to, "{text}");
            }
        }
        Ok(())
    }
}
