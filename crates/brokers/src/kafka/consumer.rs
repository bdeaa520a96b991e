//! A member of a consumer group.
//!
//! A task polls, and only while messages are wanted. Partitions move only during a poll, so a
//! rebalance waits until the batch in hand is acknowledged.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use krafka::{
    CloseOptions, ConsumerRecord,
    admin::TopicDescription,
    consumer::{
        AutoOffsetReset, Consumer as Client, ConsumerRebalanceListener, IsolationLevel,
        OffsetAndMetadata, TopicPartition,
    },
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Instant, timeout_at},
};

use super::{
    before, closed,
    link::{Cluster, Link, Offsets, failure},
    message::incoming,
    meter::GroupMeter,
    removed::Positions,
    start,
};
use crate::{Consumer, Failure, FirstMessage, Incoming, Meter, Pending};

/// Kafka gives away the partitions of a member that is silent for so long. By default it takes
/// no shorter time.
const SESSION: Duration = Duration::from_secs(6);
/// How often a member looks whether its topic is still the same.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// How long subscribing waits for its partitions. Other members may take much longer.
const JOIN_WITHIN: Duration = Duration::from_secs(3);
/// The most messages of one poll, and of those that are read ahead.
const BATCH: i32 = 1000;
/// The most bytes of one answer of one broker, unless a single batch is larger.
const FETCH_BYTES: i32 = 4 << 20;
/// Its bit among the operations that a user may do.
const READ_RIGHT: i32 = 1 << 3;

type Polled = Result<Vec<ConsumerRecord>, Failure>;

pub(super) async fn subscribe(
    cluster: &Cluster,
    topic: &str,
    group: &str,
    begin: FirstMessage<'_>,
    is_closed: watch::Receiver<bool>,
) -> Result<Box<dyn Consumer>, Failure> {
    if *is_closed.borrow() {
        return Err(closed());
    }
    let (timeout, joined) = (cluster.timeout(), Arc::new(Notify::new()));
    let deadline = Instant::now() + timeout;
    let member = before(deadline, async {
        // A broker answers in turn on each connection, so a poll would hold up publishers.
        let link = Arc::new(cluster.connect().await?);
        let topic = link.describe(topic).await?;
        check_may_read(&topic)?;
        start::commit(&link, &topic, group, begin).await?;
        let client = client(&link, group, Joined(Arc::clone(&joined))).await;
        let client = Arc::new(client.map_err(|error| failure(&error))?);
        client.subscribe([&topic.name]).await.map_err(|error| failure(&error))?;
        let positions = Positions::new(&topic.name, group);
        let (passed, looked) = (Arc::default(), Instant::now());
        Ok(Member { link, client, topic, positions, passed, timeout, looked })
    })
    .await?;
    let ((wishes, wished), client) = (mpsc::unbounded_channel(), Arc::clone(&member.client));
    let (link, passed) = (Arc::clone(&member.link), Arc::clone(&member.passed));
    let meter = GroupMeter { link, topic: member.topic.clone(), group: group.into(), passed };
    tokio::spawn(member.run(wished, is_closed));
    let (ahead, taken) = (VecDeque::new(), HashMap::new());
    let mut reader = Reader { client, wishes, wish: None, ahead, taken, meter, timeout };
    let joined = timeout_at(deadline.min(Instant::now() + JOIN_WITHIN), joined.notified());
    tokio::select! {
        _ = joined => {}
        filled = reader.fill() => filled?,
    }
    Ok(Box::new(reader))
}

async fn client(link: &Link, group: &str, joined: Joined) -> krafka::Result<Client> {
    (link.kafka.consumer(group))
        .enable_auto_commit(false)
        // For an added partition, or an offset that retention has passed. Never skip ahead.
        .auto_offset_reset(AutoOffsetReset::Earliest)
        .isolation_level(IsolationLevel::ReadCommitted)
        .session_timeout(SESSION)
        .heartbeat_interval(Duration::from_millis(500))
        .max_poll_records(BATCH)
        .max_buffered_records(BATCH)
        .fetch_max_bytes(FETCH_BYTES)
        .fetch_max_wait(Duration::from_millis(500).min(link.timeout / 2))
        .rebalance_listener(joined)
        .metrics_push(false)
        .build()
        .await
}

/// The client polls a topic that it may not read for ever, without an error.
fn check_may_read(topic: &TopicDescription) -> Result<(), Failure> {
    match topic.authorized_operations {
        Some(rights) if rights & READ_RIGHT == 0 => Err(Failure::Refused(format!(
            "Kafka's user lacks the right `Read` on the topic `{}`",
            topic.name
        ))),
        _ => Ok(()),
    }
}

/// Tells when the group has shared out its partitions.
struct Joined(Arc<Notify>);

impl ConsumerRebalanceListener for Joined {
    async fn on_partitions_assigned<'a>(&'a self, _: &'a [TopicPartition]) {
        self.0.notify_one();
    }

    async fn on_partitions_revoked<'a>(&'a self, _: &'a [TopicPartition]) {}
}

/// The task's side.
struct Member {
    link: Arc<Link>,
    client: Arc<Client>,
    /// As it was at the last look.
    topic: TopicDescription,
    positions: Positions,
    /// For the meter.
    passed: Arc<Mutex<Offsets>>,
    timeout: Duration,
    looked: Instant,
}

impl Member {
    /// Polls for each wish, and leaves the group when the reader is dropped or the adapter closed.
    async fn run(
        mut self,
        mut wishes: mpsc::UnboundedReceiver<oneshot::Sender<Polled>>,
        mut is_closed: watch::Receiver<bool>,
    ) {
        let serving = async {
            while let Some(mut wish) = wishes.recv().await {
                let polled = tokio::select! {
                    polled = self.poll() => polled,
                    () = wish.closed() => return,
                };
                // An error means that the reader is gone; the messages come again.
                let _ = wish.send(polled);
            }
        };
        let closing = async { is_closed.wait_for(|is| *is).await.is_ok() };
        tokio::select! {
            () = serving => {}
            true = closing => {}
        }
        drop(wishes);
        if let Err(error) = self.client.close_with(CloseOptions::new().timeout(SESSION)).await {
            tracing::debug!(%error, "cannot leave Kafka's group");
        }
    }

    async fn poll(&mut self) -> Polled {
        loop {
            let positions = self.client.lag().await.into_iter();
            let positions = positions.filter_map(|(at, lag)| Some((at.partition, lag.position?)));
            *self.passed.lock() = positions.collect();
            if self.looked.elapsed() >= LOOK_EVERY {
                self.look().await?;
            }
            let records = self.client.poll(LOOK_EVERY).await.map_err(|error| failure(&error))?;
            if !records.is_empty() {
                let following = self.positions.follow(&self.link, &records);
                before(Instant::now() + self.timeout, following).await?;
                return Ok(records);
            }
        }
    }

    /// A poll reports neither a broker that is down nor a topic that is gone, and never takes up
    /// added partitions. Subscribing again does. It also stays with a leader that has crashed.
    async fn look(&mut self) -> Result<(), Failure> {
        let TopicDescription { name, topic_id, partitions, .. } = &self.topic;
        let now = before(Instant::now() + self.timeout, self.link.describe(name)).await?;
        if (now.topic_id, now.partitions.len()) != (*topic_id, partitions.len()) {
            return Err(Failure::Unavailable(format!("the topic `{name}` has new partitions")));
        }
        check_may_read(&now)?;
        if let Some(offline) = now.partitions.iter().find(|one| one.leader.is_none()) {
            let why = format!("partition {} of `{name}` has no leader", offline.partition);
            return Err(Failure::Unavailable(why));
        }
        if leaders(&now) != leaders(&self.topic) {
            self.link.kafka.rebootstrap().await;
        }
        (self.topic, self.looked) = (now, Instant::now());
        Ok(())
    }
}

/// The leader of each partition, and its epoch, which also tells of one that has come and gone.
fn leaders(topic: &TopicDescription) -> HashMap<i32, (Option<i32>, Option<i32>)> {
    topic.partitions.iter().map(|one| (one.partition, (one.leader, one.leader_epoch))).collect()
}

/// The caller's side.
struct Reader {
    client: Arc<Client>,
    wishes: mpsc::UnboundedSender<oneshot::Sender<Polled>>,
    /// Kept here, so that a wait can be given up and taken up again.
    wish: Option<oneshot::Receiver<Polled>>,
    /// Polled, and not handed out yet.
    ahead: VecDeque<ConsumerRecord>,
    /// The offsets after what was handed out. The client's own positions are further on.
    taken: HashMap<(Arc<str>, i32), OffsetAndMetadata>,
    meter: GroupMeter,
    timeout: Duration,
}

impl Reader {
    async fn fill(&mut self) -> Result<(), Failure> {
        let wish = self.wish.get_or_insert_with(|| {
            let (answer, wish) = oneshot::channel();
            // If the task has ended, the wish fails.
            let _ = self.wishes.send(answer);
            wish
        });
        let polled = wish.await;
        self.wish = None;
        self.ahead = polled.map_err(|_| closed())??.into();
        Ok(())
    }
}

impl Consumer for Reader {
    fn next(&mut self, limit: usize) -> Pending<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            if self.ahead.is_empty() {
                self.fill().await?;
            }
            let records = self.ahead.drain(..limit.clamp(1, self.ahead.len()));
            let messages = records.map(|record| {
                let mut after = OffsetAndMetadata::new(record.offset + 1);
                after.leader_epoch = record.leader_epoch;
                self.taken.insert((Arc::clone(&record.topic), record.partition), after);
                incoming(record)
            });
            Ok(messages.collect())
        })
    }

    fn acknowledge(&mut self) -> Pending<'_, Result<(), Failure>> {
        Box::pin(before(Instant::now() + self.timeout, async move {
            let offsets: Vec<_> = (self.taken.iter())
                .map(|((topic, number), after)| {
                    (TopicPartition::new(&**topic, *number), after.clone())
                })
                .collect();
            self.client.commit_offsets(offsets).await.map_err(|error| failure(&error))?;
            self.taken.clear();
            Ok(())
        }))
    }

    fn meter(&self) -> Option<Box<dyn Meter>> {
        Some(Box::new(self.meter.clone()))
    }
}
