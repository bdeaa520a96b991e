//! Fetches a member's partitions, with one client for each broker that leads some.
//!
//! A client of `krafka` asks all its brokers in one round, and waits for the slowest. An idle
//! broker answers only when its long poll ends, so it would hold up the messages of the others.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use krafka::{
    CloseOptions, ConsumerRecord,
    admin::TopicDescription,
    consumer::{AutoOffsetReset, Consumer as Client, IsolationLevel, TopicPartition},
};
use tokio::sync::mpsc;

use super::link::{Link, Offsets, failure};
use crate::Failure;

/// The most messages of one fetch, and of those that a client reads ahead.
const BATCH: i32 = 1000;
/// The most bytes of one answer of all brokers together, and the least that one may send. A single
/// batch may be larger.
const FETCH_BYTES: usize = 4 << 20;
const FETCH_BYTES_MIN: usize = 256 << 10;
/// How long a broker holds a fetch while it has no messages.
const LONG_POLL: Duration = Duration::from_millis(500);

/// What one broker has sent.
pub(super) struct Fetched {
    pub records: Vec<ConsumerRecord>,
    /// Where its partitions go on. The marks that end transactions have offsets too.
    pub positions: Offsets,
}

type Sender = mpsc::Sender<Result<Fetched, Failure>>;

/// The clients stop when this is dropped, and what they have read ahead is dropped too.
pub(super) struct Fetchers {
    fetched: mpsc::Receiver<Result<Fetched, Failure>>,
    /// Keeps the channel open while no partition has a leader.
    _sender: Sender,
}

impl Fetchers {
    /// Begins to read those of the `assigned` partitions that have a leader. One that is not in
    /// `from` is read from its oldest message.
    pub fn start(
        link: &Arc<Link>,
        topic: &TopicDescription,
        assigned: &[i32],
        from: &Offsets,
    ) -> Self {
        let mut by_leader = BTreeMap::<i32, Vec<i32>>::new();
        for one in topic.partitions.iter().filter(|one| assigned.contains(&one.partition)) {
            if let Some(leader) = one.leader {
                by_leader.entry(leader).or_default().push(one.partition);
            }
        }
        let (sender, fetched) = mpsc::channel(1);
        let bytes_max = (FETCH_BYTES / by_leader.len().max(1)).max(FETCH_BYTES_MIN);
        for partitions in by_leader.into_values() {
            let known = partitions.iter().filter_map(|at| Some((*at, *from.get(at)?)));
            let (link, topic, from) = (Arc::clone(link), topic.name.clone(), known.collect());
            tokio::spawn(Fetcher { link, topic, partitions, from, bytes_max }.run(sender.clone()));
        }
        Self { fetched, _sender: sender }
    }

    /// Waits for messages, or for positions that have moved. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<Fetched, Failure> {
        self.fetched.recv().await.unwrap_or_else(|| Err(super::closed()))
    }
}

/// The partitions of one leader.
struct Fetcher {
    link: Arc<Link>,
    topic: String,
    partitions: Vec<i32>,
    from: Offsets,
    bytes_max: usize,
}

impl Fetcher {
    async fn run(self, to: Sender) {
        let failed = match self.client().await {
            Err(error) => Err(error),
            Ok(client) => {
                let ended = tokio::select! {
                    ended = self.fetch(&client, &to) => ended,
                    () = to.closed() => Ok(()),
                };
                // It only lets the broker forget the fetch session earlier.
                let _ = client.close_with(CloseOptions::new().timeout(2 * LONG_POLL)).await;
                ended
            }
        };
        if let Err(error) = failed {
            // An error means that the member has stopped this client.
            let _ = to.send(Err(failure(&error))).await;
        }
    }

    async fn client(&self) -> krafka::Result<Client> {
        let at =
            |(number, offset): (&i32, &i64)| (TopicPartition::new(&self.topic, *number), *offset);
        (self.link.kafka.consumer_without_group())
            .enable_auto_commit(false)
            .initial_offsets(self.from.iter().map(at))
            // For an added partition, or an offset that retention has passed. Never skip ahead.
            .auto_offset_reset(AutoOffsetReset::Earliest)
            .isolation_level(IsolationLevel::ReadCommitted)
            .max_poll_records(BATCH)
            .max_buffered_records(BATCH)
            .fetch_max_bytes(self.bytes_max.try_into().unwrap_or(i32::MAX))
            .max_partition_fetch_bytes(self.bytes_max.min(1 << 20).try_into().unwrap_or(i32::MAX))
            .fetch_max_wait(LONG_POLL.min(self.link.timeout / 2))
            .metrics_push(false)
            .build()
            .await
    }

    async fn fetch(&self, client: &Client, to: &Sender) -> krafka::Result<()> {
        client.assign(&self.topic, self.partitions.clone()).await?;
        let mut told = self.from.clone();
        loop {
            let records = client.poll(2 * LONG_POLL).await?;
            let lags = client.lag().await.into_iter();
            let positions: Offsets =
                lags.filter_map(|(at, lag)| Some((at.partition, lag.position?))).collect();
            if records.is_empty() && positions == told {
                continue;
            }
            told.clone_from(&positions);
            if to.send(Ok(Fetched { records, positions })).await.is_err() {
                return Ok(());
            }
        }
    }
}
