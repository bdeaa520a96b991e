//! Builds the API's view of a transaction, and sends responses to waiting callers. `model` can show
//! only the machine's state, so this file adds the facts that only the running process has: locks,
//! waits, attempts and hints. It also hides credentials, and withholds an outcome that this node
//! cannot be sure of. `dispatch` and `api` call it.

use std::sync::Arc;

use futures_util::future::join_all;
use handfast_core::{
    id::{BranchId, RequestId},
    transaction::{Answer, Live, Saved},
};
use handfast_wire as wire;

use super::Execution;
use crate::{
    model::{Rejected, view},
    runs::{TransactionAnswer, ViewWithAttempts},
};

impl Execution {
    /// The API's view of a transaction; `None` if its machine knows nothing.
    pub(crate) fn view(&self, gid: &str, saved: &Saved, live: &Live) -> Option<wire::Transaction> {
        let mut view = view::transaction(gid, self.runs.cluster(), saved, live)?;
        if saved.known.as_ref().is_some_and(|known| self.runs.loss().holds(gid, known.run)) {
            // The lost part of the log may hold a later decision.
            view.outcome = wire::Outcome::Unknown;
            view.queued.iter_mut().for_each(|queued| queued.on_hold = true);
        }
        view.locks = self.isolation.named_locks().held_by(gid);
        self.add_waits(&mut view, saved, live);
        self.hide_credentials_in_outputs(&mut view);
        saved.known.iter().for_each(|known| self.add_cures(&mut view, known));
        Some(view)
    }

    /// The view of a transaction with its calls and attempts, but without its timeline, which is in
    /// the log.
    pub(crate) fn shown(&self, gid: &str, saved: &Saved, live: &Live) -> Option<ViewWithAttempts> {
        let mut view = self.view(gid, saved, live)?;
        let known = saved.known.as_ref();
        if let Some(plan) = known.and_then(|known| known.plan.as_ref()) {
            view::add_calls(&mut view, plan);
        }
        let run = view::run(saved, live);
        let mut attempts = run.map(|run| self.runs.table().attempts(run)).unwrap_or_default();
        // A call that only waits for a worker is no attempt yet.
        attempts.retain(|attempt| {
            let branch = view.branches.get(usize::from(attempt.branch));
            let waiting = branch.filter(|it| it.waits_for.is_some() && attempt.took_ms().is_none());
            waiting.and_then(|it| self.awaited_worker(gid, &it.resource, attempt.branch)).is_none()
        });
        Some(ViewWithAttempts { view, attempts })
    }

    /// Adds the outputs that only the participants know: the places of appended events. This waits
    /// for their commit, so that the caller's next append cannot come before them.
    pub(crate) async fn add_outputs(self: &Arc<Self>, view: &mut wire::Transaction) {
        self.isolation.named_locks().wait_for_release(view).await;
        if view.outcome != wire::Outcome::Committed {
            return;
        }
        let commits = |branch: &&mut wire::BranchView| {
            use wire::BranchState::{Finished, InDoubt};
            branch.output.is_none() && matches!(branch.state, InDoubt | Finished)
        };
        let add = async |branch: &mut wire::BranchView| {
            if let Some(resource) = self.resources.get(&branch.resource)
                && let Some(id) = BranchId::parse(&branch.id)
                && let Ok(Some(output)) = resource.participant.output(id).await
            {
                branch.output = serde_json::from_str(&output).ok();
            }
        };
        let mut all = Vec::new();
        for branch in view.branches.iter_mut().filter(commits) {
            all.push(add(branch));
        }
        join_all(all).await;
    }

    pub(crate) fn reply(
        &self,
        request: RequestId,
        answer: Answer,
        known: Option<ViewWithAttempts>,
    ) {
        if self.role.ownership().why_inactive_now().is_some() {
            // Another node may have decided otherwise, so the outcome is not known.
            return self.runs.callers().leave(request);
        }
        self.telemetry.metrics().answered(&answer);
        self.runs
            .callers()
            .answer(request, Ok(TransactionAnswer { answer, known: known.map(Box::new) }));
    }

    /// The transaction as it is now, if it ever began.
    pub(crate) async fn repeated_view(
        &self,
        gid: &str,
        fingerprint: &str,
    ) -> Result<Option<wire::Transaction>, Rejected> {
        let Some((saved, live)) = self.runs.look(gid).await? else { return Ok(None) };
        if view::fingerprint(&saved, &live).is_some_and(|begun| begun != fingerprint) {
            return Err(Rejected::OtherContent);
        }
        Ok(self.view(gid, &saved, &live))
    }

    pub(crate) async fn known_view(&self, gid: &str) -> Option<wire::Transaction> {
        let (saved, live) = self.runs.look(gid).await.ok()??;
        self.view(gid, &saved, &live)
    }
}
