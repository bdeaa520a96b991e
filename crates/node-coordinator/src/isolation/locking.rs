//! Takes and releases the named locks that a request asks for, so that two transactions with the
//! same lock never run at once. A transaction holds them from before its first branch until it has
//! ended everywhere; a saga may release them earlier, when only its deliveries are left.
//!
//! A lock is released only when the transaction's end is on disk, and none of its steps can still
//! run. Otherwise a crash or a slow step would let its work continue beside the next holder's. In a
//! spread cluster the locks are at the owner (leader), and the other nodes reach them through
//! [`LocksAtOwner`].

mod running_steps;
mod sweep;
mod table;

use std::{
    cell::LazyCell,
    collections::HashSet,
    sync::{Arc, atomic::Ordering},
};

use handfast_core::{
    id::RunId,
    machine::Machine as _,
    share::{Blocks, block},
    transaction::{Known, Transaction},
};
use handfast_log::LogError;
use handfast_node_base::{
    platform::{
        cluster::node_calls::{Members, To},
        partition_host::Partition,
    },
    problem::Problem,
};
use handfast_node_features::locks::{self, ListLocks, LockRequester, Locks};
use handfast_wire as wire;
use tokio::time::{sleep, timeout};

pub(crate) use self::running_steps::RunningSteps;
use self::{
    running_steps::{Origin, StepCall},
    table::{OwnersLocks, PendingLocks},
};
use super::Isolation;
use crate::{
    model::{Begin, Rejected, WantedLocks},
    role::Role,
    runs::Runs,
};

/// Where the locks are that transactions name.
pub(crate) enum NamedLocks {
    Here(Locks),
    AtOwner(Arc<LocksAtOwner>),
}

/// The locks of a transaction that has not begun. Dropped, they are released.
pub(crate) enum TakenLocks {
    Here(locks::Taken),
    AtOwner(PendingLocks),
}

impl TakenLocks {
    /// Runs `submit`, which gives the run to its machine. It then holds the locks until it has
    /// ended.
    pub(crate) fn begin(
        self,
        run: RunId,
        submit: impl FnOnce() -> Result<(), Rejected>,
    ) -> Result<(), Rejected> {
        match self {
            Self::Here(taken) => {
                // Before the machine has the input, because it may end at once.
                taken.keep();
                submit().map(|()| taken.begun())
            }
            Self::AtOwner(pending) => pending.begin(run, submit),
        }
    }
}

impl Isolation {
    /// Takes the locks of a transaction that has not begun yet. `None` if there is nothing to take:
    /// it wants none, or has begun already.
    pub(crate) async fn take_locks(&self, begin: &Begin) -> Result<Option<TakenLocks>, Rejected> {
        let Begin { gid, locks: wanted, .. } = begin;
        if wanted.names.is_empty() || self.runs.is_repeated(begin).await? {
            return Ok(None);
        }
        let taken = self.take_wanted(gid, wanted).await;
        // The same request may have come twice. Then the first one has, or had, the locks.
        if self.runs.is_repeated(begin).await? {
            return Ok(None);
        }
        self.role.unless_handing_over(taken.map(Some))
    }

    pub(super) async fn take_wanted(
        &self,
        gid: &str,
        wanted: &WantedLocks,
    ) -> Result<TakenLocks, Rejected> {
        match &self.locks {
            NamedLocks::Here(locks) => {
                let asker = LockRequester { epoch: self.runs.table().epoch, number: 0 };
                let taken = locks.take(gid, asker, &wanted.names, wanted.wait).await;
                taken.map(TakenLocks::Here).map_err(Rejected::from)
            }
            // Boxed, because every request holds this future, and few come here.
            NamedLocks::AtOwner(locks) => {
                Box::pin(locks.take(gid, wanted)).await.map(TakenLocks::AtOwner)
            }
        }
    }

    /// Releases the locks of open runs when they no longer need them.
    pub(crate) fn watch_locks(self: &Arc<Self>, partition: &mut Partition<Transaction>) {
        let isolation = Arc::clone(self);
        partition.on_change(Arc::new(move |gid, saved, _, _| {
            if saved.known.as_ref().is_some_and(goes_on_without_locks)
                && !isolation.locks.held_by(gid).is_empty()
            {
                let release = Arc::clone(&isolation).ask_to_release_locks(Arc::clone(gid));
                isolation.role.tasks().spawn(release);
            }
        }));
    }

    /// Releases the locks of a transaction that no longer needs them, as soon as none of its steps
    /// can run. A run may also be closed because it was a repeated request.
    pub(crate) fn release_locks(
        self: &Arc<Self>,
        partition: &mut Partition<Transaction>,
        gid: &str,
    ) {
        if self.locks.held_by(gid).is_empty() {
            return;
        }
        let (saved, live) = match partition.look(gid) {
            Ok(state) => state.unwrap_or_default(),
            Err(error) => return report_kept(gid, &error),
        };
        let is_open = live.voting.is_some() || Transaction::is_open(&saved);
        let does_without = |known| {
            goes_on_without_locks(known)
                && !may_have_begun(&self.runs, gid, known)
                && !self.has_locks_from_lost_time(gid, known)
        };
        let are_needed = is_open && !saved.known.as_ref().is_some_and(does_without);
        let keeps = |known: Known| self.keeps_locks(gid, &known, self.origin(gid, &known));
        if are_needed || saved.known.is_some_and(keeps) {
            return;
        }
        // The transaction's end may not be on disk yet. After a crash it would go on without its
        // locks.
        match partition.flush(self.runs.now_ms()) {
            Ok(()) => self.locks.release(gid),
            Err(error) => report_kept(gid, &error),
        }
    }

    /// After a start: releases the locks of transactions that are not open. If a transaction has no
    /// record, none of its work can have happened. But if the log has lost its end, the records may
    /// be gone, so those locks stay, unless the log has the transaction's end.
    pub(crate) fn release_ended<'a>(
        self: &Arc<Self>,
        partition: &mut Partition<Transaction>,
        open: impl Iterator<Item = &'a Arc<str>>,
    ) {
        let NamedLocks::Here(locks) = &self.locks else { return };
        // Only if a transaction has a lock: millions may be open.
        let open = LazyCell::new(|| open.map(|gid| &**gid).collect::<HashSet<&str>>());
        locks.release_unneeded(|gid, epoch| {
            if open.contains(gid) {
                return true;
            }
            let known = partition.look(gid).ok().flatten().and_then(|(saved, _)| saved.known);
            let has_ended = known.as_ref().is_some_and(|known| known.finished);
            if !has_ended && self.runs.loss().is_before(RunId { epoch, number: 0 }) {
                report_lost(gid, &locks.held_by(gid).join(", "));
                return true;
            }
            known.is_some_and(|known| self.keeps_locks(gid, &known, Origin::Elsewhere))
        });
    }

    /// Counts a call of a step as under way, unless its transaction is known to have no locks. It
    /// takes them before it begins, but a share may not know yet of those at the owner.
    pub(crate) fn begin_step_call<'a>(&'a self, gid: &'a Arc<str>) -> Option<StepCall<'a>> {
        let has_none =
            matches!(&self.locks, NamedLocks::Here(locks) if locks.held_by(gid).is_empty());
        (!has_none).then(|| self.steps.begin_call(gid))
    }

    /// Whether the locks of an ended transaction wait for its steps, or a sweep may yet find so.
    pub(crate) fn may_keep_locks(&self, gid: &str) -> bool {
        let is_unswept = match &self.locks {
            NamedLocks::Here(_) => false,
            NamedLocks::AtOwner(locks) => !locks.table.lock().known.holds(gid),
        };
        is_unswept || self.steps.are_awaited(gid)
    }

    /// Whether a transaction that has ended here has also run at another node.
    fn origin(&self, gid: &str, known: &Known) -> Origin {
        let has_begun_here = match &self.locks {
            NamedLocks::Here(_) => known.run.epoch == self.runs.table().epoch,
            NamedLocks::AtOwner(locks) => locks.table.were_taken_here(gid),
        };
        if has_begun_here { Origin::Here } else { Origin::Elsewhere }
    }

    /// Whether a step of an ended transaction may still run. If so, its locks are released later.
    fn keeps_locks(self: &Arc<Self>, gid: &str, known: &Known, origin: Origin) -> bool {
        let isolation = Arc::clone(self);
        self.steps.keep_locks(gid, (known, origin), move |gid| isolation.ask_to_release_locks(gid))
    }

    /// Runs [`Self::release_locks`] on the partition's thread.
    async fn ask_to_release_locks(self: Arc<Self>, gid: Arc<str>) {
        // A stop interrupts calls whose steps may still run, so it leaves the locks to the next
        // start.
        while !self.role.is_stopping() {
            let isolation = Arc::clone(&self);
            let gid = Arc::clone(&gid);
            let asked = self.runs.ask(move |partition| isolation.release_locks(partition, &gid));
            if asked.await.is_ok() {
                return;
            }
            sleep(table::OPTIONAL_CALL_TIMEOUT).await;
        }
    }
}

impl NamedLocks {
    /// The other nodes, if the locks are at one of them.
    pub(super) fn members(&self) -> Option<&Members> {
        match self {
            Self::Here(_) => None,
            Self::AtOwner(locks) => Some(&locks.members),
        }
    }

    /// The names of the locks that a transaction holds.
    pub(crate) fn held_by(&self, gid: &str) -> Vec<String> {
        match self {
            Self::Here(locks) => locks.held_by(gid),
            Self::AtOwner(locks) => locks.table.names(gid),
        }
    }

    /// Releases the locks of a transaction whose end is durable.
    fn release(&self, gid: &str) {
        match self {
            Self::Here(locks) => locks.ended(gid),
            Self::AtOwner(locks) => locks.release(gid),
        }
    }

    /// Whether [`NamedLocks::check_hold`] has anything to check.
    pub(crate) fn may_be_on_hold(&self) -> bool {
        match self {
            Self::Here(locks) => locks.hold().is_on(),
            Self::AtOwner(locks) => !locks.table.are_granted.load(Ordering::Relaxed),
        }
    }

    /// Refuses to take locks while they are on hold after a loss.
    pub(crate) async fn check_hold(&self) -> Result<(), Problem> {
        match self {
            Self::Here(locks) => locks.check_hold(),
            Self::AtOwner(locks) if self.may_be_on_hold() => locks.check_hold().await,
            Self::AtOwner(_) => Ok(()),
        }
    }

    /// Notes transactions that were loaded with their blocks, and may have locks.
    pub(crate) fn adopted(&self, gids: &[Arc<str>]) {
        if let Self::AtOwner(locks) = self {
            locks.table.lock().unswept.extend(gids.iter().cloned());
        }
    }

    pub(super) fn dropped(&self, blocks: Blocks) {
        if let Self::AtOwner(locks) = self {
            locks.table.dropped(blocks);
        }
    }

    /// To be called before a view says that a transaction has ended: the caller may want its locks
    /// next.
    pub(crate) async fn wait_for_release(&self, view: &mut wire::Transaction) {
        let Self::AtOwner(locks) = self else { return };
        if !has_ended(view) {
            return;
        }
        if locks.table.lock().unswept.contains(&*view.gid) {
            // The transaction has ended before this share heard of its locks, so nothing has
            // released them.
            let sweep = locks.sweep([block(&view.gid)].into_iter().collect());
            let _ = Box::pin(timeout(table::OPTIONAL_CALL_TIMEOUT, sweep)).await;
        }
        if !locks.steps.are_awaited(&view.gid) {
            Box::pin(locks.until_released(&view.gid)).await;
        }
        let is_kept = locks.steps.are_awaited(&view.gid);
        view.locks = if is_kept { locks.table.names(&view.gid) } else { Vec::new() };
    }

    /// Asks the owner for the locks of an open transaction that has some, or has just moved here.
    /// An operator may have taken one away.
    pub(crate) async fn refresh(&self, view: &mut wire::Transaction) {
        let Self::AtOwner(locks) = self else { return };
        if has_ended(view) || view.locks.is_empty() && locks.table.lock().known.holds(&view.gid) {
            return;
        }
        let asked = locks.members.call(To::Owner, ListLocks::Of(view.gid.as_str().into()));
        if let Ok(Ok(listed)) = timeout(table::OPTIONAL_CALL_TIMEOUT, asked).await {
            let held = listed.held.iter().flat_map(|(_, held)| held);
            view.locks = held.map(|held| (*held.lock).into()).collect();
        }
    }
}

/// The client by which a share (one node's partition of the transactions) uses the locks at the
/// cluster's owner.
pub(crate) struct LocksAtOwner {
    role: Arc<Role>,
    runs: Arc<Runs>,
    steps: Arc<RunningSteps>,
    members: Members,
    table: OwnersLocks,
}

impl LocksAtOwner {
    /// Also starts the sweeps.
    pub(crate) fn start(
        runs: &Arc<Runs>,
        steps: &Arc<RunningSteps>,
        members: Members,
    ) -> Arc<Self> {
        let role = Arc::clone(runs.role());
        let runs = Arc::clone(runs);
        let steps = Arc::clone(steps);
        let locks = Arc::new(Self { role, runs, steps, members, table: OwnersLocks::default() });
        locks.role.tasks().spawn(sweep::keep_sweeping(Arc::clone(&locks)));
        locks
    }
}

fn goes_on_without_locks(known: &Known) -> bool {
    !known.finished && !known.needs_locks()
}

/// Whether a queued run may have begun in a lost part of the log. It keeps any locks that it has.
fn may_have_begun(runs: &Runs, gid: &str, known: &Known) -> bool {
    known.is_queued() && runs.loss().holds(gid, known.run)
}

fn has_ended(view: &wire::Transaction) -> bool {
    matches!(view.state, wire::State::Committed | wire::State::Aborted)
}

fn report_kept(gid: &str, error: &LogError) {
    tracing::error!(%error, gid, "its locks are kept until the next start");
}

fn report_lost(gid: &str, locks: &str) {
    tracing::error!(
        gid,
        locks,
        "the log has lost the outcome of a transaction with locks: check its participants, then \
         use `handfast lock release`"
    );
}
