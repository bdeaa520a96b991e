//! Finds the messages that Kafka has removed before a group read them, and offsets that it has
//! forgotten. The client would go on at the oldest message without a word.

use krafka::{admin::OffsetSpec, consumer::TopicPartition};

use super::{
    fetchers::Fetched,
    link::{Link, Offsets, all, failure, led_partitions},
    start::ends,
};
use crate::{Failure, Gap};

pub(super) async fn has_history(link: &Link, topic: &str) -> Result<bool, Failure> {
    let topic = link.describe(topic).await?;
    let ends = ends(link, &topic).await?;
    let starts = link.offsets(&led_partitions(&topic), OffsetSpec::Earliest).await?;
    Ok(ends.iter().any(|(at, end)| Some(end) > starts.get(at)))
}

pub(super) async fn gap(link: &Link, topic: &str, group: &str) -> Result<Option<Gap>, Failure> {
    let topic = link.describe(topic).await?;
    let Some(removed) = removed(link, &led_partitions(&topic), group).await? else {
        let had_messages = ends(link, &topic).await?.values().any(|end| *end > 0);
        return Ok(had_messages.then_some(Gap::Forgotten));
    };
    let up_to = removed.iter().map(|it| it.start.abs_diff(it.read)).sum();
    Ok((up_to > 0).then_some(Gap::Removed { up_to }))
}

pub(super) async fn skip(link: &Link, topic: &str, group: &str) -> Result<(), Failure> {
    let partitions = led_partitions(&link.describe(topic).await?);
    let removed = removed(link, &partitions, group).await?.unwrap_or_default();
    if removed.is_empty() {
        return Ok(());
    }
    let starts = removed.iter().map(|it| (TopicPartition::new(topic, it.partition), it.start));
    let starts = Vec::from_iter(starts);
    let moved = link.admin.alter_consumer_group_offsets(group, starts, Default::default()).await;
    all(moved).map_err(|error| failure(&error))?;
    for Removed { partition, read, start } in removed {
        let (up_to, text) = (start - read, "Kafka has removed messages before they were read");
        tracing::warn!(%topic, %group, partition, up_to, "{text}");
    }
    Ok(())
}

/// A partition that begins after what a group has read.
struct Removed {
    partition: i32,
    read: i64,
    start: i64,
}

/// `None` if the group has no offsets.
async fn removed(
    link: &Link,
    partitions: &[TopicPartition],
    group: &str,
) -> Result<Option<Vec<Removed>>, Failure> {
    let (starts, committed) = tokio::try_join!(
        link.offsets(partitions, OffsetSpec::Earliest),
        link.committed(partitions, group)
    )?;
    // A partition without an offset was added since the group began.
    let read = |partition| committed.get(&partition).copied().unwrap_or(0);
    let all =
        starts.into_iter().map(|(at, start)| Removed { partition: at, read: read(at), start });
    Ok((!committed.is_empty()).then(|| all.filter(|it| it.start > it.read).collect()))
}

/// Fails if a fetch has passed over removed messages. `next` has the offsets at which it began.
///
/// Transactions and compaction leave holes, too. Messages are lost only if the partition begins
/// after the start of a hole.
pub(super) async fn check_none_passed(
    link: &Link,
    topic: &str,
    next: &Offsets,
    fetched: &Fetched,
) -> Result<(), Failure> {
    let (mut next, mut holes) = (next.clone(), Offsets::new());
    let records = fetched.records.iter().map(|it| (it.partition, it.offset, it.offset + 1));
    let positions = fetched.positions.iter().map(|(at, position)| (*at, *position, *position));
    for (partition, found, after) in records.chain(positions) {
        if let Some(expected) = next.insert(partition, after).filter(|it| *it < found) {
            holes.entry(partition).or_insert(expected);
        }
    }
    let partitions = Vec::from_iter(holes.keys().map(|at| TopicPartition::new(topic, *at)));
    let starts = link.offsets(&partitions, OffsetSpec::Earliest).await?;
    match holes.iter().find(|(at, hole)| starts.get(at) > Some(hole)) {
        None => Ok(()),
        Some((partition, _)) => Err(Failure::Unavailable(format!(
            "Kafka has removed unread messages of `{topic}`, partition {partition}"
        ))),
    }
}
