//! Keeps one order among the lines of a spread cluster, where each share has its own runs.
//!
//! The owner gives out the places. Before a share's first run waits at its locks, the share asks
//! all shares for their first runs. That question also wakes a share whose run is earlier. While a
//! block has no holder, nobody knows its runs, so no run begins.

use std::{sync::Arc, time::Duration};

use handfast_core::key_line::{PlacedRun, RunsAhead};
use handfast_node_base::{
    platform::cluster::{
        node_calls::{Call, Members, To},
        scatter_gather::{Part, gather, part},
    },
    problem::Problem,
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::{
    CountRunsAhead,
    key_lines::{LineClaims, SagaKey},
    lines::LockNames,
};
use crate::{
    isolation::{Isolation, NamedLocks},
    model::Rejected,
};

/// How long a share waits for the owner before it does without.
const OWNER_WITHIN: Duration = Duration::from_secs(1);

/// Asks the owner for the place of a new queued run.
#[derive(Serialize, Deserialize)]
pub(crate) struct NextPlace {}

impl Call for NextPlace {
    const NAME: &'static str = "next-place";
    const MAY_REPEAT: bool = true;
    type Response = u64;
}

/// Asks a share for the first run of a line.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FirstInLine {
    locks: LockNames,
    /// That of the asking share; `None` if it has no run left.
    first: Option<PlacedRun>,
}

impl Call for FirstInLine {
    const NAME: &'static str = "first-in-line";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

/// Asks the owner who holds one of these locks.
#[derive(Serialize, Deserialize)]
pub(crate) struct FindLockHolder {
    locks: Vec<String>,
}

impl Call for FindLockHolder {
    const NAME: &'static str = "find-lock-holder";
    const MAY_REPEAT: bool = true;
    type Response = Option<String>;
}

/// Asks a share for a run that has a slot of a line.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct FindSlotHolder {
    line: SagaKey,
}

impl Call for FindSlotHolder {
    const NAME: &'static str = "find-slot-holder";
    const MAY_REPEAT: bool = true;
    type Response = Part;
}

impl FindSlotHolder {
    pub(crate) fn at(&self, isolation: &Isolation) -> Option<Arc<str>> {
        isolation.run_queues.queued.lock().by_key.run_with_slot(&self.line)
    }
}

impl NextPlace {
    pub(crate) fn at(self, isolation: &Isolation) -> u64 {
        isolation.run_queues.queued.lock().next_place(isolation.role.time_of_day_ms())
    }
}

impl FirstInLine {
    pub(crate) async fn at(
        self,
        isolation: &Isolation,
        members: &Members,
    ) -> Result<Part, Problem> {
        let first = async {
            if isolation.runs.table().has_unread_queued_runs() {
                return Err(Rejected::Busy.into());
            }
            let lines = &mut isolation.run_queues.queued.lock().by_locks;
            Ok(lines.compare_first(&self.locks, self.first.as_ref()))
        };
        part(members, first).await
    }
}

impl FindLockHolder {
    pub(crate) async fn at(self, isolation: &Isolation) -> Result<Option<String>, Problem> {
        let NamedLocks::Here(locks) = &isolation.locks else { return Ok(None) };
        for name in self.locks {
            if let Some(holder) = locks.held(&Arc::from(name), 0).await?.holders.into_iter().next()
            {
                return Ok(Some(holder.owner));
            }
        }
        Ok(None)
    }
}

impl Isolation {
    /// Without the owner, the cluster's clock gives the place, and the run exists all the same.
    pub(super) async fn next_place(&self) -> u64 {
        let own = NextPlace {}.at(self);
        let Some(members) = self.locks.members() else { return own };
        let given = timeout(OWNER_WITHIN, members.call(To::Owner, NextPlace {})).await;
        given.ok().and_then(Result::ok).unwrap_or(own)
    }

    pub(super) async fn is_first_of_all_nodes(
        &self,
        locks: &LockNames,
        own: &PlacedRun,
    ) -> Result<bool, Rejected> {
        let Some(members) = self.locks.members() else { return Ok(true) };
        let call = FirstInLine { locks: Arc::clone(locks), first: Some(own.clone()) };
        let all = Box::pin(gather::<_, Option<PlacedRun>>(members, call)).await;
        if !all.missing.is_empty() {
            return Err(Rejected::Busy);
        }
        Ok(all.found().flatten().all(|other| *own <= other))
    }

    /// For each claim of each line, the runs ahead of it; `None` if a block has no holder now.
    pub(super) async fn count_at_all_shares(
        &self,
        lines: &Arc<[LineClaims]>,
    ) -> Option<Vec<Vec<RunsAhead>>> {
        let call = CountRunsAhead { lines: Arc::clone(lines) };
        let all = Box::pin(gather::<_, Vec<Vec<RunsAhead>>>(self.locks.members()?, call)).await;
        if !all.missing.is_empty() {
            return None;
        }
        let zeros = |line: &LineClaims| vec![RunsAhead::default(); line.claims.len()];
        let mut sums = Vec::from_iter(lines.iter().map(zeros));
        for of_share in all.found() {
            for (sums, counts) in sums.iter_mut().zip(of_share) {
                sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            }
        }
        Some(sums)
    }

    /// Wakes the shares that have waited for a line whose last run here has left.
    pub(super) async fn leave_line(&self, locks: &LockNames, is_awaited: bool) {
        if let Some(members) = self.locks.members().filter(|_| is_awaited) {
            let call = FirstInLine { locks: Arc::clone(locks), first: None };
            Box::pin(gather::<_, Option<PlacedRun>>(members, call)).await;
        }
    }

    /// Adds behind whom a queued run waits, if that can be found out now.
    pub(crate) async fn add_run_ahead(&self, saga: &str, gid: &str, queued: &mut wire::QueuedRun) {
        if queued.delayed_until_ms.is_some_and(|at_ms| at_ms > self.runs.now_ms()) {
            return;
        }
        let find = async {
            let line =
                queued.key.as_deref().map(|key| SagaKey { saga: saga.into(), key: key.into() });
            if let Some(line) = line.filter(|_| self.has_concurrency(saga))
                && let Some(holder) = self.slot_holder(line, gid).await
            {
                return Some(holder.to_string());
            }
            let call = || FindLockHolder { locks: queued.locks.clone() };
            self.role.run_at_owner(call(), call().at(self)).await.ok().flatten()
        };
        queued.behind = Box::pin(timeout(OWNER_WITHIN, find)).await.ok().flatten();
    }

    /// Another run that has a slot of the line, unless `gid` has one too.
    async fn slot_holder(&self, line: SagaKey, gid: &str) -> Option<Arc<str>> {
        if self.run_queues.queued.lock().by_key.has_slot(&line, gid) {
            return None;
        }
        let call = FindSlotHolder { line };
        let Some(members) = self.role.ownership().members() else { return call.at(self) };
        let all = gather::<_, Option<Arc<str>>>(members, call).await;
        all.found().flatten().find(|holder| **holder != *gid)
    }
}
