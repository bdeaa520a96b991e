//! How far a consumer group has read its topic.

use std::sync::Arc;

use krafka::admin::{OffsetSpec, TopicDescription};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    before,
    link::{Link, Offsets, led_partitions},
    topic::leaderless,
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
            let now = link.describe(&topic.name).await?;
            let partitions = led_partitions(&now);
            // The end includes what waits behind an open transaction.
            let (ends, starts, committed) = tokio::try_join!(
                link.offsets(&partitions, OffsetSpec::Latest),
                link.offsets(&partitions, OffsetSpec::Earliest),
                link.committed(&partitions, group),
            )?;
            let passed = passed.lock();
            let count = |offset: &i64| u64::try_from(*offset).unwrap_or(0);
            let (mut parts, mut waiting) = (Vec::new(), 0);
            for at in topic.partitions.iter().map(|one| one.partition) {
                let read = [&starts, &committed, &*passed].map(|it| it.get(&at)).into_iter().max();
                let (read, end) = (read.flatten().map_or(0, count), ends.get(&at).map(count));
                waiting += end.map_or(0, |end| end.saturating_sub(read));
                parts.push((read, end.unwrap_or(u64::MAX)));
            }
            let trouble = now.partitions.iter().find_map(|one| leaderless(&now, one));
            Ok(ReadProgress { waiting, trouble, parts })
        }))
    }
}
