//! Stores a new transaction's labels, and reads a transaction's details: its labels, failures and
//! restarts.
//!
//! Labels let users find a transaction without its gid, for example by a customer's id. They are
//! stored with the transaction's start, so a request whose start is not recorded is refused if it
//! has labels. Until the store is migrated, labels are dropped with one warning, and transactions
//! still run.

use handfast_core::transaction::{Known, Live, Saved};
use handfast_node_base::{
    platform::scope::Hide as _,
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{Api, scoped::ScopedApi};
use crate::model::{Begin, Rejected, replay, view::details};

/// Why labels do not work yet, and the cure.
pub(super) const NOT_MIGRATED: &str = "the store is not migrated yet: upgrade all nodes, and if \
    they may not change its schema, run the SQL of `handfast store schema --migrate`";

impl Api {
    /// Adds checked labels to a new transaction. Labels are outside the request's fingerprint, so a
    /// repeated request keeps the first labels.
    pub(super) fn add_labels(
        &self,
        begin: &mut Begin,
        checked: wire::Labels,
    ) -> Result<(), Problem> {
        if checked.is_empty() {
            return Ok(());
        }
        let Some(terms) = &mut begin.terms else {
            let detail = "`labels`: a transaction whose branches all prepare at once keeps none";
            let cure = "Give it a `deadline`, so that its start is recorded, or leave them out.";
            return Err(Problem::new(&codes::BAD_LABEL, detail).cure(cure));
        };
        if self.is_migrated() {
            terms.labels = checked.into_iter().collect();
        } else {
            self.dropped_labels_warning.call_once(|| {
                tracing::warn!("transactions run without their labels, because {NOT_MIGRATED}");
            });
        }
        Ok(())
    }

    /// The state of a transaction from its machine, or from the log if another node holds it.
    async fn look_or_replay(&self, gid: &str) -> Result<Option<(Saved, Live)>, Rejected> {
        if self.role.holds(gid) {
            match self.runs.look(gid).await {
                Err(Rejected::Stopping) if !self.role.holds(gid) => {}
                looked => return looked,
            }
        }
        let saved = replay(&self.runs.entries(gid).await?).ok_or(Rejected::Damaged)?;
        let live = details::live_after_restart(&saved);
        Ok(Some((saved, live)))
    }
}

impl ScopedApi<'_> {
    /// Adds a transaction's labels, failures and restarts to its view. One without records has
    /// none.
    pub async fn add_details(self, view: &mut wire::Transaction) -> Result<(), Problem> {
        let gid = &view.gid;
        self.scope.check_name("gid", gid)?;
        let (saved, live) = self.api.look_or_replay(gid).await?.unwrap_or_default();
        let is_in_scope =
            |known: &Known| self.scope.has_transaction(gid, known.saga(), known.own_resources());
        if let Some(known) = saved.known.filter(is_in_scope) {
            details::add_details(view, &known, &live);
            view.step_failures.hide(self.scope);
            if view.outcome == wire::Outcome::Aborted && view.restarted_as.is_none() {
                let later = Box::pin(self.api.later_try(&view.gid)).await?;
                view.later_try = later.filter(|later| self.scope.shows_gid(later));
            }
            view.parent.take_if(|parent| !self.scope.shows_gid(parent));
            if let Some(queued) = &mut view.queued {
                let saga = crate::model::view::saga_name(&known).unwrap_or_default();
                self.api.isolation.add_run_ahead(saga, &view.gid, queued).await;
                queued.behind.take_if(|holder| !self.scope.shows_gid(holder));
            }
        }
        Ok(())
    }
}

/// Checks the labels of a request that begins a transaction, and removes the empty ones.
pub(super) fn check_labels(wanted: &mut wire::BeginTransaction) -> Result<(), Problem> {
    if wanted.labels.is_empty() {
        return Ok(());
    }
    wanted.labels = handfast_saga::labels::checked(std::mem::take(&mut wanted.labels))
        .map_err(|detail| Problem::new(&codes::BAD_LABEL, detail))?;
    if !wanted.labels.is_empty() && wanted.isolation == Some(wire::TransactionIsolation::Snapshot) {
        let detail = "`labels`: a snapshot is not recorded, so it keeps none";
        return Err(Problem::new(&codes::BAD_LABEL, detail).cure("Leave the labels out."));
    }
    Ok(())
}
