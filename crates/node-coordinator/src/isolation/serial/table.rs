//! The table of the locks that serializable transactions take, one for each database: which
//! transactions hold them, and which wait. `serial.rs` asks for locks here, and the table follows
//! the state machines to release them.
//!
//! A transaction keeps its locks until its decision is durable. From then on it keeps only those of
//! databases whose data do not show the decision yet, because the next holder would read them
//! without it.

pub(crate) mod across;
mod commits;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use handfast_core::{
    id::{BranchId, RunId},
    plan::Kind,
    resource_locks::{Mode, ResourceLocks, Woken},
    transaction::{Activity, Decision, Effect, Fate, Index, Known, Live, Transaction},
    vote::{Ack, Refusal},
};
use handfast_node_base::{
    platform::{partition_host::Partition, stored_texts::GidPhrase},
    problem::codes,
};
use handfast_runtime::Effects;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::registry::Registry;
use tokio::{sync::watch, time::timeout_at};

use self::across::{CrossNodeLockState, LockChangesToReport, NO_RUN, gid_in};
use super::{LockRequest, metrics::LockMetrics};
use crate::{
    model::{VersionedTable, first_run_id, refusal},
    resources::Resource,
};

/// The name of a lock, which is the name of the first resource that leads to its database.
pub(super) type LockName = Arc<str>;
type Gid = Arc<str>;

/// The locks of a node's databases.
pub(crate) struct DatabaseLocks {
    /// The lock of each resource that needs one.
    names: VersionedTable<BTreeMap<String, LockName>>,
    table: Mutex<Table>,
    /// False only if the table is empty, so that other transactions need not lock it. It is set on
    /// the partition's thread, before any effect that the new member must see.
    is_used: AtomicBool,
    metrics: LockMetrics,
    across: Arc<CrossNodeLockState>,
}

#[derive(Default)]
struct Table {
    locks: ResourceLocks<Gid, LockName>,
    members: HashMap<Gid, Member>,
    /// A rising count, from which each new member gets its `number`.
    joined: u64,
    /// At a share, `locks` only notes what the owner has granted.
    at_share: Option<LockChangesToReport>,
}

/// A transaction that holds or wants locks.
struct Member {
    /// Its first run. Repeated requests have runs too, and these are closed at once.
    run: RunId,
    /// Wakes the transaction's waiting requests. The value counts how often it was a deadlock's
    /// victim.
    woken: watch::Sender<u32>,
    asking: Option<Arc<LockRequest>>,
    /// Once it is decided: the branches for which it keeps locks.
    unapplied: Option<Vec<(Index, LockName)>>,
    number: u64,
    /// At a share: the epoch of the owner that has granted all its locks, or 0.
    granted_by: u32,
}

/// Why a wait has ended without the locks.
pub(super) enum LockWaitError {
    Decided,
    Refused(Refusal),
}

/// Withdraws a request whose caller does not wait any more.
struct WaitGuard<'a> {
    serial: &'a DatabaseLocks,
    gid: &'a Gid,
    /// Since when the request waits; `None` if it does not.
    since: Option<Instant>,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let Some(since) = self.since else { return };
        self.serial.metrics.waited(since.elapsed());
        let mut table = self.serial.lock();
        let woken = table.locks.withdraw(self.gid);
        table.wake(woken);
        // Another request of the same transaction may still wait, and asks again.
        table.members.get(self.gid).into_iter().for_each(Member::wake);
    }
}

impl Member {
    fn wake(&self) {
        self.woken.send_modify(|_| ());
    }
}

impl Table {
    fn wake(&self, Woken { granted, deadlocked }: Woken<Gid>) {
        granted.iter().filter_map(|gid| self.members.get(gid)).for_each(Member::wake);
        for member in deadlocked.iter().filter_map(|gid| self.members.get(gid)) {
            member.woken.send_modify(|times| *times = times.wrapping_add(1));
        }
    }

    /// Forgets a member, and releases its locks.
    fn remove(&mut self, gid: &Gid) {
        self.report(gid, true);
        self.members.remove(gid);
        let woken = self.locks.leave(gid);
        self.wake(woken);
    }

    /// Makes a member an exclusive holder, beside any others.
    fn restore(&mut self, gid: &Gid, names: impl IntoIterator<Item = LockName>) {
        names.into_iter().for_each(|name| self.locks.restore(gid, name));
        self.members.get_mut(gid).into_iter().for_each(|member| member.granted_by = 0);
        self.report(gid, false);
    }

    fn undecided(&self, gid: &str) -> Option<&Member> {
        self.members.get(gid).filter(|member| member.unapplied.is_none())
    }

    /// Notes that a member is decided, and releases each lock that no remaining branch needs. A
    /// branch remains if `stays` returns true for it. `all` lists the member's branches, and is
    /// used only if it was not decided before.
    fn release_unneeded(
        &mut self,
        gid: &Gid,
        all: &[(Index, LockName)],
        stays: impl Fn(Index) -> bool,
    ) {
        let Some(member) = self.members.get_mut(gid) else { return };
        let was_undecided = member.unapplied.is_none();
        let unapplied = member.unapplied.get_or_insert_with(|| all.to_vec());
        unapplied.retain(|(branch, _)| stays(*branch));
        let is_free = |name: &&LockName| unapplied.iter().all(|(_, kept)| kept != *name);
        let free: Vec<_> = self.locks.held_by(gid).filter(is_free).cloned().collect();
        member.asking = None;
        member.wake();
        let woken = self.locks.withdraw(gid);
        self.wake(woken);
        for name in &free {
            let woken = self.locks.release(gid, name);
            self.wake(woken);
        }
        if was_undecided || !free.is_empty() {
            self.report(gid, false);
        }
    }

    /// Describes the first lock for which a transaction waits, and the transaction that blocks it.
    fn waits_for(&self, gid: &Gid, at: Option<&LockName>) -> Option<String> {
        if self.at_share.is_some() {
            let is_asking = self.undecided(gid).is_some_and(|member| member.asking.is_some());
            let name = at.filter(|name| is_asking && self.locks.holds(gid, name).is_none())?;
            return Some(format!("the lock of `{name}`"));
        }
        let mut all = self.locks.waits_for(gid);
        let (name, other) = all.find(|(name, _)| at.is_none_or(|at| at == *name))?;
        let is_decided = self.undecided(other).is_none();
        let why = match self.locks.holds(other, name) {
            Some(_) if is_decided => "keeps until its commit is applied there",
            Some(_) => "holds",
            None => "has asked for before",
        };
        Some(format!("{} {why}", GidPhrase::ResourceLockHolder.write(gid_in(other), name)))
    }
}

/// Adds the resources that need a lock and have none. A lock never changes its name.
fn name_locks(names: &mut BTreeMap<String, LockName>, resources: &BTreeMap<String, Arc<Resource>>) {
    for one in resources.values().filter(|one| one.can.needs_resource_lock) {
        let database = one.participant.database();
        let is_same = |name: &str| resources[name].participant.database() == database;
        let same = names.iter().find(|(name, _)| database.is_some() && is_same(name));
        let lock = same.map_or_else(|| one.name.as_str().into(), |(_, lock)| Arc::clone(lock));
        names.entry(one.name.clone()).or_insert(lock);
    }
}

impl DatabaseLocks {
    pub(crate) fn new() -> Self {
        let (table, is_used, metrics, across) = Default::default();
        Self { names: VersionedTable::new(BTreeMap::new()), table, is_used, metrics, across }
    }

    /// Gives the new ones among these resources their locks.
    pub(crate) fn add(&self, resources: &BTreeMap<String, Arc<Resource>>) {
        self.names.grow(|names| name_locks(names, resources));
    }

    /// The lock of a resource, if it needs one.
    pub(super) fn name(&self, resource: &str) -> Option<&LockName> {
        self.names.get(resource)
    }

    /// Gives a transaction the locks that follow from its records: after a start, or for the `only`
    /// branch that is found to have ended against the decision. A decided one gets them whatever
    /// its isolation, because only plans record that.
    pub(crate) fn restore(
        &self,
        partition: &Partition<Transaction>,
        gid: &Gid,
        only: Option<Index>,
    ) {
        let Some((saved, live)) = partition.machine(gid) else { return };
        let Some(known) = &saved.known else { return };
        let is_serializable = known.plan.as_ref().is_some_and(|plan| plan.terms.serializable);
        let mut held = match known.is_undecided() {
            // If other branches may have prepared, the restart aborts it.
            true => self.branches(known, |at| is_serializable && known.is_session(at)),
            false => self.branches(known, |at| is_unapplied(known, live, at)),
        };
        // The machine may lack the answer of another branch, whose lock is released already.
        held.retain(|(at, _)| only.is_none_or(|only| only == *at));
        if held.is_empty() {
            return;
        }
        let mut table = self.lock();
        let member = self.member(&mut table, gid, known.run);
        if !known.is_undecided() {
            member.unapplied.get_or_insert_default().extend(held.iter().cloned());
        }
        table.restore(gid, held.into_iter().map(|(_, name)| name));
    }

    /// Gives the lock of its database to a committed branch that the database lists as prepared
    /// again. The branch itself is the holder, because its transaction may have ended.
    pub(crate) fn lock_for(&self, branch: &BranchId, resource: &str) {
        let Some(name) = self.name(resource) else { return };
        let mut table = self.lock();
        let holder = holder(branch);
        self.member(&mut table, &holder, NO_RUN).unapplied = Some(Vec::new());
        table.restore(&holder, [Arc::clone(name)]);
    }

    /// Releases what [`DatabaseLocks::lock_for`] has given.
    pub(crate) fn unlock_for(&self, branch: &BranchId, resource: &str) {
        if self.name(resource).is_some() {
            self.lock().remove(&holder(branch));
        }
    }

    /// Releases the locks that the transactions of a turn do not need any more. It must come before
    /// their effects leave.
    pub(crate) fn follow(
        &self,
        partition: &Partition<Transaction>,
        effects: &Effects<Transaction>,
    ) {
        if !self.is_used.load(Ordering::Acquire) {
            return;
        }
        let mut table = self.lock();
        for (gid, effect) in effects {
            let Some(member) = table.members.get(gid) else { continue };
            if matches!(effect, Effect::Close { run } if first_run_id(*run) == member.run) {
                table.remove(gid);
            } else if let Some((saved, live)) = partition.machine(gid)
                && let Some(known) = saved.known.as_ref().filter(|known| !known.is_undecided())
            {
                let all = self.branches(known, |_| true);
                table.release_unneeded(gid, &all, |at| is_unapplied(known, live, at));
            }
        }
        self.is_used.store(!table.members.is_empty(), Ordering::Release);
    }

    /// A branch has answered the decision. The machine shows no effect of that while it waits for
    /// other branches.
    pub(crate) fn acked(&self, gid: &Gid, run: RunId, branch: Index, ack: &Ack) {
        if *ack != Ack::Finished || !self.is_used.load(Ordering::Acquire) {
            return;
        }
        let mut table = self.lock();
        let member = table.members.get(gid).filter(|member| member.run == first_run_id(run));
        if member.is_some_and(|member| member.unapplied.is_some()) {
            table.release_unneeded(gid, &[], |at| at != branch);
        }
    }

    /// Adds an undecided transaction to the table. Only the partition's thread may call this.
    pub(super) fn join(&self, gid: &Gid, run: RunId) {
        self.member(&mut self.lock(), gid, run);
    }

    /// As [`DatabaseLocks::join`], with the transaction's request. It is made at the first call.
    pub(super) fn asking(
        &self,
        gid: &Gid,
        run: RunId,
        make: impl FnOnce() -> Option<LockRequest>,
    ) -> Option<Arc<LockRequest>> {
        let made = self.lock().members.get(gid).and_then(|member| member.asking.clone());
        made.or_else(|| {
            let asking = Arc::new(make()?);
            self.member(&mut self.lock(), gid, run).asking = Some(Arc::clone(&asking));
            Some(asking)
        })
    }

    /// Runs `job` if a member is not decided. The table stays locked, so the decision's effects
    /// cannot be released meanwhile.
    pub(super) fn unless_decided<T>(&self, gid: &str, job: impl FnOnce() -> T) -> Option<T> {
        self.lock().undecided(gid).map(|_| job())
    }

    /// Waits until a member holds these locks.
    pub(super) async fn hold(
        &self,
        gid: &Gid,
        wanted: &[(LockName, Mode)],
        deadline: Instant,
    ) -> Result<(), LockWaitError> {
        let mut woken = self.lock().undecided(gid).ok_or(LockWaitError::Decided)?.woken.subscribe();
        let gave_way = *woken.borrow();
        let mut is_late = false;
        let mut waiter = WaitGuard { serial: self, gid, since: None };
        loop {
            if let Some(ended) = self.ask(gid, wanted, (&mut woken, gave_way), is_late) {
                match &ended {
                    Ok(()) => waiter.since.take().into_iter().for_each(|since| {
                        self.metrics.waited(since.elapsed());
                    }),
                    Err(LockWaitError::Refused(why)) => self.metrics.refused(&why.code),
                    Err(LockWaitError::Decided) => {}
                }
                return ended;
            }
            waiter.since.get_or_insert_with(Instant::now);
            is_late = timeout_at(deadline.into(), woken.changed()).await.is_err();
        }
    }

    /// Asks for the locks, unless the member has them. Returns the result of its wait, or `None` if
    /// it must go on waiting.
    fn ask(
        &self,
        gid: &Gid,
        wanted: &[(LockName, Mode)],
        (woken, gave_way): (&mut watch::Receiver<u32>, u32),
        is_late: bool,
    ) -> Option<Result<(), LockWaitError>> {
        let mut table = self.lock();
        if table.undecided(gid).is_none() {
            return Some(Err(LockWaitError::Decided));
        }
        let has = |table: &Table| {
            wanted.iter().all(|(name, mode)| table.locks.holds(gid, name) >= Some(*mode))
        };
        if !has(&table) && !is_late && *woken.borrow() == gave_way {
            let others = table.locks.request(gid, wanted.iter().cloned());
            table.wake(others);
        }
        let why = if *woken.borrow_and_update() != gave_way {
            let why = "it waited for the lock of a database, whose holder waits for a lock that \
                       this transaction has for a session";
            refusal(codes::DEADLOCK.name, why)
        } else if has(&table) {
            return Some(Ok(()));
        } else if is_late {
            let lock = table.waits_for(gid, None).unwrap_or_else(|| "a database's lock".into());
            let why = format!("it has waited for most of its `timeout_ms` for {lock}");
            refusal(codes::RESOURCE_LOCKED.name, &why)
        } else {
            return None;
        };
        Some(Err(LockWaitError::Refused(why)))
    }

    /// What a transaction waits for at a resource, for its view.
    pub(crate) fn waits_for(&self, gid: &str, resource: &str) -> Option<String> {
        let name = self.name(resource).filter(|_| self.is_used.load(Ordering::Acquire))?;
        self.lock().waits_for(&gid.into(), Some(name))
    }

    /// Whether locks may be held, and none by this transaction.
    pub(crate) fn is_held_by_others_only(&self, gid: &str) -> bool {
        (self.is_used.load(Ordering::Acquire) || self.owner().is_some())
            && self.lock().locks.held_by(&gid.into()).next().is_none()
    }

    /// Adds the metrics of the locks.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let table = self.lock();
        // The owner counts for all shares.
        let count = |name| if self.owner().is_some() { (0, 0) } else { table.locks.counts(name) };
        let counts = self.names.iter().map(|(resource, name)| (resource, count(name)));
        self.metrics.register(counts, registry);
    }

    /// The branches that prepare at databases and for which `is_meant` holds, with their locks.
    fn branches(&self, known: &Known, is_meant: impl Fn(Index) -> bool) -> Vec<(Index, LockName)> {
        let all = (0..).zip(&known.branches);
        let meant = all.filter(|(at, _)| known.kind(*at) == Kind::Prepare && is_meant(*at));
        meant.filter_map(|(at, one)| Some((at, Arc::clone(self.name(&one.resource)?)))).collect()
    }

    fn member<'t>(&self, table: &'t mut Table, gid: &Gid, run: RunId) -> &'t mut Member {
        self.is_used.store(true, Ordering::Release);
        table.joined += 1;
        table.members.entry(Arc::clone(gid)).or_insert_with(|| Member {
            number: table.joined,
            granted_by: 0,
            run: first_run_id(run),
            woken: watch::Sender::new(0),
            asking: None,
            unapplied: None,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

/// How the name of a branch among the holders begins. No gid has a blank.
const BRANCH: &str = "branch ";

/// The name of a branch among the holders.
fn holder(branch: &BranchId) -> Gid {
    format!("{BRANCH}{branch}").into()
}

/// Whether the data at a branch's resource may differ from what was decided. A branch that is only
/// to be rolled back does not count: nobody sees its writes.
fn is_unapplied(known: &Known, live: &Live, at: Index) -> bool {
    let commits = match known.branches.get(usize::from(at)).map(|branch| &branch.fate) {
        Some(Fate::Heuristic(_)) => return true,
        Some(Fate::Resolved { committed, .. }) => *committed,
        _ => !matches!(known.decision, Some(Decision::Abort(_))),
    };
    commits && !known.finished && known.is_pending(at) && live.activity(at) != Activity::Finished
}
