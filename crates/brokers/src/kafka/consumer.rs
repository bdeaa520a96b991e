//! A member of a consumer group.
//!
//! A task polls, and only while messages are wanted. Partitions move only during a poll, so a
//! rebalance waits until the batch in hand is acknowledged. The group's client only holds the
//! partitions, and commits; [`Fetchers`] read them.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use krafka::{
    CloseOptions, ConsumerRecord,
    admin::TopicDescription,
    consumer::{
        AutoOffsetReset, Consumer as Client, ConsumerRebalanceListener, OffsetAndMetadata,
        TopicPartition,
    },
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::{Instant, timeout, timeout_at},
};

use super::{
    before, closed,
    fetchers::{Fetched, Fetchers},
    link::{Cluster, Link, Offsets, failure},
    message::incoming,
    meter::GroupMeter,
    removed, start,
};
use crate::{Consumer, Failure, FirstMessage, Incoming, Meter, Pending};

/// Kafka gives away the partitions of a member that is silent for so long. By default it takes
/// no shorter time.
const SESSION: Duration = Duration::from_secs(6);
/// How often a member looks whether its topic is still the same.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// How long subscribing waits for its partitions. Other members may take much longer.
const JOIN_WITHIN: Duration = Duration::from_secs(3);
/// How often a waiting member lets its client take part in a rebalance. That sends no request
/// unless a heartbeat has told of one.
const REBALANCE_EVERY: Duration = Duration::from_millis(50);
/// Its bit among the operations that a user may do.
const READ_RIGHT: i32 = 1 << 3;

type Polled = Result<Fetched, Failure>;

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
    let (timeout, joined) = (cluster.timeout(), Arc::new(Rebalances::default()));
    let deadline = Instant::now() + timeout;
    let member = before(deadline, async {
        // A broker answers in turn on each connection, so a fetch would hold up other requests.
        let (link, fetch_link) = tokio::try_join!(cluster.connect(), cluster.connect())?;
        let (link, fetch_link) = (Arc::new(link), Arc::new(fetch_link));
        let topic = link.describe(topic).await?;
        check_may_read(&topic)?;
        start::commit(&link, &topic, group, begin).await?;
        let client = client(&link, group, RebalanceListener { seen: Arc::clone(&joined) }).await;
        let client = Arc::new(client.map_err(|error| failure(&error))?);
        client.subscribe([&topic.name]).await.map_err(|error| failure(&error))?;
        let (passed, looked) = (Arc::default(), Instant::now());
        let share = OwnPartitions {
            fetchers: Fetchers::start(&fetch_link, &topic, &[], &Offsets::new()),
            link: fetch_link,
            partitions: Vec::new(),
            next: Offsets::new(),
        };
        let (group, rebalances) = (group.into(), Arc::clone(&joined));
        Ok(Member { link, client, group, rebalances, topic, share, passed, looked })
    })
    .await?;
    let ((wishes, wished), client) = (mpsc::unbounded_channel(), Arc::clone(&member.client));
    let (link, passed) = (Arc::clone(&member.link), Arc::clone(&member.passed));
    let meter = GroupMeter { link, topic: member.topic.clone(), group: group.into(), passed };
    tokio::spawn(member.run(wished, is_closed));
    let (ahead, after_ahead, taken) = Default::default();
    let mut reader =
        Reader { client, wishes, wish: None, ahead, after_ahead, taken, meter, timeout };
    let joined = timeout_at(deadline.min(Instant::now() + JOIN_WITHIN), joined.assigned.notified());
    tokio::select! {
        _ = joined => {}
        filled = reader.fill() => filled?,
    }
    Ok(Box::new(reader))
}

async fn client(link: &Link, group: &str, joined: RebalanceListener) -> krafka::Result<Client> {
    (link.kafka.consumer(group))
        .enable_auto_commit(false)
        .auto_offset_reset(AutoOffsetReset::Earliest)
        .session_timeout(SESSION)
        .heartbeat_interval(Duration::from_millis(500))
        // It fetches once before its new partitions can be paused, and that is thrown away.
        .max_poll_records(1)
        .max_partition_fetch_bytes(1)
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

/// What the group has done to a member's partitions.
#[derive(Default)]
struct Rebalances {
    /// Tells when the group has shared out its partitions.
    assigned: Notify,
    has_changed: AtomicBool,
}

struct RebalanceListener {
    seen: Arc<Rebalances>,
}

impl ConsumerRebalanceListener for RebalanceListener {
    async fn on_partitions_assigned<'a>(&'a self, _: &'a [TopicPartition]) {
        self.seen.has_changed.store(true, Ordering::SeqCst);
        self.seen.assigned.notify_one();
    }

    async fn on_partitions_revoked<'a>(&'a self, _: &'a [TopicPartition]) {
        self.seen.has_changed.store(true, Ordering::SeqCst);
    }

    async fn on_partitions_lost<'a>(&'a self, _: &'a [TopicPartition]) {
        self.seen.has_changed.store(true, Ordering::SeqCst);
    }
}

/// The partitions that the group has given to a member.
struct OwnPartitions {
    /// Only for fetches.
    link: Arc<Link>,
    partitions: Vec<i32>,
    /// The offsets after what was polled.
    next: Offsets,
    fetchers: Fetchers,
}

impl OwnPartitions {
    fn fetch_anew(&mut self, topic: &TopicDescription) {
        self.fetchers = Fetchers::start(&self.link, topic, &self.partitions, &self.next);
    }
}

/// The task's side.
struct Member {
    link: Arc<Link>,
    client: Arc<Client>,
    group: String,
    rebalances: Arc<Rebalances>,
    /// As it was at the last look.
    topic: TopicDescription,
    share: OwnPartitions,
    /// For the meter.
    passed: Arc<Mutex<Offsets>>,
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
        drop((wishes, self.share));
        if let Err(error) = self.client.close_with(CloseOptions::new().timeout(SESSION)).await {
            tracing::debug!(%error, "cannot leave Kafka's group");
        }
    }

    async fn poll(&mut self) -> Polled {
        loop {
            self.passed.lock().clone_from(&self.share.next);
            if self.looked.elapsed() >= LOOK_EVERY {
                self.look().await?;
            }
            self.follow_group().await?;
            let Ok(fetched) = timeout(REBALANCE_EVERY, self.share.fetchers.next()).await else {
                continue;
            };
            let (fetched, topic) = (fetched?, &self.topic.name);
            let checked = removed::check_none_passed(&self.link, topic, &self.share.next, &fetched);
            before(self.deadline(), checked).await?;
            self.share.next.extend(&fetched.positions);
            if !fetched.records.is_empty() {
                return Ok(fetched);
            }
        }
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.link.timeout
    }

    /// Takes part in a rebalance, and then goes on from the group's offsets.
    async fn follow_group(&mut self) -> Result<(), Failure> {
        self.client.poll(Duration::ZERO).await.map_err(|error| failure(&error))?;
        if !self.rebalances.has_changed.swap(false, Ordering::SeqCst) {
            return Ok(());
        }
        let name = &self.topic.name;
        let assigned = self.client.assignment().await.remove(name).unwrap_or_default();
        self.client.pause(name, &assigned).await;
        let places: Vec<_> = assigned.iter().map(|at| TopicPartition::new(name, *at)).collect();
        self.share.next = match places.is_empty() {
            true => Offsets::new(),
            false => before(self.deadline(), self.link.committed(&places, &self.group)).await?,
        };
        self.share.partitions = assigned;
        self.share.fetch_anew(&self.topic);
        Ok(())
    }

    /// A poll reports neither a broker that is down nor a topic that is gone, and never takes up
    /// added partitions. Subscribing again does. It also stays with a leader that has crashed.
    async fn look(&mut self) -> Result<(), Failure> {
        let TopicDescription { name, topic_id, partitions, .. } = &self.topic;
        let now = before(self.deadline(), self.link.describe(name)).await?;
        if (now.topic_id, now.partitions.len()) != (*topic_id, partitions.len()) {
            return Err(Failure::Unavailable(format!("the topic `{name}` has new partitions")));
        }
        check_may_read(&now)?;
        if leaders(&now) != leaders(&self.topic) {
            tokio::join!(self.link.kafka.rebootstrap(), self.share.link.kafka.rebootstrap());
            self.share.fetch_anew(&now);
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
    /// Where the partitions go on after that. A group that stood before the mark which ends a
    /// transaction would seem to have lost a message when that mark expires.
    after_ahead: Offsets,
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
        let Fetched { records, positions } = polled.map_err(|_| closed())??;
        (self.ahead, self.after_ahead) = (records.into(), positions);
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
            let messages = messages.collect();
            if self.ahead.is_empty() {
                for ((_, partition), after) in &mut self.taken {
                    let passed = self.after_ahead.get(partition).copied();
                    after.offset = after.offset.max(passed.unwrap_or(0));
                }
            }
            Ok(messages)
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
