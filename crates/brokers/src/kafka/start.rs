//! Where a consumer group begins.

use krafka::{
    admin::{OffsetSpec, TopicDescription},
    consumer::TopicPartition,
    error::ErrorCode,
};

use super::link::{Link, Offsets, all, code, failure, partitions};
use crate::{Failure, FirstMessage, Start};

/// The id of a topic, and the end of each partition. A topic that is made again has another id.
type End = ([u8; 16], Offsets);

pub(super) async fn end(link: &Link, topic: &str) -> Result<String, Failure> {
    let topic = link.describe(topic).await?;
    let end: End = (topic.topic_id, link.offsets(&partitions(&topic), OffsetSpec::Latest).await?);
    Ok(serde_json::to_string(&end).expect("numbers can be written as JSON"))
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
        FirstMessage::At(Start::Newest) => {
            Some(link.offsets(&partitions, OffsetSpec::Latest).await?)
        }
        FirstMessage::After(end) => {
            let end = serde_json::from_str::<End>(end).ok();
            end.filter(|(id, _)| *id == topic.topic_id).map(|(_, offsets)| offsets)
        }
    };
    let first =
        link.offsets(&partitions, OffsetSpec::Earliest).await?.into_iter().map(|(at, oldest)| {
            let after = skipped.as_ref().and_then(|skipped| skipped.get(&at));
            (TopicPartition::new(&topic.name, at), after.map_or(oldest, |after| oldest.max(*after)))
        });
    let first: Vec<_> = first.collect();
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
