//! The requests that read several databases as of one moment.
//!
//! A *cut* is a consistent snapshot: each database shows exactly the transactions that were decided
//! before that moment. A snapshot transaction reads a cut at once, while a kept cut stays open so
//! that an application can read it in its own connections. This file checks the requests and their
//! limits; `isolation/cuts.rs` takes the cuts.

use std::collections::BTreeSet;

use handfast_core::limits::BRANCHES_MAX;
use handfast_node_base::{
    platform::{
        cluster::node_calls::Call,
        context::{Permit, Unlimited},
        scope::Hide,
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use tokio::time::{Duration, Instant};

use super::scoped::ScopedApi;
use crate::model::checks::trace::Trace;

/// Forwards a snapshot transaction to the cluster's owner (leader), because only that node takes
/// cuts.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadSnapshot(wire::BeginTransaction);

/// How long a cut is kept if the request does not say it, and at most.
const KEEP_MS: u64 = 60_000;

const KEEP_MS_MAX: u64 = 3_600_000;

impl Call for ReadSnapshot {
    const NAME: &'static str = "read-snapshot";
    const MAY_REPEAT: bool = true;
    type Response = wire::Transaction;
}

impl ScopedApi<'_> {
    /// Takes a consistent cut, and keeps it until it is released or expires. Its id begins with the
    /// first prefix.
    ///
    /// # Errors
    /// The request is wrong, a resource cannot share a snapshot, or no cut is possible now. Nothing
    /// is kept.
    pub async fn take_cut(self, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        wanted.resources.iter().try_for_each(|it| self.scope.check_resource("resources", it))?;
        let mut cut = self.take_checked_cut(wanted).await;
        cut.as_mut().err().into_iter().for_each(|problem| problem.hide(self.scope));
        cut
    }

    async fn take_checked_cut(self, wanted: wire::TakeCut) -> Result<wire::Cut, Problem> {
        self.api.role.ownership().check().await?;
        let rules = self.rules;
        let timeout_ms = rules.timeout("timeout_ms", wanted.timeout_ms)?;
        let timeout = Duration::from_millis(timeout_ms.unwrap_or(rules.timeout_ms));
        let keep_ms = wanted.keep_ms.unwrap_or(KEEP_MS);
        if !(1..=KEEP_MS_MAX).contains(&keep_ms) {
            let detail = format!("`keep_ms` is {keep_ms}; the range is 1 to {KEEP_MS_MAX}");
            let cure = "A cut need only be kept until its connections have joined it.";
            return Err(Problem::new(&codes::TIMEOUT_OUT_OF_RANGE, detail).cure(cure));
        }
        let count = wanted.resources.len();
        if !(1..=BRANCHES_MAX).contains(&count) {
            let detail =
                format!("`resources` has {count} entries; the range is 1 to {BRANCHES_MAX}");
            return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Name the resources."));
        }
        let part = |name: &String| match rules.resources.contains_key(name) {
            true => self.api.isolation.shared_part(name),
            false => Err(rules.unknown_resource(name)),
        };
        let names: BTreeSet<_> = wanted.resources.iter().collect();
        let parts = names.into_iter().map(part).collect::<Result<_, _>>()?;
        self.api
            .isolation
            .keep_cut(self.scope.new_gid(), parts, Instant::now() + timeout, keep_ms)
            .await
    }

    /// Releases a cut, if it is still kept. A cut of other resources is like one that is not kept.
    ///
    /// # Errors
    /// The id is outside the scope, or the node must not act.
    pub async fn release_cut(self, id: &str) -> Result<(), Problem> {
        self.scope.check_name("id", id)?;
        self.api.role.ownership().check_for_open_work().await?;
        self.api.isolation.release_cut(id, self.scope);
        Ok(())
    }

    /// Runs a transaction with the isolation `snapshot`, at the holder of its gid.
    pub(super) async fn read_snapshot(
        self,
        mut wanted: wire::BeginTransaction,
        trace: &Trace,
        permit: &dyn Permit,
    ) -> Result<wire::Transaction, Problem> {
        let begin = self.plan_transaction(wanted.clone(), trace, permit)?;
        self.api.isolation.check_snapshot_gid(&begin).await?;
        wanted.gid = Some(begin.gid.clone());
        let call = ReadSnapshot(wanted);
        self.api.role.run_at_owner(call, self.api.isolation.read_snapshot(begin)).await
    }

    /// Runs at the cluster's owner: reads a snapshot that another node has forwarded.
    pub(crate) async fn read_for_share(
        self,
        ReadSnapshot(wanted): ReadSnapshot,
    ) -> Result<wire::Transaction, Problem> {
        self.api.role.ownership().check().await?;
        let begin = self.plan_transaction(wanted, &Trace::default(), &Unlimited)?;
        self.api.isolation.read_snapshot(begin).await
    }
}
