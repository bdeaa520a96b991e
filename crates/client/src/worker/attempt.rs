//! One attempt of a function, from its call to its result.

use std::{
    panic::AssertUnwindSafe,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures_util::FutureExt as _;
use tokio::time::timeout;
use tracing::{Instrument as _, Span};

use super::{
    Cancellation, Data, Failure,
    context::CancelSignal,
    declaration::{Declaration, Function, StepFunctions},
    failure::{DescribeError, FailureKind, exception},
    held::HeldCalls,
    protocol::{WorkerCall, WorkerException, WorkerOutcome, WorkerResult},
    values::{self, OMITTED},
};
use crate::{
    Handfast,
    transactions::start::as_parent,
    wire::{BranchKind, whole_ms},
};

/// The longest output or refusal that a worker sends.
const RESULT_BYTES_MAX: usize = 256 << 10;

/// A call for which this worker has a function. It is public only for the sealed driver trait.
pub struct Attempt {
    pub(super) call: WorkerCall,
    /// The function's idempotency key.
    pub(super) key: String,
    pub(super) client: Handfast,
    pub(super) cancel: CancelSignal,
    /// Whether the user's function has been called.
    pub(super) has_begun: AtomicBool,
    saga: Arc<Declaration>,
    branch_index: usize,
    taken_at: Instant,
}

crate::debug::by_name!(Attempt);

/// What the worker knows of a lease when its function ends.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum LeaseState {
    Renewed,
    /// The last renewal is so old that the lease may have ended.
    Silent,
    Lost,
}

impl Attempt {
    /// Returns the call's failure if the worker lacks its function, or the call its key.
    pub(super) fn new(
        mut call: WorkerCall,
        sagas: &[Arc<Declaration>],
        client: &Handfast,
    ) -> Result<Self, Box<WorkerResult>> {
        let found = sagas.iter().find_map(|saga| {
            let is_saga = saga.settings.name == call.saga && saga.settings.version == call.version;
            let mut branches = saga.branches.iter().filter(|_| is_saga);
            let at = branches.position(|declared| declared.branch.name == call.step)?;
            let functions = saga.branches[at].functions.as_ref()?;
            (call.verb == "do" || functions.undo.is_some()).then(|| (Arc::clone(saga), at))
        });
        let Some((saga, branch_index)) = found else {
            let WorkerCall { lease, saga, version, step, verb, .. } = &call;
            let why = format!("this worker lacks the {verb} of `{step}` in {saga}@{version}");
            return Err(WorkerResult::failed(lease, exception("MissingFunction", &why, "")).into());
        };
        let Some(key) = call.key.take() else {
            let why = "the call has no `key`, because the node is older than this worker: upgrade \
                       the nodes first";
            return Err(WorkerResult::failed(&call.lease, exception("OldNode", why, "")).into());
        };
        let (cancel, has_begun) = Default::default();
        let (client, taken_at) = (client.clone(), Instant::now());
        Ok(Self { call, key, client, cancel, has_begun, saga, branch_index, taken_at })
    }

    pub(super) fn functions(&self) -> &StepFunctions {
        let functions = self.saga.branches[self.branch_index].functions.as_ref();
        functions.expect("an attempt is made only for a branch with functions")
    }

    pub(super) fn may_be_first_function(&self) -> bool {
        !self.is_undo() && self.saga.may_be_first_function(self.branch_index)
    }

    pub(super) fn is_undo(&self) -> bool {
        self.call.verb != "do"
    }

    /// The key in `take_by_step`, if the call counts against its step's concurrency.
    pub(super) fn limited_step(&self) -> Option<String> {
        let is_limited = !self.is_undo() && self.functions().concurrency.is_some();
        is_limited.then(|| format!("{}/{}", self.saga.label(), self.call.step))
    }

    /// The time until the function's timeout.
    pub(super) fn time_left(&self) -> Duration {
        Duration::from_millis(self.call.timeout_ms).saturating_sub(self.taken_at.elapsed())
    }

    pub(super) fn span(&self) -> Span {
        let WorkerCall { gid, saga, step, verb, attempt, headers, .. } = &self.call;
        let traceparent = headers.get("traceparent");
        tracing::info_span!("handfast_call", gid, saga, step, verb, attempt, traceparent)
    }

    /// The result of a call whose value at `place` does not fit its type.
    ///
    /// A step fails, so that its run pauses until the code is corrected. An undo or a delivery
    /// refuses, which makes it stuck at once.
    pub(super) fn misfit(&self, place: &str, why: &str) -> Failure {
        if !self.is_do_of_step() || self.saga.says_abort(self.branch_index) {
            return Failure::bad_input(place, why);
        }
        let message = format!(
            "{place} does not fit its type in {}: {why}. Correct the code and retry the run, or \
             abort the run",
            self.saga.label()
        );
        Failure::named("BadInput", &message)
    }

    pub(super) fn write_output<O: Data>(&self, output: &O) -> Result<String, serde_json::Error> {
        let json = serde_json::to_string(output)?;
        if let Err(why) = values::read::<O>(&json) {
            self.warn_of_unreadable_output(&why);
        }
        Ok(json)
    }

    /// The function has had its effect, and another attempt would only return the same. So an
    /// output without JSON is marked as omitted. NaN is written as null, which an undo would take
    /// for no output.
    pub(super) fn write_external_output<O: Data>(&self, output: &O) -> String {
        match self.write_output(output) {
            Ok(json) if json != "null" || values::read::<O>(&json).is_ok() => return json,
            Ok(_) => {}
            Err(why) => self.warn_of_unreadable_output(&why.to_string()),
        }
        OMITTED.into()
    }

    fn warn_of_unreadable_output(&self, why: &str) {
        if !self.functions().has_warned.swap(true, Relaxed) {
            tracing::warn!(why, "a step is done, but its output cannot be read back from JSON");
        }
    }

    fn function(&self) -> &Function {
        let StepFunctions { act, undo, .. } = self.functions();
        undo.as_ref().filter(|_| self.is_undo()).unwrap_or(act)
    }

    /// Whether a restart of the run would make this call again, unlike an undo or a delivery.
    fn is_do_of_step(&self) -> bool {
        let is_step = self.saga.branches[self.branch_index].branch.kind == Some(BranchKind::Step);
        is_step && !self.is_undo()
    }

    /// Whether only the lease keeps this call apart from its undo.
    fn is_external_step(&self) -> bool {
        self.is_do_of_step() && self.functions().barrier_table.is_none()
    }

    /// The parent of the sagas that the function starts.
    pub fn parent(&self) -> Option<&str> {
        self.is_do_of_step().then_some(&self.call.gid)
    }

    /// Runs the function until it ends, or is cancelled. Its future is dropped when this returns.
    async fn run(self: &Arc<Self>, lease: Duration) -> Result<String, Failure> {
        let function = async { (self.function().start)(Arc::clone(self)).await };
        let function = as_parent(self.parent().map(String::from), function);
        let mut ended = pin!(async {
            tokio::select! {
                biased;
                returned = AssertUnwindSafe(function).catch_unwind() => {
                    returned.unwrap_or_else(|payload| Err(Failure::of_panic(&*payload)))
                }
                why = self.cancel.due() => Err(Failure::named("Cancelled", &why.to_string())),
            }
        });
        if let Ok(result) = timeout(self.time_left(), &mut ended).await {
            return result;
        }
        self.cancel.request(Cancellation::TimedOut);
        if let Ok(result) = timeout(lease, &mut ended).await {
            return result;
        }
        tracing::warn!("a function is overdue: its uncancellable work has not ended");
        ended.await
    }

    pub(super) fn result(&self, ended: Result<String, Failure>, lease: LeaseState) -> WorkerResult {
        let has_begun_external_step = self.is_external_step() && self.has_begun.load(Relaxed);
        let mut result = match ended.map_err(|failure| failure.0) {
            Ok(output) => with_body(&self.call.lease, WorkerOutcome::Done, output),
            // In a refusal, `needs_undo` would not tell the node that the result is late.
            Err(FailureKind::Refusal(body))
                if has_begun_external_step && lease == LeaseState::Lost =>
            {
                self.failed(exception("LateRefusal", &format!("it refused too late: {body}"), ""))
            }
            Err(FailureKind::Refusal(body)) => {
                let mut refusal = with_body(&self.call.lease, WorkerOutcome::Refused, body);
                // An earlier attempt may have accepted the input that this one refuses.
                let is_repeated = self.is_external_step() && self.call.attempt > 1;
                refusal.needs_undo = has_begun_external_step || is_repeated;
                refusal
            }
            Err(FailureKind::Error(exception)) => self.failed(*exception),
            Err(FailureKind::RetryLater(exception, after)) => {
                WorkerResult { retry_after_ms: Some(whole_ms(after)), ..self.failed(*exception) }
            }
        };
        result.given_back = result.outcome == WorkerOutcome::Failed
            && self.cancel.reason() == Some(Cancellation::WorkerStopped);
        result.needs_undo |= has_begun_external_step && lease != LeaseState::Renewed;
        result
    }

    fn failed(&self, exception: WorkerException) -> WorkerResult {
        let function = self.function().name();
        WorkerResult { function, ..WorkerResult::failed(&self.call.lease, exception) }
    }
}

/// The task of an attempt. It reports a result however it ends, also if its runtime shuts down.
pub(super) struct AttemptTask {
    attempt: Arc<Attempt>,
    calls: Arc<HeldCalls>,
    /// `None` while the function has not been started.
    ended: Option<Result<String, Failure>>,
}

impl AttemptTask {
    pub fn new(attempt: Arc<Attempt>, calls: Arc<HeldCalls>) -> Self {
        Self { attempt, calls, ended: None }
    }

    pub async fn run(mut self, describe_error: Option<DescribeError>) {
        // The task may have waited for a blocked runtime or a paused process, and its step may be
        // undone by now.
        let lease = self.calls.lease_state(&self.attempt.call.lease);
        if lease != LeaseState::Renewed || self.attempt.cancel.reason().is_some() {
            return;
        }
        self.ended = Some(Err(Failure::named("Dropped", "the function's task has ended")));
        let span = self.attempt.span();
        let mut ended = self.attempt.run(self.calls.lease_length()).instrument(span.clone()).await;
        if let Err(failure) = &mut ended {
            log_failure(&span, &self.attempt.call, failure);
            if let Some(describe) = &describe_error {
                failure.describe(describe);
            }
        }
        self.ended = Some(ended);
    }
}

impl Drop for AttemptTask {
    fn drop(&mut self) {
        let lease = &self.attempt.call.lease;
        self.calls.end(match self.ended.take() {
            Some(ended) => self.attempt.result(ended, self.calls.lease_state(lease)),
            None => WorkerResult::not_started(lease),
        });
    }
}

fn log_failure(span: &Span, call: &WorkerCall, failure: &Failure) {
    let WorkerCall { gid, step, .. } = call;
    match &failure.0 {
        FailureKind::Refusal(_) => {}
        FailureKind::Error(error) => {
            let WorkerException { kind, message, stack, .. } = &**error;
            tracing::error!(parent: span, gid, step, kind, stack, "a function failed: {message}");
        }
        FailureKind::RetryLater(error, _) => {
            let why = &error.message;
            tracing::debug!(parent: span, gid, step, why, "a function asks to be called later");
        }
    }
}

fn with_body(lease: &str, outcome: WorkerOutcome, body: String) -> WorkerResult {
    let body = Some(if body.len() > RESULT_BYTES_MAX { OMITTED.into() } else { body });
    WorkerResult { outcome, body, ..WorkerResult::not_started(lease) }
}
