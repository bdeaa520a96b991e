//! Where a consumer group begins.

use krafka::{
    admin::{OffsetSpec, TopicDescription},
    consumer::TopicPartition,
    error::ErrorCode,
};

use super::{
    link::{Link, Offsets, all, code, failure, led_partitions, partitions},
    topic::leaderless,
};
use crate::{Failure, FirstMessage, Start};

/// The id of a topic, and the end of each partition. A topic that is made again has another id.
type End = ([u8; 16], Offsets);

pub(super) async fn end(link: &Link, topic: &str) -> Result<String, Failure> {
    let topic = link.describe(topic).await?;
    let end: End = (topic.topic_id, ends(link, &topic).await?);
    Ok(serde_json::to_string(&end).expect("numbers can be written as JSON"))
}

pub(super) async fn ends(link: &Link, topic: &TopicDescription) -> Result<Offsets, Failure> {
    match topic.partitions.iter().find_map(|one| leaderless(topic, one)) {
        Some(why) => Err(Failure::Unavailable(format!("its end is not known: {why}"))),
        None => link.offsets(&partitions(topic), OffsetSpec::Latest).await,
    }
}

/// Commits where a new group begins. Left to the client, "the end" would move with every restart
/// until each partition has a commit, and skip what came in between.
pub(super) async fn commit(
    link: &Link,
    topic: &TopicDescription,
    group: &str,
    begin: FirstMessage<'_>,
) -> Result<(), Failure> {
    let partitions = partitions(topic);
    if !link.committed(&partitions, group).await?.is_empty() {
        return Ok(());
    }
    let skipped = match begin {
        FirstMessage::At(Start::Oldest) => None,
        FirstMessage::At(Start::Newest) => Some(ends(link, topic).await?),
        FirstMessage::After(end) => {
            let end = serde_json::from_str::<End>(end).ok();
            end.filter(|(id, _)| *id == topic.topic_id).map(|(_, offsets)| offsets)
        }
    };
    // A partition without a leader and without an offset is read from its oldest message later.
    let mut first = link.offsets(&led_partitions(topic), OffsetSpec::Earliest).await?;
    for (at, after) in skipped.iter().flatten() {
        let offset = first.entry(*at).or_default();
        *offset = (*offset).max(*after);
    }
    let first: Vec<_> = first
        .into_iter()
        .map(|(at, offset)| (TopicPartition::new(&topic.name, at), offset))
        .collect();
    match all(link.admin.alter_consumer_group_offsets(group, first, Default::default()).await) {
        Ok(_) => Ok(()),
        // Kafka takes such a commit only for a group without members.
        Err(error) if code(&error) == Some(ErrorCode::UnknownMemberId) => match skipped {
            None => Ok(()),
            Some(_) => Err(Failure::Unavailable(format!(
                "the group `{group}` cannot begin at the end of `{}` while it has members",
                topic.name
            ))),
        },
        Err(error) => Err(failure(&error)),
    }
}
