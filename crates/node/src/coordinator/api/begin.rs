//! The way of a checked request to its machine, and of the answer back.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use handfast_core::{
    machine::{Machine as _, Output},
    transaction::{AckWhen, Answer, Branch, Input, Live, Saved, Transaction},
    work::Work,
};
use handfast_runtime::{Addressed, Waiting, stop_point};
use handfast_wire as wire;

use crate::coordinator::{
    Coordinator, Inner,
    model::{
        checks::Trace,
        requests::{Begin, Rejected},
        view,
    },
    runs::callers::{CallerResult, MachineResponse, ResponseDetail, TrackedRequest},
};

/// For how many turns a request without an answer is looked for. A look can overtake requests in a
/// long queue.
const LOOKS_MAX: usize = 64;

/// A request that was sent to its machine.
struct SentRequest<'a> {
    waiting: Waiting<ResponseDetail, CallerResult>,
    tracked: TrackedRequest<'a>,
}

impl<'a> SentRequest<'a> {
    fn new(inner: &'a Inner) -> Self {
        let waiting = inner.callers.wait(ResponseDetail::Outcome);
        Self { tracked: inner.recorded.track(waiting.request), waiting }
    }
}

impl Coordinator {
    /// Runs a transaction. Answers when it is decided or applied, or with outcome `unknown` when
    /// the wait is over. A request with a known gid and the same content attaches to that
    /// transaction. The state `preparing` without any branch means that it may not have begun.
    ///
    /// # Errors
    /// Nothing has happened.
    pub async fn begin(&self, begin: Begin) -> Result<wire::Transaction, Rejected> {
        self.begin_under(begin, &Trace::default()).await
    }

    /// As [`Coordinator::begin`], with its spans under the caller's trace.
    pub(crate) async fn begin_under(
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
        let request = SentRequest::new(inner);
        let rows = has_rows.then(|| inner.results.collect(run));
        let names: Vec<String> = branches.iter().map(|branch| branch.name.clone()).collect();
        let ack = ack_when(begin.ack);
        let has_outputs = begin.terms.is_some() || appends(&branches);
        let protocol = terms.map(|terms| terms.protocol(&inner.cluster, run, &gid, &branches));
        let input = Input::Begin(handfast_core::transaction::Begin {
            request: request.waiting.request,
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
            self.outcome(&gid, request, begin.wait_ms, ack, &begin.fingerprint).await?;
        if has_outputs && transaction.branches.is_empty() && transaction != view::unknown(&gid) {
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

    /// Waits for the answer, or returns the current state when the wait is over. The request is
    /// queued, so from here on only the machine itself can refuse it: no other error may be
    /// reported as a refusal.
    async fn outcome(
        &self,
        gid: &Arc<str>,
        SentRequest { mut waiting, tracked }: SentRequest<'_>,
        wait_ms: u64,
        ack: AckWhen,
        fingerprint: &str,
    ) -> Result<wire::Transaction, Rejected> {
        // The log of a fenced node is not the one that counts.
        let unanswered = || match tracked.is_recorded() && !self.inner.ownership.is_fenced() {
            true => view::recorded(gid),
            false => view::unknown(gid),
        };
        let mut answer = match wait_ms {
            0 => (&mut waiting).now_or_never(),
            _ => tokio::time::timeout(Duration::from_millis(wait_ms), &mut waiting).await.ok(),
        };
        for _ in 0..LOOKS_MAX {
            let is_stuck = match answer {
                // The partition ended without an answer: whether it was decided is not known.
                Some(None) => break,
                // The current state says more than this answer.
                Some(Some(Ok(MachineResponse { answer: Answer::Stuck, .. }))) => true,
                Some(Some(told)) => return answer_view(gid, told?, ack),
                None => false,
            };
            let has_looked = match self.known(gid, fingerprint).await {
                Err(Rejected::OtherContent) => return Err(Rejected::OtherContent),
                Ok(Some(mut view)) => {
                    if ack == AckWhen::Applied && view.outcome == wire::Outcome::Committed {
                        view.outcome = wire::Outcome::Unknown;
                    }
                    return Ok(view);
                }
                _ if is_stuck => return view::answered(gid, Answer::Stuck, ack),
                looked => looked.is_ok(),
            };
            answer = (&mut waiting).now_or_never();
            if answer.is_none() && !has_looked {
                break;
            }
        }
        Ok(unanswered())
    }

    /// The saga of which a transaction is a run, as `name@version`, and its fingerprint.
    ///
    /// # Errors
    /// The node cannot look now, or the transaction is about to begin.
    pub(crate) async fn saga_of(&self, gid: &str) -> Result<Option<(String, String)>, Rejected> {
        self.check_begun(gid).await?;
        let Some((saved, live)) = self.look(gid).await? else { return Ok(None) };
        let recorded = saved.known.as_ref().and_then(|known| known.plan.as_ref());
        let plan = recorded.or_else(|| live.voting.as_ref()?.plan.as_ref());
        let saga = plan.and_then(|plan| plan.terms.saga.clone());
        Ok(saga.zip(view::fingerprint(&saved, &live).map(str::to_owned)))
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

fn answer_view(
    gid: &str,
    MachineResponse { answer, known }: MachineResponse,
    ack: AckWhen,
) -> Result<wire::Transaction, Rejected> {
    // A refusal holds whatever the transaction does.
    let answered = view::answered(gid, answer, ack)?;
    let branches = match known.map(|known| known.view) {
        // The answer alone would not say what it waits for.
        Some(view) if !view.waiting.is_empty() && view.reason.is_none() => return Ok(view),
        view => view.map(|view| view.branches).unwrap_or_default(),
    };
    Ok(wire::Transaction { branches, ..answered })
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
