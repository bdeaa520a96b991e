//! The way of a checked request to its machine, and of the answer back.

use std::sync::Arc;

use handfast_core::{
    machine::{Machine as _, Output},
    transaction::{AckWhen, Branch, Input, Live, Saved, Transaction},
    work::Work,
};
use handfast_runtime::{Addressed, stop_point};
use handfast_wire as wire;

use super::{Begin, Coordinator, Rejected, callers::Wants, checks::Trace};

impl Coordinator {
    /// Runs a transaction. Answers when it is decided or applied, or with outcome `unknown` when
    /// the wait is over. A request with a known gid and the same content attaches to that
    /// transaction.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn begin(&self, begin: Begin) -> Result<wire::Transaction, Rejected> {
        self.begin_under(begin, &Trace::default()).await
    }

    /// As [`Coordinator::begin`], with its spans under the caller's trace.
    pub(super) async fn begin_under(
        &self,
        mut begin: Begin,
        trace: &Trace,
    ) -> Result<wire::Transaction, Rejected> {
        let (inner, began) = (&self.inner, self.inner.spans.now());
        inner.check_takes(&begin)?;
        let gid: Arc<str> = begin.gid.as_str().into();
        self.check_resources(&begin.branches)?;
        let terms = match inner.protocols.agree(begin.decide, &begin.branches, &inner.resources) {
            Ok(terms) => terms,
            // A transaction that began when this was possible still has its answer.
            Err(why) => return self.known(&gid, &begin.fingerprint).await?.ok_or(why),
        };
        inner.check_marks(&gid, &begin.branches).await?;
        let taken = self.take_locks(&gid, begin.is_new, &begin.locks).await?;
        let entry = inner.unless_handing_over(self.wait_for_turn(&gid, &mut begin).await)?;
        let under_way = inner.begins_here(&gid)?;
        let run = inner.runs.begin(&gid, Some(&begin)).ok_or(Rejected::Busy)?;
        entry.begun(run);
        inner.spans.begun(run, &begin, trace, began);
        let branches = begin.branches;
        let has_rows = branches.iter().any(|branch| !matches!(branch.planned.work, Work::Calls(_)));
        let mut waiting = inner.callers.wait(Wants::Outcome);
        let rows = has_rows.then(|| inner.results.collect(run));
        let names: Vec<String> = branches.iter().map(|branch| branch.name.clone()).collect();
        let ack = ack_when(begin.ack);
        let has_outputs = begin.terms.is_some() || appends(&branches);
        let protocol = terms.map(|terms| terms.protocol(&inner.cluster, run, &gid, &branches));
        let input = Input::Begin(handfast_core::transaction::Begin {
            request: waiting.request,
            run,
            fingerprint: begin.fingerprint.clone(),
            one_phase: has_rows && inner.commits_in_one_phase(&branches),
            in_order: inner.goes_in_order(&branches),
            branches,
            timeout_ms: begin.timeout_ms,
            ack,
            hold: begin.hold,
            protocol,
            terms: begin.terms,
        });
        inner.metrics.begun();
        stop_point::reach("request_taken");
        let sent = Addressed { stream: Arc::clone(&gid), input, fresh: begin.is_new };
        self.submit(sent, run, taken)?;
        drop(under_way);
        let mut transaction =
            self.outcome(&gid, &mut waiting, begin.wait_ms, ack, &begin.fingerprint).await?;
        if has_outputs && transaction.branches.is_empty() {
            transaction.branches = self.with_outputs(&gid).await.unwrap_or_default();
        }
        inner.add_outputs(&mut transaction).await;
        transaction.results = rows.map(|rows| rows.take(&names)).unwrap_or_default();
        transaction.decide = begin.decide;
        if transaction.outcome == wire::Outcome::Aborted && !begin.is_new {
            self.date_abort(&mut transaction, run).await;
        }
        Ok(transaction)
    }

    /// The branches of a transaction. If it has moved since its answer, they are read from the log.
    async fn with_outputs(&self, gid: &Arc<str>) -> Option<Vec<wire::BranchView>> {
        if let Some(view) = self.known_view(gid).await {
            return Some(view.branches);
        }
        self.inner.members()?;
        let (name, mut saved) = (Arc::clone(gid), Saved::default());
        for entry in self.read(move |reader| reader.stream(&name)).await.ok()? {
            Transaction::apply(&mut saved, &serde_json::from_str(&entry.body).ok()?);
        }
        let mut live = Live::default();
        Transaction::restart(&saved, &mut live, &mut Output::new());
        Some(self.inner.view(gid, &saved, &live)?.branches)
    }
}

fn ack_when(ack: wire::AckWhen) -> AckWhen {
    match ack {
        wire::AckWhen::Decided => AckWhen::Decided,
        wire::AckWhen::Applied => AckWhen::Applied,
    }
}

/// Whether a branch gets its output when it is committed.
fn appends(branches: &[Branch]) -> bool {
    branches.iter().any(|branch| matches!(branch.planned.work, Work::Events(_)))
}
