//! Access to the partition, the log and the callers, for all parts of a node.

use std::sync::{Arc, atomic::Ordering};

use futures_util::future::join_all;
use handfast_core::{
    id::{BranchId, RequestId, RunId},
    transaction::{Answer, Branch, Index, Input, Live, Saved, Transaction},
};
use handfast_log::{LogError, LogReader};
use handfast_runtime::Addressed;
use handfast_wire as wire;
use tokio::sync::oneshot;

use super::{
    Coordinator, Inner,
    model::{
        requests::{Begin, Rejected},
        view,
    },
    runs::{
        callers::{MachineResponse, ViewWithAttempts},
        table::OpenRun,
    },
};
use crate::{host::Partition, members::Members};

/// Most reads of the log at once. Each has a thread, and a backlog would start hundreds.
pub(crate) const READS_MAX: usize = 16;

impl Coordinator {
    /// The time for all that a transaction sees, in ms since 1970. It follows the test clock.
    pub fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.inner.is_stopping()
    }
}

impl Inner {
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// The time for all that a transaction sees, in ms since 1970. It follows the test clock.
    pub(crate) fn now_ms(&self) -> u64 {
        self.driver.clock().now_ms()
    }

    /// The other nodes, if transactions are spread over them.
    pub(crate) fn members(&self) -> Option<&Members> {
        self.ownership.members()
    }

    /// Whether this coordinator answers for a gid. The owner of a spread storage holds none.
    pub(crate) fn holds(&self, gid: &str) -> bool {
        self.members().is_none_or(|members| members.holding.holds(gid))
    }

    /// The blocks whose open transactions are all in memory here.
    pub(crate) fn held_blocks(&self) -> handfast_core::share::Blocks {
        self.members().map_or(handfast_core::share::Blocks::ALL, |members| members.holding.blocks())
    }

    /// Whether a transaction may begin here under a gid.
    pub(crate) fn takes_new(&self, gid: &str) -> bool {
        self.members().is_none_or(|members| members.holding.takes_new(gid))
    }

    /// Refuses a transaction that must not get a machine.
    pub(crate) fn check_takes(&self, begin: &Begin) -> Result<(), Rejected> {
        if self.is_stopping() || !self.takes_new(&begin.gid) {
            return Err(Rejected::Stopping);
        }
        if begin.isolation == Some(wire::TransactionIsolation::Snapshot) {
            return Err(Rejected::WrongState("a snapshot is read by `Transactions::begin`".into()));
        }
        Ok(())
    }

    /// Lets effects leave.
    pub(crate) fn allow_effects(&self) {
        self.effects_allowed.get_or_init(|| ());
    }

    /// Starts `work` in a task, which goes on if the returned future is dropped. The result is
    /// `None` if the node was closed before, or the task panicked.
    pub(crate) fn in_task<T, W>(&self, work: W) -> impl Future<Output = Option<T>> + use<T, W>
    where
        T: Send + 'static,
        W: Future<Output = T> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.tasks.spawn(async move { drop(sender.send(work.await)) });
        async { result.await.ok() }
    }

    /// The API's view of a transaction; `None` if its machine knows nothing.
    pub(crate) fn view(&self, gid: &str, saved: &Saved, live: &Live) -> Option<wire::Transaction> {
        let mut view = view::transaction(gid, &self.cluster, saved, live)?;
        if saved.known.as_ref().is_some_and(|known| self.loss.holds(gid, known.run)) {
            // The lost part of the log may hold a later decision.
            view.outcome = wire::Outcome::Unknown;
        }
        view.locks = self.locks_of(gid);
        self.add_waits(&mut view, saved, live);
        saved.known.iter().for_each(|known| self.add_cures(&mut view, known));
        Some(view)
    }

    /// Adds the outputs that only the participants know: the places of appended events. This waits
    /// for their commit, so that the caller's next append cannot come before them.
    pub(crate) async fn add_outputs(self: &Arc<Self>, view: &mut wire::Transaction) {
        self.wait_for_release(view).await;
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

    /// Runs a function on the partition, between two turns.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Partition<Transaction>) -> T + Send + 'static,
    ) -> Result<T, Rejected> {
        Ok(self.driver.ask(question).await?)
    }

    /// Runs a function on the log's read side, on a thread that may block.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&dyn LogReader) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Rejected> {
        let (reader, turn) = (Arc::clone(&self.reader), Arc::clone(&self.reads).acquire_owned());
        let turn = turn.await.map_err(|_| Rejected::Stopping)?;
        let read = self.tasks.blocking(move || {
            let _turn = turn;
            question(&*reader)
        });
        Ok(read.await.ok_or(Rejected::Stopping)??)
    }

    /// Forgets a run that has ended, or never began.
    pub(crate) fn forget(&self, run: RunId) -> Option<OpenRun> {
        let open = self.runs.remove(run);
        self.spans.forget(run);
        if open.as_ref().is_none_or(OpenRun::may_queue) {
            self.admission.closed(run);
            self.sessions.end(run);
        }
        open
    }

    pub(crate) fn send(&self, gid: &Arc<str>, input: Input) {
        self.driver.send_internal(Addressed { stream: Arc::clone(gid), input, fresh: false });
    }

    /// Whether a new transaction has only one branch, and its participant can prove how that ended.
    pub(crate) fn commits_in_one_phase(&self, branches: &[Branch]) -> bool {
        matches!(branches, [only] if self.resources[&only.resource].participant.one_phase())
    }

    pub(crate) fn branch_id(&self, run: RunId, index: Index) -> BranchId {
        BranchId { cluster: self.cluster.clone(), run, index }
    }

    /// All that this process knows of a transaction. Its timeline is in the log.
    pub(crate) fn shown(&self, gid: &str, saved: &Saved, live: &Live) -> Option<ViewWithAttempts> {
        let mut view = self.view(gid, saved, live)?;
        let known = saved.known.as_ref();
        if let Some(plan) = known.and_then(|known| known.plan.as_ref()) {
            view::add_calls(&mut view, plan);
        }
        let run = view::run(saved, live);
        let attempts = run.map(|run| self.runs.attempts(run)).unwrap_or_default();
        Some(ViewWithAttempts { view, attempts })
    }

    pub(crate) fn reply(
        &self,
        request: RequestId,
        answer: Answer,
        known: Option<ViewWithAttempts>,
    ) {
        if self.ownership.why_inactive_now().is_some() {
            // Another node may have decided otherwise, so the outcome is not known.
            return self.callers.leave(request);
        }
        self.metrics.answered(&answer);
        self.callers.answer(request, Ok(MachineResponse { answer, known: known.map(Box::new) }));
    }
}
