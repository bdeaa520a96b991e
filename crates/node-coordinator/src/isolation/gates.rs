//! Orders commits and consistent snapshots (*cuts*) at each database, so that no snapshot shows
//! half of a transaction. Each database has a *gate*: a cut closes it, waits for the commits that
//! entered earlier, and delays later commits until its snapshot is open. [`handfast_core::gate`]
//! has the rule; this file adds the waiting, and tracks each commit until it is applied.
//!
//! Commits enter on the partition's thread, before any effect of their turn is released. A commit
//! that succeeds leaves the gate in its own task. All others are *watched*: after each turn, the
//! state of their machine says whether they stay, which covers every way in which they can end.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use handfast_core::{
    gate::{self, Key, Ticket, Turn},
    id::BranchId,
    plan::Kind,
    transaction::{Activity, Decision, Effect, Fate, Index, Known, Live, Saved, Transaction},
    vote::Ack,
};
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::Effects;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Duration, Instant},
};

use super::Isolation;
use crate::resources::{Resource, ResourceTable};

/// The longest time for which a cut delays writers.
pub(super) const HOLD_MAX: Duration = Duration::from_secs(1);

/// A gate, and the tasks that wait at it. Resources that are one database share it.
#[derive(Default)]
pub(crate) struct Gate {
    state: Mutex<gate::Gate>,
    /// Wakes writers.
    opened: Notify,
    /// Wakes the cuts that wait for commits. They are counted in `listeners`, so that a commit need
    /// not notify when no cut waits.
    changed: Notify,
    listeners: AtomicUsize,
}

/// A write that must wait for cuts.
pub(crate) struct WriteWaitingForCut(Arc<Gate>, Ticket);

/// A cut at one gate. The gate opens when this is dropped.
pub(crate) struct CutAtResource {
    gate: Arc<Gate>,
    cut: Ticket,
    pub(crate) until: Instant,
}

struct ListenerGuard<'a>(&'a AtomicUsize);

impl Drop for ListenerGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Gate {
    fn enter(self: &Arc<Self>, key: Key, gid: &Arc<str>) -> Option<WriteWaitingForCut> {
        let mut state = self.state.lock();
        let ticket = state.enter(key, gid);
        (!state.may_pass(ticket)).then(|| WriteWaitingForCut(Arc::clone(self), ticket))
    }

    /// The wait of a step or a delivery while the gate is closed. Its write may follow from a
    /// commit that is not in the cut, and so must not be in the snapshot either.
    pub(crate) fn holds_calls(self: &Arc<Self>) -> Option<WriteWaitingForCut> {
        let state = self.state.lock();
        (!state.may_pass(state.now())).then(|| WriteWaitingForCut(Arc::clone(self), state.now()))
    }

    /// Closes the gate for a cut. This must run on the partition's thread, for all gates of the cut
    /// in one job.
    pub(crate) fn close(self: &Arc<Self>) -> CutAtResource {
        let cut = self.state.lock().close();
        CutAtResource { gate: Arc::clone(self), cut, until: Instant::now() + HOLD_MAX }
    }

    /// The gid of a commit that keeps cuts out.
    pub(crate) fn in_doubt(&self) -> Option<Arc<str>> {
        self.state.lock().in_doubt().cloned()
    }

    /// The gid of the oldest commit that is not applied here yet.
    pub(crate) fn oldest(&self) -> Option<Arc<str>> {
        self.state.lock().oldest().map(|(_, gid)| Arc::clone(gid))
    }

    /// Waits until no commit is in doubt.
    pub(super) async fn after_doubts(&self) {
        self.until(|state| state.in_doubt().is_none().then_some(())).await;
    }

    async fn until<T>(&self, found: impl Fn(&gate::Gate) -> Option<T>) -> T {
        self.listeners.fetch_add(1, Ordering::SeqCst);
        let _listening = ListenerGuard(&self.listeners);
        loop {
            let changed = self.changed.notified();
            if let Some(found) = found(&self.state.lock()) {
                return found;
            }
            changed.await;
        }
    }

    fn leave(&self, key: Key) {
        self.change(|state| state.leave(key));
    }

    fn change<T>(&self, change: impl FnOnce(&mut gate::Gate) -> T) {
        change(&mut self.state.lock());
        if self.listeners.load(Ordering::SeqCst) > 0 {
            self.changed.notify_waiters();
        }
    }
}

impl WriteWaitingForCut {
    /// Runs `write` when the cuts before it have ended here.
    pub(crate) async fn then<T>(self, write: impl Future<Output = T>) -> T {
        let Self(gate, ticket) = self;
        loop {
            let opened = gate.opened.notified();
            if gate.state.lock().may_pass(ticket) {
                break;
            }
            opened.await;
        }
        write.await
    }
}

impl CutAtResource {
    /// Waits for the earlier commits. Returns whether the snapshot may open.
    pub(crate) async fn is_clear(&self) -> bool {
        let known = |state: &gate::Gate| Some(state.turn(self.cut)).filter(|it| *it != Turn::Wait);
        self.gate.until(known).await == Turn::Clear
    }
}

impl Drop for CutAtResource {
    fn drop(&mut self) {
        self.gate.change(|state| {
            if Instant::now() >= self.until {
                state.doubt_before(self.cut);
            }
            state.open(self.cut);
        });
        self.gate.opened.notify_waiters();
    }
}

/// The watched commits, which do not leave their gates by themselves, by their gids. Bounded by the
/// number of open transactions.
#[derive(Default)]
pub(crate) struct UnappliedCommits {
    /// Spares each turn the lock while the table is empty.
    has_entries: AtomicBool,
    table: Mutex<HashMap<Arc<str>, Vec<GateEntry>>>,
    /// By resource: the committed branches that the database lists as prepared again, and whose
    /// second commit has failed.
    brought_back: Mutex<BTreeMap<String, BTreeSet<BranchId>>>,
}

type GateEntry = (Key, Arc<Resource>);

impl UnappliedCommits {
    fn add(&self, gid: &Arc<str>, key: Key, resource: &Arc<Resource>) {
        let mut table = self.table.lock();
        let entered = table.entry(Arc::clone(gid)).or_default();
        if entered.iter().all(|(other, _)| *other != key) {
            entered.push((key, Arc::clone(resource)));
        }
        self.has_entries.store(true, Ordering::Release);
    }

    /// Takes out the commits of a transaction that have ended.
    fn take(&self, gid: &str, has_ended: impl Fn(Key) -> bool) -> Vec<GateEntry> {
        let mut table = self.table.lock();
        let Some(entered) = table.get_mut(gid) else { return Vec::new() };
        let ended = entered.extract_if(.., |(key, _)| has_ended(*key)).collect();
        if entered.is_empty() {
            table.remove(gid);
            self.has_entries.store(!table.is_empty(), Ordering::Release);
        }
        ended
    }
}

/// Gives new resources their gates. Those that are one database get the same: a snapshot of one
/// shows the other's work.
pub(super) fn add(gates: &mut BTreeMap<String, Arc<Gate>>, all: &ResourceTable) {
    for resource in all.values() {
        let database = resource.participant.database();
        let is_same =
            |name: &str| database.is_some() && all[name].participant.database() == database;
        let same = gates.iter().find(|(name, _)| is_same(name)).map(|(_, gate)| Arc::clone(gate));
        gates.entry(resource.name.clone()).or_insert_with(|| same.unwrap_or_default());
    }
}

/// Follows the machines of a partition, from its first turn on.
pub(crate) fn watch(isolation: &Arc<Isolation>, partition: &mut Partition<Transaction>) {
    let isolation = Arc::clone(isolation);
    partition.on_change(Arc::new(move |gid, saved, live, _| isolation.follow(gid, saved, live)));
}

impl Isolation {
    /// Registers the commits of a turn. Returns those that must wait.
    ///
    /// Shards that decide among themselves may commit as soon as all have prepared. So all branches
    /// of such a run enter with its first prepare, and it is their prepares that wait.
    pub(crate) fn enter_gates(
        &self,
        partition: &Partition<Transaction>,
        effects: &Effects<Transaction>,
    ) -> BTreeMap<Key, WriteWaitingForCut> {
        let mut held = BTreeMap::new();
        let mut enter = |gid: &Arc<str>, key: Key, resource: &str| {
            let resource = self.resources.get(resource)?;
            if let Some(waits) = self.gate(resource).enter(key, gid) {
                held.insert(key, waits);
            }
            Some(resource)
        };
        for (gid, effect) in effects {
            match effect {
                Effect::Commit { run, branch, resource, .. } => {
                    enter(gid, (*run, *branch), resource);
                }
                Effect::Prepare { run, protocol: Some(_), .. } => {
                    let voting = partition.machine(gid).and_then(|(_, live)| live.voting.as_ref());
                    let Some(voting) = voting.filter(|voting| voting.run == *run) else { continue };
                    for (at, voter) in (0..).zip(&voting.branches) {
                        if let Some(resource) = enter(gid, (*run, at), &voter.resource) {
                            self.unapplied.add(gid, (*run, at), resource);
                        }
                    }
                }
                _ => {}
            }
        }
        held
    }

    /// Notes the answer to a commit, before its machine gets it.
    pub(crate) fn commit_answered(&self, gid: &Arc<str>, key: Key, resource: &str, ack: &Ack) {
        let Some(resource) = self.resources.get(resource) else { return };
        if matches!(ack, Ack::Finished) {
            return self.gate(resource).leave(key);
        }
        self.gate(resource).change(|state| state.doubt(key));
        self.unapplied.add(gid, key, resource);
    }

    /// Commits a branch again that its database lists as prepared after its commit. Cuts and
    /// serializable transactions are kept out until that has succeeded, or a search no longer lists
    /// the branch.
    pub(crate) async fn commit_again(
        &self,
        resource: &Resource,
        branch: &BranchId,
        commit: impl Future<Output = Ack>,
    ) -> Ack {
        let gid = self.runs.gid_of(branch.run).await.ok().flatten();
        let gid = gid.unwrap_or_else(|| branch.to_string().into());
        self.gate(resource).change(|state| {
            state.enter(second_key(branch), &gid);
            state.doubt(second_key(branch));
        });
        self.serial.lock_for(branch, &resource.name);
        let ack = commit.await;
        if ack == Ack::Finished {
            self.committed_again(resource, branch);
        } else {
            let mut all = self.unapplied.brought_back.lock();
            all.entry(resource.name.clone()).or_default().insert(branch.clone());
        }
        ack
    }

    /// The branches for which [`Isolation::commit_again`] has failed.
    pub(crate) fn not_committed_again(&self, resource: &Resource) -> BTreeSet<BranchId> {
        self.unapplied.brought_back.lock().get(&resource.name).cloned().unwrap_or_default()
    }

    /// Notes that a branch which was brought back is not prepared any more.
    pub(crate) fn committed_again(&self, resource: &Resource, branch: &BranchId) {
        if let Some(failed) = self.unapplied.brought_back.lock().get_mut(&resource.name) {
            failed.remove(branch);
        }
        self.gate(resource).leave(second_key(branch));
        self.serial.unlock_for(branch, &resource.name);
    }

    /// What a step or a delivery at a resource must wait for.
    pub(crate) fn holds_calls(&self, resource: &Resource) -> Option<WriteWaitingForCut> {
        self.gate(resource).holds_calls()
    }

    /// Whether a cut holds a commit, so that its participant must not learn the decision yet.
    pub(crate) fn is_commit_held(&self, key: Key) -> bool {
        self.gates.values().any(|gate| {
            let state = gate.state.lock();
            state.ticket(key).is_some_and(|ticket| !state.may_pass(ticket))
        })
    }

    /// Removes the commits of a transaction that has moved to another node. That node enters them
    /// in its own gates.
    pub(super) fn leave_gates(&self, gid: &str) {
        for (key, resource) in self.unapplied.take(gid, |_| true) {
            self.gate(&resource).leave(key);
        }
    }

    /// Makes the gates agree with a machine that may have changed.
    fn follow(&self, gid: &Arc<str>, saved: &Saved, live: &Live) {
        let known = saved.known.as_ref();
        if let Some(known) = known.filter(|known| !known.finished) {
            self.enter_without_commit_effect(gid, known, live);
        }
        if !self.unapplied.has_entries.load(Ordering::Acquire) {
            return;
        }
        let has_ended = |(run, at): Key| match known.filter(|known| known.run == run) {
            Some(known) => !may_be_unapplied(known, live, at),
            None => live.voting.as_ref().is_none_or(|voting| voting.run != run),
        };
        for (key, resource) in self.unapplied.take(gid, has_ended) {
            self.gate(&resource).leave(key);
        }
    }

    /// Registers a branch whose resource was added after its transaction was loaded.
    pub(crate) fn enter_late(&self, gid: &Arc<str>, known: &Known, live: &Live, at: Index) {
        self.enter_without_commit_effect(gid, known, live);
        let commits = known.decision == Some(Decision::Commit) && known.kind(at) == Kind::Prepare;
        if commits
            && may_be_unapplied(known, live, at)
            && let Some(resource) = self.resources.get(&known.branches[usize::from(at)].resource)
        {
            let key = (known.run, at);
            self.gate(resource).change(|state| {
                state.enter(key, gid);
                state.doubt(key);
            });
            self.unapplied.add(gid, key, resource);
        }
    }

    /// Registers the branches that get no `Commit`, although a snapshot must not be taken without
    /// them: mixed ones, and after a restart those that shards may have decided.
    fn enter_without_commit_effect(&self, gid: &Arc<str>, known: &Known, live: &Live) {
        for (at, branch) in (0..).zip(&known.branches) {
            let is_mixed = matches!(branch.fate, Fate::Heuristic(_) | Fate::Rerun(_));
            if !(is_mixed || known.is_left_to_protocol()) || !may_be_unapplied(known, live, at) {
                continue;
            }
            let Some(resource) = self.resources.get(&branch.resource) else { continue };
            let key = (known.run, at);
            self.gate(resource).change(|state| {
                if is_mixed || state.ticket(key).is_none() {
                    state.enter(key, gid);
                    state.doubt(key);
                }
            });
            self.unapplied.add(gid, key, resource);
        }
    }
}

/// The key of a branch's second commit. No branch has this index, so the key does not disturb what
/// the machine has registered.
fn second_key(branch: &BranchId) -> Key {
    (branch.run, Index::MAX - branch.index)
}

/// Whether the data of a branch's resource may still differ from how its transaction ends.
fn may_be_unapplied(known: &Known, live: &Live, at: Index) -> bool {
    let Some(branch) = known.branches.get(usize::from(at)) else { return false };
    if known.finished || live.activity(at) == Activity::Finished {
        return false;
    }
    match branch.fate {
        Fate::Heuristic(_) | Fate::Rerun(_) | Fate::Resolved { open: true, .. } => true,
        Fate::Applied | Fate::Resolved { open: false, .. } => false,
        Fate::Open | Fate::Stuck(_) => match known.decision {
            None => true,
            Some(Decision::Commit) => known.concerns(at),
            Some(Decision::Abort(_)) => false,
        },
    }
}
