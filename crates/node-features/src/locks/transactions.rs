//! Takes and releases the locks that a transaction names, for the coordinator. The transaction
//! holds them from before its first branch until it has ended at every resource.
//!
//! Such locks have no TTL, since they must not expire while a branch is in doubt. The log of locks
//! records who holds them, so that they outlast a restart.

use std::{collections::HashMap, sync::Arc, time::Duration};

use handfast_core::lock::{Answer, Mode, Saved, Wanted};
use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_wire as wire;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::{sync::oneshot, time::Instant};

use super::service::Locks;

/// A lock that a transaction holds.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The lock's name.
    pub lock: Arc<str>,
    /// The fencing token of the lease.
    pub token: u64,
    /// The start of the node, or the attempt of the share, that has asked for it.
    pub asker: LockRequester,
}

/// Identifies the start of a node, or the attempt of a cluster's share, that has asked for a
/// transaction's locks. It is encoded in the name of the request, and so is stored in the log.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockRequester {
    /// The start of the node, or the epoch of the share.
    pub epoch: u32,
    /// The number of the attempt within that share; 0 without shares.
    pub number: u64,
}

impl LockRequester {
    fn new_request(self) -> Box<str> {
        let Self { epoch, number } = self;
        let id = uuid::Uuid::now_v7();
        if number == 0 { format!("{epoch}.{id}") } else { format!("{epoch}.{id}.{number}") }.into()
    }

    fn of(request: &str) -> Self {
        let mut parts = request.split('.');
        let epoch = parts.next().and_then(|epoch| epoch.parse().ok()).unwrap_or(0);
        Self { epoch, number: parts.nth(1).and_then(|number| number.parse().ok()).unwrap_or(0) }
    }
}

/// The locks that transactions hold, by gid.
#[derive(Default)]
pub(super) struct Holders(Mutex<HashMap<Box<str>, Vec<Held>>>);

/// Locks for a transaction that has not begun. Dropped, they are released, unless it has begun.
pub struct Taken {
    locks: Locks,
    gid: Box<str>,
    asker: LockRequester,
    held: Vec<Held>,
}

/// Why a lock was refused. The request has no effect.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refused {
    /// Others hold it.
    #[error("lock {:?} is held{}", .0.name, by(.0))]
    Held(wire::LockHeld),
    /// The request was chosen as the victim of a deadlock.
    #[error("owners wait for each other: {0}")]
    Deadlock(String),
    /// Too many wait for it, or the node is stopping.
    #[error("lock {0:?} cannot be taken now")]
    Busy(Arc<str>),
    /// Nobody can take it.
    #[error("the records of lock {0:?} are damaged")]
    Damaged(Arc<str>),
}

fn by(held: &wire::LockHeld) -> String {
    match held.holders.first() {
        Some(holder) if holder.transaction => format!(" by transaction {:?}", holder.owner),
        Some(holder) => format!(" by {:?}", holder.owner),
        // It was released in the meantime.
        None => String::new(),
    }
}

impl From<Refused> for Problem {
    fn from(refused: Refused) -> Self {
        let detail = refused.to_string();
        match refused {
            Refused::Held(held) => Self::new(&codes::LOCK_HELD, detail).lock(held),
            Refused::Deadlock(_) => Self::new(&codes::LOCK_DEADLOCK, detail),
            Refused::Busy(_) => Self::new(&codes::BUSY, detail),
            Refused::Damaged(_) => Self::new(&codes::DAMAGED, detail),
        }
    }
}

impl Locks {
    /// Takes locks for a transaction, in the order of their names, and waits for all of them
    /// together at most so long.
    ///
    /// This goes on if the returned future is dropped. The locks are then released.
    pub async fn take(
        &self,
        gid: &str,
        asker: LockRequester,
        names: &[Arc<str>],
        wait: Duration,
    ) -> Result<Taken, Refused> {
        let taken = Taken { locks: self.clone(), gid: gid.into(), asker, held: Vec::new() };
        let mut names = names.to_vec();
        names.sort_unstable();
        names.dedup();
        let first = names.first().cloned().unwrap_or_default();
        let until = Instant::now() + wait;
        let (done, taking) = oneshot::channel();
        self.tasks().spawn_unboxed(async move { drop(done.send(taken.fill(names, until).await)) });
        // The task ends early only if the node closes. It outlasts a store that is down.
        let taken = self.ownership().unless_down(taking).await;
        taken.and_then(Result::ok).unwrap_or(Err(Refused::Busy(first)))
    }

    /// The names of the locks that a transaction holds.
    pub fn held_by(&self, gid: &str) -> Vec<String> {
        let held = self.holders().lock();
        held.get(gid).into_iter().flatten().map(|held| (*held.lock).into()).collect()
    }

    /// Releases the locks of a transaction that has ended everywhere.
    pub fn ended(&self, gid: &str) {
        let held = self.holders().lock().remove(gid);
        for Held { lock, token, .. } in held.into_iter().flatten() {
            self.release_later(&lock, token);
        }
    }

    /// Releases those of these leases that a transaction still holds.
    pub(super) fn release_of(&self, gid: &str, ended: &[Held]) {
        let mut all = self.holders().lock();
        let Some(held) = all.get_mut(gid) else { return };
        for Held { lock, token, .. } in held.extract_if(.., |held| ended.contains(held)) {
            self.release_later(&lock, token);
        }
        if held.is_empty() {
            all.remove(gid);
        }
    }

    /// After a start of the node: releases the locks of transactions that need none any more, by
    /// their gid and the start in which they began.
    pub fn release_unneeded(&self, mut needs: impl FnMut(&str, u32) -> bool) {
        let all: Vec<_> = {
            let held = self.holders().lock();
            held.iter()
                .filter_map(|(gid, held)| Some((gid.clone(), held.first()?.asker.epoch)))
                .collect()
        };
        all.iter().filter(|(gid, epoch)| !needs(gid, *epoch)).for_each(|(gid, _)| self.ended(gid));
    }
}

impl Taken {
    async fn fill(mut self, names: Vec<Arc<str>>, until: Instant) -> Result<Self, Refused> {
        let mut requests = Vec::new();
        let mut has_waited = false;
        for lock in names {
            let left = until.saturating_duration_since(Instant::now());
            let wanted = Wanted {
                request: self.asker.new_request(),
                owner: self.gid.clone(),
                mode: Mode::Exclusive,
                ttl_ms: None,
                delay_ms: 0,
            };
            let wait_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            match self.locks.ask_until_answered(&lock, wanted.clone(), wait_ms).await {
                Ok(Answer::Granted { token, waited_ms, .. }) => {
                    has_waited |= waited_ms > 0;
                    requests.push((Arc::clone(&lock), wanted));
                    self.held.push(Held { lock, token, asker: self.asker });
                }
                Ok(Answer::Held { place }) => {
                    let held = self.locks.held(&lock, place).await;
                    return Err(held.map_or(Refused::Busy(lock), Refused::Held));
                }
                Ok(Answer::Deadlock { cycle }) => return Err(Refused::Deadlock(cycle)),
                Err(NotAsked::Damaged) => return Err(Refused::Damaged(lock)),
                Ok(_) | Err(_) => return Err(Refused::Busy(lock)),
            }
        }
        // While it waited, an operator may have taken away a lock that it had already. The same
        // request gets the same lease, or the answer that it has ended.
        for (lock, wanted) in requests.into_iter().filter(|_| has_waited) {
            if !matches!(self.locks.ask_for(&lock, wanted, 0).await, Ok(Answer::Granted { .. })) {
                return Err(Refused::Busy(lock));
            }
        }
        Ok(self)
    }

    /// From now on the locks are released when the transaction has ended.
    pub fn keep(&self) {
        let mut holders = self.locks.holders().lock();
        holders.entry(self.gid.clone()).or_default().extend(self.held.iter().cloned());
    }

    /// Leaves the release to the share that holds the transaction.
    pub(super) fn hand_out(mut self) -> Vec<Held> {
        self.keep();
        std::mem::take(&mut self.held)
    }

    /// The transaction has begun.
    pub fn begun(mut self) {
        self.held.clear();
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        for Held { lock, token, .. } in self.held.drain(..) {
            self.locks.holders().forget(&lock, &[token]);
            self.locks.release_later(&lock, token);
        }
    }
}

impl Holders {
    /// The holders in the log.
    pub(super) fn of<'a>(locks: impl Iterator<Item = (&'a Arc<str>, &'a Saved)>) -> Self {
        let mut held = HashMap::<_, Vec<_>>::new();
        for (lock, saved) in locks {
            for lease in saved.leases.iter().filter(|lease| lease.wanted.ttl_ms.is_none()) {
                let Wanted { owner: gid, request, .. } = &lease.wanted;
                let lock = Arc::clone(lock);
                let token = lease.token;
                let asker = LockRequester::of(request);
                held.entry(gid.clone()).or_default().push(Held { lock, token, asker });
            }
        }
        Self(Mutex::new(held))
    }

    /// Forgets leases that have ended otherwise.
    pub(super) fn forget(&self, lock: &str, tokens: &[u64]) {
        self.lock().retain(|_, held| {
            held.retain(|held| *held.lock != *lock || !tokens.contains(&held.token));
            !held.is_empty()
        });
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, HashMap<Box<str>, Vec<Held>>> {
        self.0.lock()
    }
}
