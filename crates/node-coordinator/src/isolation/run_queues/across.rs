//! Keeps one order among the lines of a spread cluster, where each share has its own runs.
//!
//! The owner gives out the places. Before a share's first run waits at its locks, the share asks
//! all shares for their first runs. That question also wakes a share whose run is earlier. While a
//! block has no holder, nobody knows its runs, so no run begins.

use std::{sync::Arc, time::Duration};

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

use super::lines::{LockNames, PlacedRun};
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

impl NextPlace {
    pub(crate) fn at(self, isolation: &Isolation) -> u64 {
        isolation.run_queues.lines.lock().next_place(isolation.role.time_of_day_ms())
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
            Ok(isolation.run_queues.lines.lock().compare_first(&self.locks, self.first.as_ref()))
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

    /// Wakes the shares that have waited for a line whose last run here has left.
    pub(super) async fn leave_line(&self, locks: &LockNames, is_awaited: bool) {
        if let Some(members) = self.locks.members().filter(|_| is_awaited) {
            let call = FirstInLine { locks: Arc::clone(locks), first: None };
            Box::pin(gather::<_, Option<PlacedRun>>(members, call)).await;
        }
    }

    /// Adds who holds the locks of a queued run, if that can be found out now.
    pub(crate) async fn add_lock_holder(&self, queued: &mut wire::QueuedRun) {
        let call = || FindLockHolder { locks: queued.locks.clone() };
        let found = timeout(OWNER_WITHIN, self.role.run_at_owner(call(), call().at(self)));
        queued.behind = Box::pin(found).await.ok().and_then(Result::ok).flatten();
    }
}
