//! What publishing needs to know of a topic: its limits, and the partitions that take no messages.

use std::{collections::HashMap, time::Duration};

use krafka::{
    admin::{PartitionDescription, TopicDescription},
    producer::murmur2,
};
use tokio::time::Instant;

use crate::{Failure, Outgoing};

/// Kafka's default for `max.message.bytes`, taken if the user may not read the topic's.
const USUAL_BYTES: usize = 1_048_588;
/// Half of a producer's buffer.
const MOST_BYTES: usize = 16 << 20;
/// How long what is known of a topic is trusted, and how long if a partition takes no messages.
const FRESH: Duration = Duration::from_secs(5);
const FRESH_IN_TROUBLE: Duration = Duration::from_millis(500);

/// The settings of a topic or a broker, by name.
pub(super) type ServerSettings = HashMap<String, String>;

pub(super) struct Topic {
    pub most_bytes: usize,
    pub is_compacted: bool,
    /// For each partition, why it takes no messages, if it does not.
    troubles: Vec<Option<String>>,
    /// A partition whose replicas are not all in sync, if it is not known how many must be.
    pub doubt: Option<String>,
    seen: Instant,
}

impl Topic {
    /// `settings` are absent if they cannot be read.
    pub fn new(topic: &TopicDescription, settings: Option<&ServerSettings>) -> Self {
        let limit = settings.and_then(|all| all.get("max.message.bytes")?.parse().ok());
        let trouble = |partition| {
            leaderless(topic, partition).or_else(|| too_few_in_sync(topic, partition, settings?))
        };
        let lagging = topic.partitions.iter().find(|one| one.isr.len() < one.replicas.len());
        Self {
            most_bytes: limit.unwrap_or(USUAL_BYTES).min(MOST_BYTES),
            is_compacted: settings.is_some_and(is_compacted),
            troubles: topic.partitions.iter().map(trouble).collect(),
            doubt: lagging.filter(|_| settings.is_none()).map(|one| in_sync(topic, one)),
            seen: Instant::now(),
        }
    }

    pub fn partitions(&self) -> usize {
        self.troubles.len()
    }

    pub fn is_fresh(&self) -> bool {
        self.seen.elapsed() < if self.trouble().is_some() { FRESH_IN_TROUBLE } else { FRESH }
    }

    /// Why the first partition that takes no messages does not.
    pub fn trouble(&self) -> Option<&String> {
        self.troubles.iter().flatten().next()
    }

    /// The partition for a message, if the producer must not choose one. A message without a key
    /// avoids the partitions that take none.
    pub fn partition_for(&self, message: &Outgoing) -> Result<Option<i32>, Failure> {
        let Some(trouble) = self.trouble() else { return Ok(None) };
        let among = |text: &str, count| (murmur2(text.as_bytes()) & 0x7fff_ffff) as usize % count;
        if let Some(key) = &message.key {
            let trouble = self.troubles[among(key, self.partitions())].clone();
            return trouble.map_or(Ok(None), |why| Err(Failure::Unavailable(why)));
        }
        let numbered = (0..).zip(&self.troubles);
        let working: Vec<i32> = numbered.filter(|(_, why)| why.is_none()).map(|it| it.0).collect();
        if working.is_empty() {
            return Err(Failure::Unavailable(trouble.clone()));
        }
        Ok(Some(working[among(&message.id, working.len())]))
    }
}

/// Says so if a partition has no leader.
pub(super) fn leaderless(topic: &TopicDescription, one: &PartitionDescription) -> Option<String> {
    let number = one.partition;
    one.leader.is_none().then(|| format!("partition {number} of `{}` has no leader", topic.name))
}

/// Says so if a partition's leader refuses messages because it lacks replicas.
pub(super) fn too_few_in_sync(
    topic: &TopicDescription,
    one: &PartitionDescription,
    settings: &ServerSettings,
) -> Option<String> {
    let asked: usize = settings.get("min.insync.replicas")?.parse().ok()?;
    // Kafka asks for no more replicas than a partition has.
    let is_short = one.leader.is_some() && one.isr.len() < asked.min(one.replicas.len());
    is_short.then(|| {
        let fact = in_sync(topic, one);
        format!("too few replicas are in sync: {fact}, and `min.insync.replicas` is {asked}")
    })
}

fn in_sync(topic: &TopicDescription, one: &PartitionDescription) -> String {
    let (number, count, all) = (one.partition, one.isr.len(), one.replicas.len());
    format!("partition {number} of `{}` has {count} of {all} in sync", topic.name)
}

/// Whether a topic with these settings keeps only the last message of each key.
pub(super) fn is_compacted(settings: &ServerSettings) -> bool {
    settings.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}
