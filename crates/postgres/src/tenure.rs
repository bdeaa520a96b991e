//! One node's time as the owner: what its partitions share.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use handfast_log::LogError;
use handfast_storage::{Collection, LogName, Part, StoreName};
use parking_lot::Mutex;

use crate::{database::Database, link::Wait, progress::Progress, trouble::Trouble};

/// A partition that has not called its log for so long has hung, and the heartbeat stops.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(10);

/// A take-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub number: u32,
    /// Random. It tells this take-over from one with the same number in a copy, or after a loss.
    pub id: u64,
}

/// The key of a row of `partition`. These are stored, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionId(pub i16);

impl PartitionId {
    /// Has only the heartbeat.
    pub(crate) const LEASE: Self = Self(0);

    pub(crate) fn of(part: Part) -> Self {
        Self(match part {
            Part::Log(LogName::Transactions) => 1,
            Part::Log(LogName::Locks) => 2,
            Part::Log(LogName::Keys) => 3,
            Part::Log(LogName::Groups) => 4,
            Part::Store(StoreName::Events) => 5,
            Part::Store(StoreName::Schemas) => 6,
            Part::Store(StoreName::Retention) => 7,
            Part::Store(StoreName::Subjects) => 8,
            // Both change rarely, so they share a writer.
            Part::Documents(Collection::Sagas | Collection::Flows) => 9,
            Part::Documents(Collection::Snapshots) => 10,
            Part::Documents(Collection::State) => 11,
            Part::Log(LogName::Flows) => 12,
        })
    }
}

/// The ownership of all partitions in one epoch. Once it has ended for one, it has for all. Clones
/// share it.
#[derive(Clone)]
pub(crate) struct Tenure(Arc<Shared>);

struct Shared {
    database: Database,
    epoch: Epoch,
    patience: Option<Duration>,
    has_ended: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Why it has ended. The first reason stays.
    end: Option<Trouble>,
    /// When the last acknowledged heartbeat was sent; `None` without a heartbeat.
    beat: Option<Instant>,
    /// Why a partition waits, if one does.
    waiting: Vec<(PartitionId, Instant, String)>,
    pulses: Vec<Weak<Mutex<Instant>>>,
    /// Of every writer, also of those that are closed.
    progress: Vec<(PartitionId, Arc<Progress>)>,
}

/// Shows that a partition's thread is at work, until it is dropped.
pub(crate) struct Pulse(Arc<Mutex<Instant>>);

impl Pulse {
    pub(crate) fn note(&self) {
        *self.0.lock() = Instant::now();
    }
}

impl Tenure {
    /// For an epoch whose change was acknowledged. While the store is down, its writers wait for
    /// `patience`, and then it ends; with `None` they wait until it is interrupted.
    pub(crate) fn new(database: &Database, epoch: Epoch, patience: Option<Duration>) -> Self {
        let (has_ended, state) = Default::default();
        Self(Arc::new(Shared { database: database.clone(), epoch, patience, has_ended, state }))
    }

    pub(crate) fn database(&self) -> &Database {
        &self.0.database
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.0.epoch
    }

    /// Ends every wait, and fails every later call.
    pub(crate) fn interrupt(&self) {
        self.end(Trouble::Interrupted);
    }

    /// Fails once it has ended. Does not block.
    pub(crate) fn check(&self) -> Result<(), LogError> {
        let end = self.0.state.lock().end.clone();
        end.map_or(Ok(()), |end| Err(self.database().error(end)))
    }

    /// Fails, too, while the lease may have run out or a partition has long been waiting for the
    /// store. Does not block.
    pub(crate) fn availability(&self) -> Result<(), LogError> {
        self.check()?;
        let (state, limit) = (self.0.state.lock(), self.database().settings().takeover_after);
        let is_late = state.beat.is_some_and(|sent| sent.elapsed() >= limit);
        let waiting =
            state.waiting.iter().find(|(_, since, _)| is_late || since.elapsed() >= limit);
        let cause = match waiting {
            Some((.., cause)) => cause.clone(),
            None if is_late => "it has not acknowledged this node's heartbeat in time".into(),
            None => return Ok(()),
        };
        Err(self.database().error(Trouble::Passing(cause)))
    }

    /// Ends it, and returns the error of the first reason.
    pub(crate) fn end(&self, reason: Trouble) -> LogError {
        let end = self.0.state.lock().end.get_or_insert(reason).clone();
        self.0.has_ended.store(true, Relaxed);
        self.database().error(end)
    }

    /// A wait that ends with the tenure.
    pub(crate) fn wait(&self, within: Duration) -> Wait<'_> {
        Wait { within, stop: Some(&self.0.has_ended) }
    }

    pub(crate) fn patience(&self) -> Option<Duration> {
        self.0.patience
    }

    /// Notes why a partition has been waiting `since` then, and logs each new cause once.
    pub(crate) fn note_waiting(&self, partition: PartitionId, since: Instant, cause: String) {
        let waiting = &mut self.0.state.lock().waiting;
        if waiting.iter().all(|(.., known)| *known != cause) {
            tracing::warn!(store = self.database().location(), cause, "waiting for the store");
        }
        waiting.retain(|(other, ..)| *other != partition);
        waiting.push((partition, since, cause));
    }

    pub(crate) fn note_answered(&self, partition: PartitionId) {
        let waiting = &mut self.0.state.lock().waiting;
        waiting.retain(|(other, ..)| *other != partition);
        if waiting.is_empty() {
            tracing::info!(store = self.database().location(), "the store answers again");
        }
    }

    pub(crate) fn note_beat(&self, sent: Instant) {
        self.0.state.lock().beat = Some(sent);
    }

    pub(crate) fn has_heartbeat(&self) -> bool {
        self.0.state.lock().beat.is_some()
    }

    /// From now on, the heartbeat checks that the store keeps this writer's batches.
    pub(crate) fn follow(&self, partition: PartitionId, progress: &Arc<Progress>) {
        let all = &mut self.0.state.lock().progress;
        all.retain(|(other, _)| *other != partition);
        all.push((partition, Arc::clone(progress)));
    }

    /// The number of the last acknowledged heartbeat; 0 without one.
    pub(crate) fn last_beat(&self) -> i64 {
        let state = self.0.state.lock();
        let lease = state.progress.iter().find(|(id, _)| *id == PartitionId::LEASE);
        lease.map_or(0, |(_, progress)| progress.acknowledged())
    }

    /// The last acknowledged batch of each partition but the heartbeat's.
    pub(crate) fn acknowledged(&self) -> Vec<(i16, i64)> {
        let state = self.0.state.lock();
        let others = state.progress.iter().filter(|(id, _)| *id != PartitionId::LEASE);
        others.map(|(id, progress)| (id.0, progress.acknowledged())).collect()
    }

    /// From now on, the heartbeat needs this pulse at least every [`HUNG_AFTER`].
    pub(crate) fn pulse(&self) -> Pulse {
        let pulse = Arc::new(Mutex::new(Instant::now()));
        self.0.state.lock().pulses.push(Arc::downgrade(&pulse));
        Pulse(pulse)
    }

    /// Whether a partition has shown no pulse, or has been sending one batch, for so long.
    pub(crate) fn has_hung(&self, after: Duration) -> bool {
        let state = self.0.state.lock();
        let pulses = state.pulses.iter().filter_map(Weak::upgrade).map(|last| *last.lock());
        let waits = state.waiting.iter().map(|(_, since, _)| *since);
        pulses.chain(waits).any(|since| since.elapsed() >= after)
    }
}
