//! How far a consumer group has read its topic.

use std::sync::Arc;

use krafka::admin::{OffsetSpec, TopicDescription};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    before,
    link::{Link, Offsets, partitions},
};
use crate::{Failure, Meter, Pending, ReadProgress};

#[derive(Clone)]
pub(super) struct GroupMeter {
    pub link: Arc<Link>,
    pub topic: TopicDescription,
    pub group: String,
    /// Where the member stood when it last had no message. The marks that end transactions have
    /// offsets too, and no commit passes them.
    pub passed: Arc<Mutex<Offsets>>,
}

impl Meter for GroupMeter {
    fn progress(&self) -> Pending<'_, Result<ReadProgress, Failure>> {
        let Self { link, topic, group, passed } = self;
        Box::pin(before(Instant::now() + link.timeout, async move {
            let partitions = partitions(topic);
            // The end includes what waits behind an open transaction.
            let (ends, starts, committed) = tokio::try_join!(
                link.offsets(&partitions, OffsetSpec::Latest),
                link.offsets(&partitions, OffsetSpec::Earliest),
                link.committed(&partitions, group),
            )?;
            let passed = passed.lock();
            let part = |(at, end): (i32, i64)| {
                let read = [&starts, &committed, &*passed].map(|it| it.get(&at)).into_iter().max();
                let count = |offset: i64| u64::try_from(offset).unwrap_or(0);
                (read.flatten().map_or(0, |read| count(*read)), count(end))
            };
            let parts: Vec<_> = ends.into_iter().map(part).collect();
            let waiting = parts.iter().map(|(read, end)| end.saturating_sub(*read)).sum();
            Ok(ReadProgress { waiting, parts })
        }))
    }
}
