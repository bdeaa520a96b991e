//! What a share knows of the locks that its transactions have at the owner, or ask for.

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
    Asker, Held, ListLocks, Refused, ReleaseLocks, TakeLocks, Took,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::LocksAtOwner;
use crate::model::{Rejected, WantedLocks};

/// Most time for a call that only makes an answer more exact.
pub(super) const BRIEFLY: Duration = Duration::from_secs(1);
/// Most tries to take the locks of one request. Each but the last has lost its owner, or has met
/// the locks of an earlier try.
const TRIES: usize = 4;

/// The locks that the transactions of a share have at the owner.
#[derive(Default)]
pub(crate) struct OwnersLocks {
    table: Mutex<Table>,
    last_try: AtomicU64,
    /// The owner's last word was that it grants locks.
    pub(super) are_granted: AtomicBool,
}

#[derive(Default)]
pub(super) struct Table {
    by_gid: HashMap<Arc<str>, Vec<Entry>>,
    /// The blocks of which it has all locks that open transactions hold.
    pub(super) known: Blocks,
    /// The transactions that were loaded with their blocks, until a sweep has found their locks.
    pub(super) unswept: HashSet<Arc<str>>,
}

/// The locks of one try.
struct Entry {
    asker: Asker,
    state: State,
    /// Whether a request of this share has asked for them, and their block has not left since.
    is_taken_here: bool,
    held: Vec<Held>,
    /// Closes when the entry is removed.
    life: watch::Sender<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// A request waits for them, or has them and is about to begin.
    Taking,
    Kept(RunId),
    Releasing,
}

/// Locks for a transaction that has not begun. Dropped, they are released, unless it has begun.
pub(crate) struct PendingLocks {
    locks: Arc<LocksAtOwner>,
    gid: Arc<str>,
    asker: Asker,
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
        let kept = table.of(gid).filter(|entry| matches!(entry.state, State::Kept(_)));
        kept.flat_map(|entry| &entry.held).map(|held| (*held.lock).into()).collect()
    }

    /// Whether a transaction with locks has run only at this share.
    pub(super) fn were_taken_here(&self, gid: &str) -> bool {
        self.lock().of(gid).any(|entry| entry.is_taken_here && entry.state != State::Taking)
    }

    /// Whether a request of this share needs the locks of a try, or a run for which `is_open`
    /// holds.
    pub(super) fn needs(&self, gid: &str, asker: Asker, is_open: impl Fn(RunId) -> bool) -> bool {
        let state = self.lock().find(gid, asker).map(|entry| entry.state);
        state.is_some_and(|state| match state {
            State::Taking => true,
            State::Kept(run) => is_open(run),
            State::Releasing => false,
        })
    }

    /// Notes locks that a run has from before it came to this share.
    pub(super) fn adopt(&self, gid: &str, run: RunId, held: Vec<Held>) {
        let (mut table, state) = (self.lock(), State::Kept(run));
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

    fn of(&self, gid: &str) -> impl Iterator<Item = &Entry> {
        self.by_gid.get(gid).into_iter().flatten()
    }

    fn find(&mut self, gid: &str, asker: Asker) -> Option<&mut Entry> {
        self.by_gid.get_mut(gid)?.iter_mut().find(|entry| entry.asker == asker)
    }

    fn add(
        &mut self,
        gid: Arc<str>,
        asker: Asker,
        state: State,
        held: Vec<Held>,
    ) -> watch::Receiver<()> {
        let (life, gone) = watch::channel(());
        let entry = Entry { asker, state, is_taken_here: state == State::Taking, held, life };
        self.by_gid.entry(gid).or_default().push(entry);
        gone
    }

    pub(super) fn remove(&mut self, gid: &str, asker: Asker) {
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
        submit().map(|()| entry.state = State::Kept(run))
    }
}

impl Drop for PendingLocks {
    fn drop(&mut self) {
        let is_this = |entry: &Entry| entry.asker == self.asker && entry.state == State::Taking;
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
        for _ in 0..TRIES {
            let (taking, mut life) = self.begin_try(gid)?;
            let (asker, wait) = (taking.asker, until.saturating_duration_since(Instant::now()));
            let take = TakeLocks { gid: gid.into(), asker, names: names.clone(), wait };
            let asked = self.members.call(To::Owner, take);
            let took = tokio::select! {
                took = self.role.ownership().unless_stopping(asked) => took,
                _ = life.changed() => None,
            };
            let refused = match took.ok_or(Rejected::Stopping)? {
                Ok(Took::All(held)) => {
                    let noted = self.table.lock().find(gid, asker).map(|it| it.held = held);
                    return noted.map(|()| taking).ok_or(Rejected::Stopping);
                }
                Ok(Took::Held(held)) => {
                    let is_own = held.holders.iter().any(|it| it.transaction && it.owner == gid);
                    // A share may have taken it for this gid, and died before the run began.
                    if is_own && self.sweep(own_block).await > 0 {
                        continue;
                    }
                    Refused::Held(held)
                }
                Ok(Took::Deadlock(cycle)) => Refused::Deadlock(cycle),
                Ok(Took::Damaged(lock)) => Refused::Damaged(lock),
                Ok(Took::Busy(lock)) => Refused::Busy(lock),
                Err(why) if why.wire().code != codes::UNKNOWN.name => {
                    // So the next request asks whether a hold is the reason.
                    self.table.are_granted.store(false, Ordering::Relaxed);
                    busy()
                }
                Ok(Took::Interrupted) | Err(_) => {
                    // The next try would wait for what this one was granted.
                    drop(taking);
                    self.sweep(own_block).await;
                    continue;
                }
            };
            return Err(refused.into());
        }
        Err(busy().into())
    }

    /// Notes a try before the owner hears of it, so that no sweep releases its locks.
    fn begin_try(
        self: &Arc<Self>,
        gid: &str,
    ) -> Result<(PendingLocks, watch::Receiver<()>), Rejected> {
        let number = self.table.last_try.fetch_add(1, Ordering::Relaxed) + 1;
        let (asker, gid) =
            (Asker { epoch: self.runs.table().epoch, number }, Arc::<str>::from(gid));
        let mut table = self.table.lock();
        if !self.role.takes_new(&gid) {
            return Err(Rejected::Stopping);
        }
        let life = table.add(Arc::clone(&gid), asker, State::Taking, Vec::new());
        Ok((PendingLocks { locks: Arc::clone(self), gid, asker }, life))
    }

    /// Releases the locks of a transaction whose end is durable.
    pub(super) fn release(self: &Arc<Self>, gid: &str) {
        self.release_where(gid, |entry| matches!(entry.state, State::Kept(_)));
    }

    fn release_where(self: &Arc<Self>, gid: &str, is_meant: impl Fn(&Entry) -> bool) {
        let mut table = self.table.lock();
        let (mut askers, mut held) = (Vec::new(), Vec::new());
        for entry in table.by_gid.get_mut(gid).into_iter().flatten().filter(|it| is_meant(it)) {
            entry.state = State::Releasing;
            askers.push(entry.asker);
            held.append(&mut entry.held);
        }
        if held.is_empty() {
            return askers.into_iter().for_each(|asker| table.remove(gid, asker));
        }
        drop(table);
        let (locks, gid) = (Arc::clone(self), Box::<str>::from(gid));
        self.role.tasks().spawn_unboxed(async move {
            let release = ReleaseLocks { held: vec![(gid.clone(), held)] };
            // If this fails, the next sweep finds them.
            let _ = timeout(BRIEFLY, locks.members.call(To::Owner, release)).await;
            let mut table = locks.table.lock();
            askers.into_iter().for_each(|asker| table.remove(&gid, asker));
        });
    }

    /// Waits a moment until the owner has released the locks of a transaction that has ended.
    pub(super) async fn until_released(&self, gid: &str) {
        let lives: Vec<_> = {
            let table = self.table.lock();
            let ended = table.of(gid).filter(|entry| entry.state != State::Taking);
            ended.map(|entry| entry.life.subscribe()).collect()
        };
        for mut life in lives {
            let _ = timeout(BRIEFLY, life.changed()).await;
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

    fn asker(epoch: u32) -> Asker {
        Asker { epoch, number: 1 }
    }

    #[test]
    fn a_request_needs_only_the_locks_of_its_own_try() {
        let locks = OwnersLocks::default();
        let life = locks.lock().add("g".into(), asker(2), State::Taking, Vec::new());
        assert!(locks.needs("g", asker(2), |_| false));
        assert!(!locks.needs("g", asker(1), |_| true), "a dead share took these");
        locks.dropped(Blocks::ALL.without(Blocks::from_iter([block("g")])));
        assert!(life.has_changed().is_ok());
        locks.dropped(Blocks::ALL);
        assert!(life.has_changed().is_err() && !locks.needs("g", asker(2), |_| true));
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
