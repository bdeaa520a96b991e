//! Starts a transaction from a checked request, and waits for its outcome.
//!
//! Before the request goes to the transaction's state machine, it takes its named locks, waits in
//! the admission queue, and gets a run id. Until then, an error means that nothing has happened.
//! Afterwards the transaction may commit, so only the machine may refuse it, and any other failure
//! is reported as the outcome `unknown`. Plain transactions, transactions with sessions and the
//! runs of sagas all start here.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::FutureExt as _;
use handfast_core::{
    id::{RunId, check_name},
    machine::{Machine as _, Output},
    transaction::{AckWhen, Answer, Branch, Input, Live, Transaction, WAITS_BRIEFLY_MS},
    work::Work,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::{Addressed, Waiting, stop_point};
use handfast_wire as wire;

use super::Api;
use crate::{
    isolation::{QueueWatch, locking::TakenLocks},
    leases::may_be_leased,
    model::{
        Begin, Rejected,
        checks::{self, Trace},
        publishes, replay, view,
    },
    runs::{CallerResult, ResponseDetail, Runs, TrackedRequest, TransactionAnswer},
};

/// How often the machine is looked up for a request that has no answer yet. A lookup can overtake
/// requests in a long queue, and then finds nothing.
const LOOKS_MAX: usize = 64;
/// How long a start waits for the record of its queued run, which is the machine's first answer.
const RECORDED_WITHIN_MS: u64 = 1_000;

pub(super) const WAITING_MAX_REACHED: &str =
    "the number of waiting transactions has reached `waiting_max`";

/// A request that was sent to its machine.
struct SentRequest<'a> {
    waiting: Waiting<ResponseDetail, CallerResult>,
    tracked: TrackedRequest<'a>,
}

impl<'a> SentRequest<'a> {
    fn new(runs: &'a Runs) -> Self {
        let waiting = runs.callers().wait(ResponseDetail::WithBranches);
        Self { tracked: runs.recorded().track(waiting.request), waiting }
    }
}

impl Api {
    /// Takes a transaction's locks, sends it to its machine, and waits for the answer. Its spans
    /// are under the caller's trace.
    pub(crate) async fn submit_and_wait(
        &self,
        mut begin: Begin,
        trace: &Trace,
        on_sent: &(dyn Fn() + Sync),
    ) -> Result<wire::Transaction, Rejected> {
        let execution = &self.execution;
        let began = self.telemetry.spans().now();
        self.check_takes(&begin).await?;
        let gid: Arc<str> = begin.gid.as_str().into();
        self.resources.check_known(&begin.branches)?;
        let agreed =
            execution.protocols().choose_protocol(begin.decide, &begin.branches, &self.resources);
        let terms = match agreed {
            Ok(terms) => terms,
            // A transaction that began when this was possible still has its answer.
            Err(why) => return execution.repeated_view(&gid, &begin.fingerprint).await?.ok_or(why),
        };
        self.recovery.check_marks(&begin).await?;
        let taken = self.isolation.take_locks(&begin).await?;
        let waited = self.isolation.wait_for_turn(&gid, &mut begin).await;
        let entry = self.role.unless_handing_over(waited)?;
        let pin = self.execution.pin_block_for_new(&gid)?;
        let run = self.runs.table().begin(&gid, Some(&begin)).ok_or(Rejected::Busy)?;
        entry.begun(run);
        self.telemetry.spans().begun(run, &begin, trace, began);
        let branches = begin.branches;
        let has_rows = branches.iter().any(|branch| !matches!(branch.planned.work, Work::Calls(_)));
        let request = SentRequest::new(&self.runs);
        let rows = has_rows.then(|| self.runs.results().collect(run));
        let names: Vec<String> = branches.iter().map(|branch| branch.name.clone()).collect();
        let ack = ack_when(begin.ack);
        let has_outputs = begin.terms.is_some() || appends(&branches);
        let protocol = terms.map(|terms| terms.protocol(self.runs.cluster(), run, &gid, &branches));
        let queue = begin.terms.as_ref().and_then(|terms| terms.queue.as_deref());
        let wait_ms = if queue.is_some() { RECORDED_WITHIN_MS } else { begin.wait_ms };
        let may_leave_soon = queue.is_some_and(|queue| {
            queue.not_before_ms.is_none_or(|at_ms| at_ms < queue.since_ms + WAITS_BRIEFLY_MS)
        });
        let watch = (may_leave_soon && begin.wait_ms > 0).then(|| self.isolation.watch_queue(&gid));
        let input = Input::Begin(handfast_core::transaction::Begin {
            request: request.waiting.request,
            run,
            fingerprint: begin.fingerprint.clone(),
            one_phase: has_rows && self.resources.commits_in_one_phase(&branches),
            in_order: self.isolation.goes_in_order(&branches),
            branches,
            timeout_ms: begin.timeout_ms,
            ack,
            hold: begin.hold,
            protocol,
            terms: begin.terms,
        });
        self.telemetry.metrics().begun();
        stop_point::reach("request_taken");
        let sent = Addressed { stream: Arc::clone(&gid), input, fresh: begin.is_new };
        self.submit(sent, run, taken)?;
        drop(pin);
        on_sent();
        let mut view = self.outcome(&gid, request, wait_ms, ack, &begin.fingerprint).await?;
        if let Some(watch) = watch.filter(|_| view.outcome == wire::Outcome::Unknown) {
            let later =
                self.outcome_after_queue(&gid, watch, begin.wait_ms, ack, &begin.fingerprint);
            view = Box::pin(later).await.unwrap_or(view);
        }
        if has_outputs && view.branches.is_empty() && view != view::unknown(&gid) {
            view.branches = self.with_outputs(&gid).await.unwrap_or_default();
        }
        self.execution.add_outputs(&mut view).await;
        view.results = rows.map(|rows| rows.take(&names)).unwrap_or_default();
        view.decide = begin.decide;
        if view.outcome == wire::Outcome::Aborted && !begin.is_new {
            self.date_abort(&mut view, run).await;
        }
        Ok(view)
    }

    /// Waits a moment for a run to leave its queue, and then for its outcome. `None` if nothing new
    /// is known. The machine has no waiting caller meanwhile, so that it can sleep.
    async fn outcome_after_queue(
        &self,
        gid: &Arc<str>,
        mut watch: QueueWatch<'_>,
        wait_ms: u64,
        ack: AckWhen,
        fingerprint: &str,
    ) -> Option<wire::Transaction> {
        let began = Instant::now();
        let patience = Duration::from_millis(wait_ms.min(WAITS_BRIEFLY_MS));
        tokio::time::timeout(patience, watch.until_left()).await.ok()?;
        let request = SentRequest::new(&self.runs);
        self.runs.send(gid, Input::Await { request: request.waiting.request, ack });
        let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let left_ms = wait_ms.saturating_sub(waited_ms).max(1);
        self.outcome(gid, request, left_ms, ack, fingerprint).await.ok()
    }

    /// Hands a new run to its machine.
    fn submit(
        &self,
        begin: Addressed<Transaction>,
        run: RunId,
        locks: Option<TakenLocks>,
    ) -> Result<(), Rejected> {
        let send = || Ok(self.runs.driver().try_send(begin)?);
        let sent = match locks {
            Some(locks) => locks.begin(run, send),
            None => send(),
        };
        sent.inspect_err(|_| drop(self.execution.forget(run)))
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
        // Another node has replaced a fenced node, so a record in this log proves nothing.
        let unanswered = || match tracked.is_recorded() && !self.role.ownership().is_fenced() {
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
                Some(Some(Ok(TransactionAnswer { answer: Answer::Stuck, .. }))) => true,
                Some(Some(told)) => return answer_view(gid, told?, ack),
                None => false,
            };
            let has_looked = match self.execution.repeated_view(gid, fingerprint).await {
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
    pub async fn saga_of(&self, gid: &str) -> Result<Option<(String, String)>, Rejected> {
        self.check_begun(gid).await?;
        let Some((saved, live)) = self.runs.look(gid).await? else { return Ok(None) };
        let saga = view::plan(&saved, &live).and_then(|plan| plan.terms.saga.clone());
        Ok(saga.zip(view::fingerprint(&saved, &live).map(str::to_owned)))
    }

    /// The branches of a transaction, with their outputs. If the transaction has moved to another
    /// node since its answer, they are read from the log.
    async fn with_outputs(&self, gid: &Arc<str>) -> Option<Vec<wire::BranchView>> {
        if let Some(view) = self.execution.known_view(gid).await {
            return Some(view.branches);
        }
        let saved = replay(&self.runs.entries(gid).await.ok()?)?;
        let mut live = Live::default();
        Transaction::restart(&saved, &mut live, &mut Output::new());
        Some(self.execution.view(gid, &saved, &live)?.branches)
    }

    /// Refuses a transaction that must not get a machine.
    async fn check_takes(&self, begin: &Begin) -> Result<(), Rejected> {
        if self.role.is_stopping() || !self.role.takes_new(&begin.gid) {
            return Err(Rejected::Stopping);
        }
        if begin.isolation == Some(wire::TransactionIsolation::Snapshot) {
            return Err(Rejected::WrongState("a snapshot is read by `Transactions::begin`".into()));
        }
        if !begin.is_new && may_be_leased(&begin.gid) {
            Box::pin(self.refuse_leased(&begin.gid)).await?;
        }
        Ok(())
    }

    /// Begins a transaction if the node can take it now: its times have not passed, its messages
    /// can be published, and the node is not on hold.
    pub fn check_and_begin(
        &self,
        begin: Begin,
        trace: &Trace,
    ) -> impl Future<Output = Result<wire::Transaction, Problem>> {
        self.check_and_send(begin, trace, &|| {})
    }

    /// As [`Self::check_and_begin`]. Whatever this coordinator is given after the call of `on_sent`
    /// comes later in its log, and is never durable without this transaction.
    pub async fn check_and_send(
        &self,
        begin: Begin,
        trace: &Trace,
        on_sent: &(dyn Fn() + Sync),
    ) -> Result<wire::Transaction, Problem> {
        let keeps_signal = begin.terms.as_ref().is_some_and(|terms| terms.unused_signal.is_some());
        // Boxed, because every request holds this future, and few come there.
        if begin.terms.as_ref().is_some_and(|terms| !terms.rules.is_empty()) && !keeps_signal {
            Box::pin(self.check_waits(&begin)).await?;
        }
        if !begin.keeps_outbox_row() && !keeps_signal {
            self.resources.check_functions(&begin.branches)?;
        }
        let content_type_of = |name: &str| self.resources.find(name).ok()?.content_type();
        if let Err(refusal) = checks::check_bodies(&begin, content_type_of) {
            return Err(Box::pin(self.explain_refused_values(Some(&begin.gid), refusal)).await);
        }
        if begin.branches.iter().any(|branch| publishes(&branch.planned.work)) {
            Box::pin(self.execution.check_messages(&begin)).await?;
        }
        let table = self.runs.table();
        if begin.terms.is_some() && (table.is_half_full() || !table.has_room_to_wait()) {
            Box::pin(self.execution.check_backlogs(&begin)).await?;
        }
        let has_locks = !begin.locks.names.is_empty();
        if self.runs.loss().is_on_hold()
            || has_locks && self.isolation.named_locks().may_be_on_hold()
        {
            Box::pin(self.recovery.check_hold(&begin)).await?;
        }
        let is_open = begin.terms.as_ref().is_some_and(|terms| terms.open);
        self.submit_and_wait(begin, trace, on_sent).await.map_err(|rejected| match rejected {
            // This tells a client that no earlier attempt has begun its work either. Of an open
            // transaction, only the owner may differ.
            Rejected::OtherContent if !is_open => {
                Problem::from(rejected).differs(vec!["content".into()])
            }
            _ => rejected.into(),
        })
    }

    /// The first release took values that are refused now. If it has begun this gid, the request
    /// may be a repeat, and its caller must not conclude that nothing has happened.
    pub async fn explain_refused_values(&self, gid: Option<&str>, refusal: Problem) -> Problem {
        let about_values = [
            &codes::BAD_CALL,
            &codes::BAD_EXPRESSION,
            &codes::BAD_INPUT,
            &codes::BAD_LIST,
            &codes::BAD_TEMPLATE,
        ];
        let is_about_values = about_values.iter().any(|code| refusal.wire().code == code.name);
        let Some(gid) = gid.filter(|gid| is_about_values && check_name(gid).is_ok()) else {
            return refusal;
        };
        let plan = match self.runs.known(gid).await {
            Ok(known) => known.and_then(|known| known.plan),
            Err(rejected) => return rejected.into(),
        };
        if plan.is_none_or(|plan| plan.terms.strict_values) {
            return refusal;
        }
        let why = refusal.line();
        let detail = format!("{gid:?} has begun before the upgrade; a new run would get {why}");
        let cure = "Read the outcome of this gid. Do not run it again under another one.";
        Problem::new(&codes::OTHER_CONTENT, detail).cure(cure)
    }

    /// Refuses a new transaction whose times have passed, or that finds no room to wait.
    async fn check_waits(&self, begin: &Begin) -> Result<(), Problem> {
        let mut rules = begin.terms.iter().flat_map(|terms| &terms.rules).map(|(_, rules)| rules);
        let checked = checks::check_times(begin, begin.requested_ms);
        let checked = checked.and_then(|()| rules.try_for_each(|rules| self.check_room(rules)));
        let Err(refusal) = checked else { return Ok(()) };
        if self.runs.is_repeated(begin).await? { Ok(()) } else { Err(refusal) }
    }

    /// Refuses a branch that may wait while too many transactions do.
    pub(crate) fn check_room(&self, rules: &handfast_core::rules::Rules) -> Result<(), Problem> {
        let may_wait =
            rules.signal.is_some() || rules.time.is_some() || rules.reply_within_ms.is_some();
        if !may_wait || self.runs.table().has_room_to_wait() {
            return Ok(());
        }
        Err(Problem::new(&codes::BUSY, WAITING_MAX_REACHED))
    }
}

/// Builds the caller's response from the machine's answer.
fn answer_view(
    gid: &str,
    TransactionAnswer { answer, known }: TransactionAnswer,
    ack: AckWhen,
) -> Result<wire::Transaction, Rejected> {
    // A refusal of the request stands, whatever the state of the transaction is.
    let mut answered = view::answered(gid, answer, ack)?;
    let Some(view) = known.map(|known| known.view) else { return Ok(answered) };
    // The answer alone would not say what the transaction waits for.
    if (!view.waiting.is_empty() || view.queued.is_some()) && view.reason.is_none() {
        return Ok(view);
    }
    let has_sessions = view.branches.iter().any(|branch| branch.session);
    answered.deadline_at_ms = view.deadline_at_ms.filter(|_| has_sessions);
    answered.branches = view.branches;
    answered.joinable = view.joinable;
    Ok(answered)
}

fn ack_when(ack: wire::AckWhen) -> AckWhen {
    match ack {
        wire::AckWhen::Decided => AckWhen::Decided,
        wire::AckWhen::Applied => AckWhen::Applied,
    }
}

/// Whether a branch appends events. Such a branch gets its output only when it is committed.
fn appends(branches: &[Branch]) -> bool {
    branches.iter().any(|branch| matches!(branch.planned.work, Work::Events(_)))
}
