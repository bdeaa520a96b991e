//! How far a consumer has read its queue.
//!
//! A queue has no positions, and tells only how many messages it has not handed out. The consumer
//! counts the others.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use lapin::{Channel, Connection, options::QueueDeclareOptions, types::ShortString};
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout},
};

use super::{ACCESS_REFUSED, consume::PREFETCH, failure, reply, silent};
use crate::{Failure, Meter, Pending, ReadProgress};

/// RabbitMQ takes back the messages of a silent consumer after two or three heartbeats.
const DEAD_CONSUMER_ENDS_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct QueueMeter {
    /// Closed when dropped, which gives back what is not acknowledged.
    connection: Arc<Connection>,
    queue: ShortString,
    timeout: Duration,
    began: Instant,
    /// Not the consumer's, which a refusal would close. `None` if the user may not ask.
    channel: OnceCell<Option<Channel>>,
    /// The tag of the last delivery that has arrived. Tags count from 1.
    pub received: AtomicU64,
    pub acknowledged: AtomicU64,
}

impl QueueMeter {
    pub fn new(connection: Arc<Connection>, queue: ShortString, timeout: Duration) -> Self {
        let (channel, received, acknowledged) = Default::default();
        Self { connection, queue, timeout, began: Instant::now(), channel, received, acknowledged }
    }

    async fn declare(&self, channel: &Channel) -> lapin::Result<lapin::Queue> {
        let passive = QueueDeclareOptions { passive: true, ..<_>::default() };
        channel.queue_declare(self.queue.clone(), passive, <_>::default()).await
    }

    /// The queue's counts; `None` if the user may not see them.
    async fn counts(&self) -> lapin::Result<Option<lapin::Queue>> {
        let open = async || {
            let channel = self.connection.create_channel().await?;
            match self.declare(&channel).await {
                Err(error) if matches!(reply(&error), Some((ACCESS_REFUSED, _))) => Ok(None),
                declared => declared.map(|_| Some(channel)),
            }
        };
        match self.channel.get_or_try_init(open).await? {
            Some(channel) if channel.status().connected() => self.declare(channel).await.map(Some),
            Some(_) => self.declare(&self.connection.create_channel().await?).await.map(Some),
            None => Ok(None),
        }
    }
}

impl Meter for Arc<QueueMeter> {
    fn progress(&self) -> Pending<'_, Result<ReadProgress, Failure>> {
        Box::pin(async move {
            let read = self.acknowledged.load(SeqCst);
            let counts = timeout(self.timeout, self.counts()).await.map_err(|_| silent())?;
            let (counts, received) = (counts.map_err(failure)?, self.received.load(SeqCst));
            let in_hand = received.saturating_sub(read);
            let (ready, may_be_more) = match counts {
                // Another one may be dead, and have messages that nobody counts.
                Some(counts) => (
                    u64::from(counts.message_count()),
                    counts.consumer_count() > 1 && self.began.elapsed() < DEAD_CONSUMER_ENDS_WITHIN,
                ),
                // Below the limit, RabbitMQ has sent all that it has.
                None => (0, in_hand >= u64::from(PREFETCH)),
            };
            let end = if may_be_more { u64::MAX } else { received + ready };
            Ok(ReadProgress { waiting: in_hand + ready, trouble: None, parts: vec![(read, end)] })
        })
    }
}
