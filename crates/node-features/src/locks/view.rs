//! Converts the state of locks to the types of the API: holders, queues, history, and who waits for
//! whom.
//!
//! The state machine's own types are stored in the log, and are kept apart from the API so that
//! either can change alone. `Saved` is a lock's durable state, and `Live` is its state in memory.
//! Long queues are cut off, to limit the size of a response.

use std::{collections::BTreeSet, sync::Arc};

use handfast_core::{
    lock::{End, Ended, Lease, Live, Lock, Mode, Saved, Waiter, Wanted},
    time::Now,
};
use handfast_node_base::platform::partition_host::Partition;
use handfast_wire as wire;

/// Most entries of a queue that are shown.
const QUEUE_MAX: usize = 100;
/// Most holders that are shown to one that waits.
const HOLDERS_MAX: usize = 8;
/// Most waits that are shown.
const WAITS_MAX: usize = 1_000;
pub(super) const PAGE: usize = 100;

/// One lock, with its queue and history.
pub(super) fn shown(name: &str, saved: &Saved, live: &Live, now: Now) -> wire::Lock {
    let queue = live.queue.iter().take(QUEUE_MAX).map(|waiter| self::waiter(waiter, now));
    wire::Lock {
        queue: queue.collect(),
        history: saved.ended.iter().rev().map(past).collect(),
        ..line(name, saved, live, now)
    }
}

/// Why a request did not get the lock. `before` is the number of requests that came before it.
pub(super) fn held(
    partition: &Partition<Lock>,
    name: &str,
    before: usize,
    now: Now,
) -> wire::LockHeld {
    let held = partition.machine(name);
    let leases = held.iter().flat_map(|(saved, live)| {
        saved.leases.iter().take(HOLDERS_MAX).map(|lease| holder(lease, live, now))
    });
    let ends = held.and_then(|(saved, live)| {
        let end = |lease: &Lease| live.ends.get(&lease.token).map(|end| end.saturating_sub(now.ms));
        saved.leases.iter().map(end).collect::<Option<Vec<_>>>()?.into_iter().max()
    });
    wire::LockHeld {
        name: name.into(),
        holders: leases.collect(),
        place: before as u64 + 1,
        expires_in_ms: ends,
    }
}

/// A page of the locks that are held.
pub(super) fn page(
    partition: &Partition<Lock>,
    wire::LockFilter { prefix, contended, after, limit }: &wire::LockFilter,
    now: Now,
) -> wire::LockPage {
    let after = after.as_deref().filter(|after| *after >= prefix.as_str());
    let all = partition.machines_from(after.unwrap_or(prefix));
    let mut found = all
        .filter(|(name, ..)| after != Some(&***name))
        .take_while(|(name, ..)| name.starts_with(prefix.as_str()))
        .filter(|(_, saved, live)| {
            !saved.leases.is_empty() && (!contended || !live.queue.is_empty())
        });
    let limit = limit.unwrap_or(PAGE);
    let page = found.by_ref().take(limit).map(|(name, saved, live)| line(name, saved, live, now));
    let locks: Vec<wire::Lock> = page.collect();
    let last = locks.last().map(|lock| lock.name.clone());
    wire::LockPage { next: last.filter(|_| found.next().is_some()), locks }
}

/// Who waits for whom, for these locks.
pub(super) fn waits(
    partition: &Partition<Lock>,
    locks: BTreeSet<Arc<str>>,
    now: Now,
) -> wire::LockWaits {
    let mut waits = Vec::new();
    for name in locks {
        let Some((saved, live)) = partition.machine(&name) else { continue };
        let holders: Vec<_> =
            saved.leases.iter().take(HOLDERS_MAX).map(|lease| holder(lease, live, now)).collect();
        let room = WAITS_MAX - waits.len();
        waits.extend(live.queue.iter().take(room).map(|waiter| wire::LockWait {
            lock: (*name).into(),
            waiter: self::waiter(waiter, now),
            holders: holders.clone(),
        }));
    }
    waits.sort_by_key(|wait| std::cmp::Reverse(wait.waiter.waiting_ms));
    wire::LockWaits { waits }
}

/// A lock as lists show it.
fn line(name: &str, saved: &Saved, live: &Live, now: Now) -> wire::Lock {
    wire::Lock {
        name: name.into(),
        holders: saved.leases.iter().map(|lease| holder(lease, live, now)).collect(),
        waiting: live.queue.len() as u64,
        queue: Vec::new(),
        history: Vec::new(),
    }
}

fn holder(Lease { token, wanted, lost }: &Lease, live: &Live, now: Now) -> wire::LockHolder {
    let ends = live.ends.get(token).map(|end| end.saturating_sub(now.ms));
    wire::LockHolder {
        owner: (*wanted.owner).into(),
        transaction: is_transaction(wanted),
        token: *token,
        mode: mode(wanted.mode),
        granted_at_ms: token / 1_000,
        expires_in_ms: ends.or(wanted.ttl_ms),
        lost: *lost,
    }
}

fn waiter(Waiter { wanted, callers, .. }: &Waiter, now: Now) -> wire::LockWaiter {
    let since = callers.iter().map(|caller| caller.since).min();
    wire::LockWaiter {
        owner: (*wanted.owner).into(),
        transaction: is_transaction(wanted),
        mode: mode(wanted.mode),
        waiting_ms: since.map(|since| now.ms.saturating_sub(since)),
    }
}

fn past(Ended { token, wanted, end, at, why }: &Ended) -> wire::PastHolder {
    let end = match end {
        End::Released => "released",
        End::Lost | End::Forgotten => "lost",
        End::TakenAway => "taken_away",
    };
    wire::PastHolder {
        owner: (*wanted.owner).into(),
        transaction: is_transaction(wanted),
        token: *token,
        granted_at_ms: token / 1_000,
        ended_at_ms: at / 1_000,
        end: end.into(),
        why: why.as_deref().map(Into::into),
    }
}

fn mode(mode: Mode) -> wire::LockMode {
    match mode {
        Mode::Exclusive => wire::LockMode::Exclusive,
        Mode::Shared => wire::LockMode::Shared,
        Mode::Permits { permits, of } => wire::LockMode::Permits(wire::Permits { permits, of }),
    }
}

fn is_transaction(wanted: &Wanted) -> bool {
    wanted.ttl_ms.is_none()
}
