//! Takes and releases named locks at the owner (leader) of a spread cluster, for the transactions
//! of one node's *share*, and remembers them. `locking.rs` uses it when the locks are not on this
//! node.
//!
//! A response can be lost, and a transaction's block (hash slot) can move to another node during a
//! request. So each attempt to take locks has its own id, and is noted before the owner hears of
//! it. The sweep can then tell the locks that are in use from those that were left behind.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use handfast_core::{
    id::RunId,
    share::{Blocks, block},
};
use handfast_node_base::{
    platform::cluster::node_calls::To,
    problem::{Problem, codes},
};
use handfast_node_features::locks::{
    Held, ListLocks, LockRequester, Refused, ReleaseLocks, TakeLocks, TakeLocksResponse,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::LocksAtOwner;
use crate::model::{Rejected, WantedLocks};

/// The time limit of a call that only makes an answer more exact.
pub(super) const OPTIONAL_CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The most attempts to take the locks of one request. Each but the last has lost the cluster's
/// owner, or has met the locks of an earlier attempt.
const ATTEMPTS_MAX: usize = 4;

/// The locks that the transactions of a share have at the owner.
#[derive(Default)]
pub(crate) struct OwnersLocks {
    table: Mutex<Table>,
    last_attempt: AtomicU64,
    /// Whether the owner's last response said that it grants locks, and is not on hold.
    pub(super) are_granted: AtomicBool,
}

#[derive(Default)]
pub(super) struct Table {
    by_gid: HashMap<Arc<str>, Vec<LockAttempt>>,
    /// The blocks for which this table has all locks that open transactions hold.
    pub(super) known: Blocks,
    /// The transactions that were loaded with their blocks, until a sweep has found their locks.
    pub(super) unswept: HashSet<Arc<str>>,
}

/// One attempt to take a transaction's locks, and the locks that it got.
struct LockAttempt {
    asker: LockRequester,
    state: AttemptState,
    /// Whether a request of this share has asked for them, and their block has not left since.
    is_taken_here: bool,
    held: Vec<Held>,
    /// Closes when the entry is removed.
    removal: watch::Sender<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AttemptState {
    /// A request waits for them, or has them and is about to begin.
    Taking,
    /// This run has begun with the locks.
    HeldByRun(RunId),
    Releasing,
}

/// Locks for a transaction that has not begun. Dropped, they are released, unless it has begun.
pub(crate) struct PendingLocks {
    locks: Arc<LocksAtOwner>,
    gid: Arc<str>,
    asker: LockRequester,
}

impl OwnersLocks {
    /// Forgets blocks that this share gives away. Their next holder keeps or releases the locks, so
    /// no request may begin with them here, even if the blocks come back.
    pub(crate) fn dropped(&self, blocks: Blocks) {
        let mut table = self.lock();
        table.by_gid.retain(|gid, _| !blocks.holds(gid));
        table.known = table.known.without(blocks);
        table.swept(blocks);
    }

    /// The names of the locks that a transaction holds.
    pub(super) fn names(&self, gid: &str) -> Vec<String> {
        let table = self.lock();
        let kept = table.of(gid).filter(|entry| matches!(entry.state, AttemptState::HeldByRun(_)));
        kept.flat_map(|entry| &entry.held).map(|held| (*held.lock).into()).collect()
    }

    /// Whether a transaction with locks has run only at this share.
    pub(super) fn were_taken_here(&self, gid: &str) -> bool {
        self.lock().of(gid).any(|entry| entry.is_taken_here && entry.state != AttemptState::Taking)
    }

    /// Whether the locks of an attempt are needed: by a request of this share, or by a run for
    /// which `is_open` returns true.
    pub(super) fn needs(
        &self,
        gid: &str,
        asker: LockRequester,
        is_open: impl Fn(RunId) -> bool,
    ) -> bool {
        let state = self.lock().find(gid, asker).map(|entry| entry.state);
        state.is_some_and(|state| match state {
            AttemptState::Taking => true,
            AttemptState::HeldByRun(run) => is_open(run),
            AttemptState::Releasing => false,
        })
    }

    /// Notes locks that a run has from before it came to this share.
    pub(super) fn adopt(&self, gid: &str, run: RunId, held: Vec<Held>) {
        let mut table = self.lock();
        let state = AttemptState::HeldByRun(run);
        for held in held {
            match table.find(gid, held.asker) {
                Some(entry) => {
                    entry.state = state;
                    entry.held.retain(|other| *other != held);
                    entry.held.push(held);
                }
                None => drop(table.add(gid.into(), held.asker, state, vec![held])),
            }
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

impl Table {
    /// Notes that the locks in these blocks are known.
    pub(super) fn swept(&mut self, blocks: Blocks) {
        self.unswept.retain(|gid| !blocks.holds(gid));
        self.unswept.shrink_to_fit();
    }

    fn of(&self, gid: &str) -> impl Iterator<Item = &LockAttempt> {
        self.by_gid.get(gid).into_iter().flatten()
    }

    fn find(&mut self, gid: &str, asker: LockRequester) -> Option<&mut LockAttempt> {
        self.by_gid.get_mut(gid)?.iter_mut().find(|entry| entry.asker == asker)
    }

    fn add(
        &mut self,
        gid: Arc<str>,
        asker: LockRequester,
        state: AttemptState,
        held: Vec<Held>,
    ) -> watch::Receiver<()> {
        let (removal, gone) = watch::channel(());
        let entry = LockAttempt {
            asker,
            state,
            is_taken_here: state == AttemptState::Taking,
            held,
            removal,
        };
        self.by_gid.entry(gid).or_default().push(entry);
        gone
    }

    pub(super) fn remove(&mut self, gid: &str, asker: LockRequester) {
        let Some(entries) = self.by_gid.get_mut(gid) else { return };
        entries.retain(|entry| entry.asker != asker);
        if entries.is_empty() {
            self.by_gid.remove(gid);
        }
    }
}

impl PendingLocks {
    /// Runs `submit`, which gives the run to its machine, unless the block has left meanwhile.
    pub(super) fn begin(
        self,
        run: RunId,
        submit: impl FnOnce() -> Result<(), Rejected>,
    ) -> Result<(), Rejected> {
        // Locked throughout: the block must not leave, nor the run end, before this is noted.
        let mut table = self.locks.table.lock();
        let entry = table.find(&self.gid, self.asker).ok_or(Rejected::Stopping)?;
        submit().map(|()| entry.state = AttemptState::HeldByRun(run))
    }
}

impl Drop for PendingLocks {
    fn drop(&mut self) {
        let is_this =
            |entry: &LockAttempt| entry.asker == self.asker && entry.state == AttemptState::Taking;
        self.locks.release_where(&self.gid, is_this);
    }
}

impl LocksAtOwner {
    /// Takes the locks of a transaction at the owner.
    pub(super) async fn take(
        self: &Arc<Self>,
        gid: &str,
        WantedLocks { names, wait }: &WantedLocks,
    ) -> Result<PendingLocks, Rejected> {
        let until = Instant::now() + *wait;
        let busy = || Refused::Busy(names.iter().min().cloned().unwrap_or_default());
        let own_block = Blocks::from_iter([block(gid)]);
        for _ in 0..ATTEMPTS_MAX {
            let (taking, mut removal) = self.begin_attempt(gid)?;
            let asker = taking.asker;
            let wait = until.saturating_duration_since(Instant::now());
            let take = TakeLocks { gid: gid.into(), asker, names: names.clone(), wait };
            let asked = self.members.call(To::Owner, take);
            let took = tokio::select! {
                took = self.role.ownership().unless_stopping(asked) => took,
                _ = removal.changed() => None,
            };
            let refused = match took.ok_or(Rejected::Stopping)? {
                Ok(TakeLocksResponse::All(held)) => {
                    let noted = self.table.lock().find(gid, asker).map(|it| it.held = held);
                    return noted.map(|()| taking).ok_or(Rejected::Stopping);
                }
                Ok(TakeLocksResponse::Held(held)) => {
                    let is_own = held.holders.iter().any(|it| it.transaction && it.owner == gid);
                    // A share may have taken it for this gid, and died before the run began.
                    if is_own && self.sweep(own_block).await > 0 {
                        continue;
                    }
                    Refused::Held(held)
                }
                Ok(TakeLocksResponse::Deadlock(cycle)) => Refused::Deadlock(cycle),
                Ok(TakeLocksResponse::Damaged(lock)) => Refused::Damaged(lock),
                Ok(TakeLocksResponse::Busy(lock)) => Refused::Busy(lock),
                Err(why) if why.wire().code != codes::UNKNOWN.name => {
                    // So the next request asks whether a hold is the reason.
                    self.table.are_granted.store(false, Ordering::Relaxed);
                    busy()
                }
                Ok(TakeLocksResponse::Interrupted) | Err(_) => {
                    // The next attempt would wait for the locks that this one was granted.
                    drop(taking);
                    self.sweep(own_block).await;
                    continue;
                }
            };
            return Err(refused.into());
        }
        Err(busy().into())
    }

    /// Notes an attempt before the owner hears of it, so that no sweep releases its locks.
    fn begin_attempt(
        self: &Arc<Self>,
        gid: &str,
    ) -> Result<(PendingLocks, watch::Receiver<()>), Rejected> {
        let number = self.table.last_attempt.fetch_add(1, Ordering::Relaxed) + 1;
        let asker = LockRequester { epoch: self.runs.table().epoch, number };
        let gid = Arc::<str>::from(gid);
        let mut table = self.table.lock();
        if !self.role.takes_new(&gid) {
            return Err(Rejected::Stopping);
        }
        let removal = table.add(Arc::clone(&gid), asker, AttemptState::Taking, Vec::new());
        Ok((PendingLocks { locks: Arc::clone(self), gid, asker }, removal))
    }

    /// Releases the locks of a transaction whose end is durable.
    pub(super) fn release(self: &Arc<Self>, gid: &str) {
        self.release_where(gid, |entry| matches!(entry.state, AttemptState::HeldByRun(_)));
    }

    fn release_where(self: &Arc<Self>, gid: &str, is_meant: impl Fn(&LockAttempt) -> bool) {
        let mut table = self.table.lock();
        let mut askers = Vec::new();
        let mut held = Vec::new();
        for entry in table.by_gid.get_mut(gid).into_iter().flatten().filter(|it| is_meant(it)) {
            entry.state = AttemptState::Releasing;
            askers.push(entry.asker);
            held.append(&mut entry.held);
        }
        if held.is_empty() {
            return askers.into_iter().for_each(|asker| table.remove(gid, asker));
        }
        drop(table);
        let locks = Arc::clone(self);
        let gid = Box::<str>::from(gid);
        self.role.tasks().spawn_unboxed(async move {
            let release = ReleaseLocks { held: vec![(gid.clone(), held)] };
            // If this fails, the next sweep finds them.
            let _ = timeout(OPTIONAL_CALL_TIMEOUT, locks.members.call(To::Owner, release)).await;
            let mut table = locks.table.lock();
            askers.into_iter().for_each(|asker| table.remove(&gid, asker));
        });
    }

    /// Waits a moment until the owner has released the locks of a transaction that has ended.
    pub(super) async fn until_released(&self, gid: &str) {
        let removals: Vec<_> = {
            let table = self.table.lock();
            let ended = table.of(gid).filter(|entry| entry.state != AttemptState::Taking);
            ended.map(|entry| entry.removal.subscribe()).collect()
        };
        for mut removal in removals {
            let _ = timeout(OPTIONAL_CALL_TIMEOUT, removal.changed()).await;
        }
    }

    /// Refuses to take locks while the owner is on hold after a loss.
    pub(crate) async fn check_hold(&self) -> Result<(), Problem> {
        let is_on_hold = self.members.call(To::Owner, ListLocks::In(Blocks::NONE)).await;
        let is_on_hold = is_on_hold.map_err(|_| Rejected::Busy)?.is_on_hold;
        self.table.are_granted.store(!is_on_hold, Ordering::Relaxed);
        if is_on_hold { Err(handfast_node_features::locks::on_hold()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUN: RunId = RunId { epoch: 1, number: 36 };

    fn asker(epoch: u32) -> LockRequester {
        LockRequester { epoch, number: 1 }
    }

    #[test]
    fn a_request_needs_only_the_locks_of_its_own_try() {
        let locks = OwnersLocks::default();
        let removal = locks.lock().add("g".into(), asker(2), AttemptState::Taking, Vec::new());
        assert!(locks.needs("g", asker(2), |_| false));
        assert!(!locks.needs("g", asker(1), |_| true), "a dead share took these");
        locks.dropped(Blocks::ALL.without(Blocks::from_iter([block("g")])));
        assert!(removal.has_changed().is_ok());
        locks.dropped(Blocks::ALL);
        assert!(removal.has_changed().is_err() && !locks.needs("g", asker(2), |_| true));
    }

    #[test]
    fn adopted_locks_are_needed_while_their_run_is_open() {
        let locks = OwnersLocks::default();
        let held = |lock: &str| Held { lock: lock.into(), token: 7, asker: asker(1) };
        locks.adopt("g", RUN, vec![held("a"), held("b")]);
        locks.adopt("g", RUN, vec![held("a"), held("b")]);
        assert_eq!(locks.names("g"), ["a", "b"]);
        assert!(locks.needs("g", asker(1), |run| run == RUN));
        assert!(!locks.needs("g", asker(1), |_| false));
    }
}
