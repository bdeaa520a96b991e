//! Makes the per-database locks of serializable transactions work in a spread cluster. Transactions
//! on different nodes use the same databases, so there is one lock table, at the owner (leader).
//!
//! Each node's *share* of the transactions asks the owner for locks, notes what it was granted, and
//! reports what it no longer needs. The owner also polls the shares while locks are in use. That
//! fills the table of a new owner, and repairs lost reports. It also frees the locks of a share
//! that has ended, but only when the share that takes over a transaction's block (hash slot) has
//! read its records.

use std::{
    collections::{BTreeSet, HashMap},
    future::{Ready, ready},
    sync::{Arc, OnceLock, atomic::Ordering},
    time::{Duration, Instant},
};

use handfast_core::{id::RunId, resource_locks::Mode, share::Blocks, vote::Refusal};
use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::{Problem, codes},
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{sleep, timeout, timeout_at},
};

use super::{BRANCH, DatabaseLocks, Gid, LockName, LockWaitError, Table};
use crate::{isolation::Isolation, model::refusal};

/// The time between two polls.
const POLL_EVERY: Duration = Duration::from_millis(250);
/// How long a share or the owner may take for an answer that waits for no lock.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The time before a request is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The most requests of one share that wait at the owner. Requests of transactions that hold a lock
/// already do not count.
const ASKING_MAX: usize = 64;
/// The placeholder for the run of a member that this coordinator does not run.
pub(super) const NO_RUN: RunId = RunId { epoch: 0, number: 0 };

/// A share's report about one transaction that holds or wants locks.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Holder {
    /// The transaction's name in the owner's table: see [`key`].
    key: Gid,
    locks: Vec<LockName>,
    /// Whether it is decided. It then asks for no more locks, and needs only those in `locks`.
    is_decided: bool,
    /// The epoch of the owner that has granted all of them; 0 if they follow from records.
    granted_by: u32,
}

/// Asks the owner for locks, and waits for them. A share sends it again after any failure.
#[derive(Serialize, Deserialize)]
pub(crate) struct AskLocks {
    key: Gid,
    /// Each lock, with whether it is wanted exclusively.
    wanted: Vec<(LockName, bool)>,
    wait_ms: u64,
}

/// Tells the owner which locks these transactions still need.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeepLocks(Vec<Holder>);

/// Asks a share for all its holders.
#[derive(Serialize, Deserialize)]
pub(crate) struct PollLocks {
    /// The owner's epoch; 0 if a share asks.
    owner: u32,
}

impl Call for AskLocks {
    const NAME: &'static str = "ask-resource-locks";
    const MAY_REPEAT: bool = true;
    /// The owner's epoch, if they are granted.
    type Response = Result<u32, Refusal>;
}

impl Call for KeepLocks {
    const NAME: &'static str = "keep-resource-locks";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl Call for PollLocks {
    const NAME: &'static str = "poll-resource-locks";
    const MAY_REPEAT: bool = true;
    /// The share's blocks, and all holders of locks in these blocks.
    type Response = (Blocks, Vec<Holder>);
}

/// The state of a share's task that reports, or of the owner's task that polls.
pub(super) struct CrossNodeLockState {
    has_work: Notify,
    /// The connection to the owner. It is set only at a share.
    owner: OnceLock<Members>,
    asking: Semaphore,
    /// At the owner: whether it has heard of every block, and is still polling.
    may_grant: watch::Sender<bool>,
    /// At a share: its last poll of all shares. Locked during a poll, so that callers share one.
    last_poll: tokio::sync::Mutex<Option<PollOfShares>>,
}

/// The decided holders of all shares.
struct PollOfShares {
    began: Instant,
    /// `None` if some blocks were not heard of.
    decided: Option<Vec<Holder>>,
}

impl Default for CrossNodeLockState {
    fn default() -> Self {
        let asking = Semaphore::new(ASKING_MAX);
        let may_grant = watch::Sender::new(false);
        let (has_work, owner, last_poll) = Default::default();
        Self { has_work, owner, asking, may_grant, last_poll }
    }
}

/// The part of the table that only a share has.
pub(super) struct LockChangesToReport {
    epoch: u32,
    /// The newest owner that has polled. What an older one grants later is not in its table.
    owner: u32,
    unsent: HashMap<Gid, Holder>,
    across: Arc<CrossNodeLockState>,
}

/// The name of a holder at the owner. The gid alone is not enough: it may have holders at several
/// shares, and one after the other at one share. No gid has a NUL.
fn key(gid: &str, epoch: u32, number: u64) -> Gid {
    format!("{gid}\0{epoch}.{number}").into()
}

/// The gid in the name of a holder.
pub(super) fn gid_in(key: &str) -> &str {
    key.split_once('\0').map_or(key, |(gid, _)| gid)
}

/// The epoch of the share in the name of a holder.
fn epoch_in(key: &str) -> Option<u32> {
    key.split_once('\0')?.1.split_once('.')?.0.parse().ok()
}

impl Table {
    fn holder(&self, gid: &Gid) -> Option<Holder> {
        let member = self.members.get(gid)?;
        let share = self.at_share.as_ref()?;
        Some(Holder {
            key: key(gid, share.epoch, member.number),
            locks: self.locks.held_by(gid).cloned().collect(),
            is_decided: member.unapplied.is_some(),
            granted_by: member.granted_by,
        })
    }

    /// Queues a report to the owner of the locks that a member holds now, or that it `has_left`.
    pub(super) fn report(&mut self, gid: &Gid, has_left: bool) {
        let Some((mut holder, share)) = self.holder(gid).zip(self.at_share.as_mut()) else {
            return;
        };
        if has_left {
            (holder.locks, holder.is_decided) = (Vec::new(), true);
        }
        share.unsent.insert(Arc::clone(&holder.key), holder);
        share.across.has_work.notify_one();
    }
}

impl DatabaseLocks {
    /// The connection to the owner, if the lock table is at another node.
    pub(crate) fn owner(&self) -> Option<&Members> {
        self.across.owner.get()
    }

    /// Makes the owner's table agree with a share's report about one holder.
    fn apply(&self, table: &mut Table, holder: &Holder, epoch: u32) {
        let Holder { key, .. } = holder;
        let locks: Vec<_> = holder.locks.iter().map(|name| self.own_name(name)).collect();
        if holder.granted_by != epoch {
            for name in &locks {
                self.member(table, key, NO_RUN);
                if table.locks.holds(key, name).is_none() {
                    table.locks.restore(key, Arc::clone(name));
                }
            }
        }
        if holder.is_decided && locks.is_empty() {
            table.remove(key);
        } else if holder.is_decided
            && let Some(member) = table.members.get_mut(key)
        {
            member.unapplied = Some(locks.into_iter().map(|name| (0, name)).collect());
            table.release_unneeded(key, &[], |_| true);
        }
    }

    /// Nodes that got their resources in another order call a database's lock by another name.
    fn own_name(&self, name: &LockName) -> LockName {
        Arc::clone(self.name(name).unwrap_or(name))
    }

    /// As [`DatabaseLocks::hold`], at a share.
    pub(in crate::isolation::serial) async fn hold_at_owner(
        &self,
        members: &Members,
        (gid, wanted): (&Gid, &[(LockName, Mode)]),
        deadline: Instant,
    ) -> Result<(), LockWaitError> {
        let mut woken = self.lock().undecided(gid).ok_or(LockWaitError::Decided)?.woken.subscribe();
        let decided = async {
            while self.lock().undecided(gid).is_some() && woken.changed().await.is_ok() {}
        };
        let asked = self.ask_owner(members, (gid, wanted), deadline);
        let late = |_| {
            let why = "it has waited for most of its `timeout_ms` for the lock of a database";
            Err(LockWaitError::Refused(refusal(codes::RESOURCE_LOCKED.name, why)))
        };
        // Wait a little longer than the owner, whose refusal can name the blocking transaction.
        tokio::select! {
            () = decided => Err(LockWaitError::Decided),
            held = timeout_at((deadline + POLL_EVERY).into(), asked) => held.unwrap_or_else(late),
        }
    }

    async fn ask_owner(
        &self,
        members: &Members,
        (gid, wanted): (&Gid, &[(LockName, Mode)]),
        deadline: Instant,
    ) -> Result<(), LockWaitError> {
        let holder = self.lock().holder(gid).ok_or(LockWaitError::Decided)?;
        let _turn = match holder.locks.is_empty() {
            true => self.across.asking.acquire().await.ok(),
            false => None,
        };
        loop {
            let wait_ms = deadline.saturating_duration_since(Instant::now()).as_millis();
            let modes = wanted.iter().map(|(name, mode)| (name.clone(), *mode == Mode::Exclusive));
            let ask = AskLocks {
                key: Arc::clone(&holder.key),
                wanted: modes.collect(),
                wait_ms: u64::try_from(wait_ms).unwrap_or(u64::MAX),
            };
            match members.call(To::Owner, ask).await {
                Ok(Err(why)) => return Err(LockWaitError::Refused(why)),
                Ok(Ok(owner)) if self.note_granted(gid, &holder.key, wanted, owner)? => {
                    return Ok(());
                }
                Ok(Ok(_)) | Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Notes the locks that the owner has granted. Returns false if a newer owner has polled since,
    /// which makes the grant void.
    fn note_granted(
        &self,
        gid: &Gid,
        key: &Gid,
        wanted: &[(LockName, Mode)],
        owner: u32,
    ) -> Result<bool, LockWaitError> {
        let mut table = self.lock();
        let holder = table.holder(gid).filter(|holder| holder.key == *key && !holder.is_decided);
        let holder = holder.ok_or(LockWaitError::Decided)?;
        if table.at_share.as_ref().is_some_and(|share| share.owner > owner) {
            return Ok(false);
        }
        wanted.iter().for_each(|(name, _)| table.locks.restore(gid, Arc::clone(name)));
        if let Some(member) = table.members.get_mut(gid) {
            let is_all = holder.locks.is_empty() || holder.granted_by == owner;
            member.granted_by = if is_all { owner } else { 0 };
        }
        Ok(true)
    }

    /// The transactions of all shares that keep a lock for their commits, at some time during this
    /// call; `None` if a share does not tell. The owner's table learns of a decision only after
    /// the caller has, so the shares are asked.
    pub(super) async fn committing_at_shares(
        &self,
        members: &Members,
        name: &LockName,
    ) -> Option<Vec<Gid>> {
        let called = Instant::now();
        let mut last = self.across.last_poll.lock().await;
        if last.as_ref().is_none_or(|poll| poll.began <= called) {
            let began = Instant::now();
            let map = members.spread.map();
            let answers = timeout(ANSWER_WITHIN, members.call_all(&map, PollLocks { owner: 0 }));
            let mut heard_of = Blocks::NONE;
            let mut decided = Vec::new();
            for (blocks, holders) in answers.await.into_iter().flatten().flatten() {
                heard_of = heard_of.with(blocks);
                decided.extend(holders.into_iter().filter(|holder| holder.is_decided));
            }
            *last =
                Some(PollOfShares { began, decided: (heard_of == Blocks::ALL).then_some(decided) });
        }
        let keeps = |holder: &&Holder| holder.locks.iter().any(|it| self.own_name(it) == *name);
        let decided = last.as_ref()?.decided.as_ref()?;
        Some(decided.iter().filter(keeps).map(|holder| gid_in(&holder.key).into()).collect())
    }

    /// Forgets the transactions of blocks that leave. The owner keeps their locks meanwhile.
    pub(crate) fn dropped(&self, blocks: Blocks) {
        let mut table = self.lock();
        let leaving =
            table.members.iter().filter(|(gid, it)| it.run != NO_RUN && blocks.holds(gid));
        for gid in leaving.map(|(gid, _)| Arc::clone(gid)).collect::<Vec<_>>() {
            table.members.remove(&gid);
            let _ = table.locks.leave(&gid);
        }
    }
}

impl Isolation {
    /// Runs at the owner: waits for the locks that a share asks for, and grants or refuses them.
    pub(crate) async fn grant_locks(&self, ask: AskLocks) -> Result<Result<u32, Refusal>, Problem> {
        let serial = &self.serial;
        let ownership = self.role.ownership();
        let deadline = Instant::now() + Duration::from_millis(ask.wait_ms);
        serial.join(&ask.key, NO_RUN);
        serial.across.has_work.notify_one();
        let mode = |is_exclusive| if is_exclusive { Mode::Exclusive } else { Mode::Shared };
        let wanted = ask.wanted.iter().map(|(name, is)| (serial.own_name(name), mode(*is)));
        let wanted: Vec<_> = wanted.collect();
        let held = async {
            // Confirm after the request has arrived that this node is still the owner. A later
            // owner then polls the share after it has asked, and sees or voids this grant.
            ownership.confirm().await?;
            drop(serial.across.may_grant.subscribe().wait_for(|may| *may).await);
            Ok::<_, Problem>(serial.hold(&ask.key, &wanted, deadline).await)
        };
        match ownership.unless_stopping(held).await.transpose()? {
            Some(Ok(())) => Ok(Ok(self.runs.table().epoch)),
            Some(Err(LockWaitError::Refused(why))) => Ok(Err(why)),
            Some(Err(LockWaitError::Decided)) => {
                Err(Problem::new(&codes::BUSY, "its holder has left"))
            }
            None => Err(Problem::new(&codes::STOPPING, "the owner is stopping")),
        }
    }

    /// Runs at the owner: applies a share's report of the locks that it still needs.
    pub(crate) fn keep_locks(&self, KeepLocks(holders): KeepLocks) -> Ready<Result<(), Problem>> {
        let serial = &self.serial;
        let mut table = serial.lock();
        for holder in holders {
            serial.apply(&mut table, &holder, self.runs.table().epoch);
        }
        serial.across.has_work.notify_one();
        ready(Ok(()))
    }

    /// Runs at a share: answers a poll with its blocks and all its holders.
    pub(crate) async fn list_locks(
        &self,
        poll: PollLocks,
    ) -> Result<(Blocks, Vec<Holder>), Problem> {
        let listed = {
            let mut table = self.serial.lock();
            table.at_share.iter_mut().for_each(|share| share.owner = share.owner.max(poll.owner));
            let holders = table.members.keys().filter_map(|gid| table.holder(gid));
            (self.role.held_blocks(), holders.collect())
        };
        // Another share may have taken over these blocks, so confirm that this share still counts.
        self.role.ownership().confirm().await?;
        Ok(listed)
    }
}

/// Makes a share ask the owner for its locks.
pub(crate) fn use_owners_table(isolation: &Arc<Isolation>, members: &Members) {
    let epoch = isolation.runs.table().epoch;
    let across = Arc::clone(&isolation.serial.across);
    across.owner.get_or_init(|| members.clone());
    let share = LockChangesToReport { epoch, owner: 0, unsent: HashMap::new(), across };
    isolation.serial.lock().at_share = Some(share);
    isolation.role.tasks().spawn(keep_reporting(Arc::clone(isolation), members.clone()));
}

/// Sends a share's changes to the owner. A report that fails is not repeated, because the next poll
/// shows the same.
async fn keep_reporting(isolation: Arc<Isolation>, members: Members) {
    loop {
        isolation.serial.across.has_work.notified().await;
        let unsent =
            isolation.serial.lock().at_share.as_mut().map(|it| std::mem::take(&mut it.unsent));
        let holders: Vec<_> = unsent.unwrap_or_default().into_values().collect();
        if !holders.is_empty() {
            drop(timeout(ANSWER_WITHIN, members.call(To::Owner, KeepLocks(holders))).await);
        }
    }
}

/// Polls from the first request on, until the table is empty and nothing has happened for a while.
pub(crate) async fn keep_polling(isolation: Arc<Isolation>, members: Members) {
    let serial = &isolation.serial;
    let mut heard_of = Blocks::NONE;
    loop {
        serial.across.has_work.notified().await;
        loop {
            heard_of = heard_of.with(poll(&isolation, &members).await);
            serial.across.may_grant.send_replace(heard_of == Blocks::ALL);
            sleep(POLL_EVERY).await;
            let had_work = timeout(Duration::ZERO, serial.across.has_work.notified()).await.is_ok();
            if !had_work && serial.lock().members.is_empty() {
                break;
            }
        }
        serial.across.may_grant.send_replace(false);
    }
}

/// Asks all shares for their holders, and updates the owner's table. Returns the blocks of the
/// shares that have answered.
async fn poll(isolation: &Isolation, members: &Members) -> Blocks {
    let serial = &isolation.serial;
    let owner = isolation.runs.table().epoch;
    let mut calls = Vec::new();
    // A share notes a member before it asks for locks. So if a share does not list one of these
    // members, that member has ended.
    let before: Vec<_> =
        serial.lock().members.keys().filter(|it| it.contains('\0')).cloned().collect();
    let map = members.spread.map();
    for share in &map.shares {
        calls.push(timeout(
            ANSWER_WITHIN,
            members.call(To::Share(share.epoch), PollLocks { owner }),
        ));
    }
    let answers = futures_util::future::join_all(calls).await;
    let shares = map.shares.iter().zip(&answers);
    let answered: BTreeSet<_> =
        shares.filter(|(_, it)| matches!(it, Ok(Ok(_)))).map(|(share, _)| share.epoch).collect();
    let mut table = serial.lock();
    let mut heard_of = Blocks::NONE;
    let mut listed = BTreeSet::new();
    for (blocks, holders) in answers.into_iter().flatten().flatten() {
        heard_of = heard_of.with(blocks);
        for holder in holders {
            serial.apply(&mut table, &holder, owner);
            listed.insert(holder.key);
        }
    }
    // A committed branch that its database lists as prepared again is in no block: only the share
    // that commits it knows of it.
    let is_heard_of = |key: &str| match epoch_in(key).filter(|_| key.starts_with(BRANCH)) {
        Some(epoch) => answered.contains(&epoch) || map.has_ended(RunId { epoch, number: 0 }),
        None => heard_of.holds(gid_in(key)),
    };
    for key in before.iter().filter(|key| !listed.contains(*key) && is_heard_of(key)) {
        table.remove(key);
    }
    serial.is_used.store(!table.members.is_empty(), Ordering::Release);
    heard_of
}
