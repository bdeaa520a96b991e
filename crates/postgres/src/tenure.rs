//! One node's time as the owner, or as the holder of a share: what its partitions have in common.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use handfast_core::share::Blocks;
use handfast_log::LogError;
use handfast_storage::{Collection, LogName, Part, StoreName};
use parking_lot::{Mutex, MutexGuard};

use crate::{clock::Clock, database::Database, link::Wait, progress::Progress, trouble::Trouble};

/// A partition that has not called its log for so long has hung, and the heartbeat stops.
pub(crate) const HUNG_AFTER: Duration = Duration::from_secs(10);

/// A take-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    pub number: u32,
    /// Random. It tells this take-over from one with the same number in a copy, or after a loss.
    pub id: u64,
}

/// Which partitions a tenure has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// All: the store is not spread.
    Whole,
    /// Those of the owner of a spread store.
    Owner,
    /// Those of the share with this number.
    Share(u8),
}

/// The key of a row of `partition`. These are stored, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionId(pub i16);

impl PartitionId {
    /// Has only the heartbeat.
    pub(crate) const LEASE: Self = Self(0);

    /// Has the batches by which a share takes and gives.
    pub(crate) fn blocks_of(share: u8) -> Self {
        Self(400 + i16::from(share))
    }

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

/// The ownership of all partitions of a [`Role`] in one epoch. Once it has ended for one, it has
/// for all. Clones share it.
#[derive(Clone)]
pub(crate) struct Tenure(Arc<Shared>);

struct Shared {
    database: Database,
    epoch: Epoch,
    role: Role,
    patience: Option<Duration>,
    has_ended: AtomicBool,
    state: Mutex<State>,
    loss_check: Mutex<()>,
}

#[derive(Default)]
struct State {
    /// Why it has ended. The first reason stays.
    end: Option<Trouble>,
    /// When the last acknowledged heartbeat was sent; `None` without a heartbeat.
    beat: Option<Instant>,
    /// Why a partition waits, if one does.
    waiting: Vec<(PartitionId, Instant, String)>,
    /// Of a share, as acknowledged.
    blocks: Blocks,
    /// The last batch of definitions that a share has seen.
    definitions: i64,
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
        Self::with_role(database, epoch, patience, Role::Whole)
    }

    /// As [`Tenure::new`], also in a spread store.
    pub(crate) fn with_role(
        database: &Database,
        epoch: Epoch,
        patience: Option<Duration>,
        role: Role,
    ) -> Self {
        let (database, (has_ended, state, loss_check)) = (database.clone(), Default::default());
        Self(Arc::new(Shared { database, epoch, role, patience, has_ended, state, loss_check }))
    }

    pub(crate) fn is_spread(&self) -> bool {
        self.0.role != Role::Whole
    }

    /// The number of its share; `None` for an owner.
    pub(crate) fn share(&self) -> Option<u8> {
        if let Role::Share(number) = self.0.role { Some(number) } else { None }
    }

    /// The blocks of transactions and keys that it may write.
    pub(crate) fn blocks(&self) -> Blocks {
        if self.is_spread() { self.0.state.lock().blocks } else { Blocks::ALL }
    }

    pub(crate) fn set_blocks(&self, blocks: Blocks) {
        self.0.state.lock().blocks = blocks;
    }

    /// The partition of its heartbeat.
    pub(crate) fn lease(&self) -> PartitionId {
        self.share().map_or(PartitionId::LEASE, |share| PartitionId(100 + i16::from(share)))
    }

    /// The partition through which it writes a log.
    pub(crate) fn partition(&self, name: LogName) -> PartitionId {
        match (self.share().map(i16::from), name) {
            (Some(share), LogName::Transactions) => PartitionId(200 + share),
            (Some(share), LogName::Keys) => PartitionId(300 + share),
            _ => PartitionId::of(Part::Log(name)),
        }
    }

    /// The time of a spread cluster.
    pub(crate) fn clock(&self) -> &Clock {
        self.database().clock()
    }

    /// The number of the last batch that has changed a definition, as far as it knows.
    pub(crate) fn definitions_version(&self) -> u64 {
        let written = self.last_batch(PartitionId::of(Part::Documents(Collection::Sagas)));
        written.max(self.0.state.lock().definitions).cast_unsigned()
    }

    pub(crate) fn note_definitions(&self, batch: i64) {
        let known = &mut self.0.state.lock().definitions;
        *known = batch.max(*known);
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

    /// Ends it after the store has refused its epoch. The mark of a loss causes that refusal too,
    /// so a writer that is setting the mark goes first, and ends the tenure with the true reason.
    pub(crate) fn end_as_deposed(&self) -> LogError {
        let _loss_check = self.lock_loss_check();
        self.end(Trouble::Deposed)
    }

    /// A writer holds this lock while it asks the store about a loss, and acts on the answer.
    pub(crate) fn lock_loss_check(&self) -> MutexGuard<'_, ()> {
        self.0.loss_check.lock()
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

    /// The number of a partition's last acknowledged batch; 0 without a writer.
    pub(crate) fn last_batch(&self, partition: PartitionId) -> i64 {
        let state = self.0.state.lock();
        let found = state.progress.iter().find(|(id, _)| *id == partition);
        found.map_or(0, |(_, progress)| progress.acknowledged())
    }

    /// The last acknowledged batch of each partition but the heartbeat's.
    pub(crate) fn acknowledged(&self) -> Vec<(i16, i64)> {
        let state = self.0.state.lock();
        let others = state.progress.iter().filter(|(id, _)| *id != self.lease());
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
