//! The requests of a worker, as `docs/internals/workers.md` describes them.
//!
//! They are made by a thread of the worker's own, so that no function can hold up a renewal.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use hyper::Method;
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    WorkerError,
    attempt::{Attempt, AttemptTask},
    declaration::Declaration,
    failure::{DescribeError, exception},
    held::HeldCalls,
    old_rows,
    protocol::{NewerFields, WorkerCall, WorkerOrders, WorkerOutcome, WorkerPoll, WorkerResult},
};
use crate::{
    Error, Handfast,
    connection::{
        backoff::jitter,
        http::{Ask, Call},
        link::{Link, escape, json},
    },
    wire::whole_ms,
};

/// The node shortens it to a quarter of a lease.
const POLL_WAIT_MS: u64 = 2_500;
/// After a response that is this late, there is still time to renew a lease of 10 s.
const POLL_WITHIN: Duration = Duration::from_secs(5);
/// The longest pause after a failed request.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a stopping worker waits for functions that it has cancelled, and for their results.
const CANCELLED_WITHIN: Duration = Duration::from_secs(10);
/// How long it tries to report results once all functions have returned.
const LAST_REPORTS_WITHIN: Duration = Duration::from_secs(30);
/// The type of the exception that is reported in place of a result that was refused.
const RESULT_REFUSED: &str = "ResultRefused";

/// A worker passes through these in turn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Taking,
    /// It takes no more calls, and waits for its functions.
    Draining,
    Cancelling,
    Ended,
}

/// What the worker's thread shares with its handle.
pub(super) struct Poller {
    pub name: String,
    /// At least one, and all at the same resource.
    pub sagas: Vec<Arc<Declaration>>,
    pub calls: Arc<HeldCalls>,
    /// The user's client.
    pub client: Handfast,
    pub grace: Option<Duration>,
    describe_error: Option<DescribeError>,
    remove_rows_after: Option<Duration>,
    phase: watch::Sender<Phase>,
    /// Only the worker's thread may use it.
    own_link: Link,
    /// The runtime of the functions.
    runtime: Handle,
    is_node_away: AtomicBool,
    /// The fields of results that the node's last response has allowed.
    allowed_fields: Mutex<NewerFields>,
    /// Whether no response can bring a call any more.
    has_taken_last: AtomicBool,
}

impl Poller {
    pub fn new(
        client: Handfast,
        sagas: Vec<Arc<Declaration>>,
        concurrency: usize,
        grace: Option<Duration>,
        describe_error: Option<DescribeError>,
        remove_rows_after: Option<Duration>,
    ) -> Self {
        let transport = client.link.transport.with_own_connections();
        Self {
            name: new_name(),
            calls: HeldCalls::new(concurrency, &sagas).into(),
            sagas,
            own_link: Link { transport, ..client.link.clone() },
            client,
            grace,
            describe_error,
            remove_rows_after,
            phase: watch::Sender::new(Phase::Taking),
            runtime: Handle::current(),
            is_node_away: false.into(),
            allowed_fields: Mutex::default(),
            has_taken_last: false.into(),
        }
    }

    pub fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub fn advance(&self, to: Phase) {
        self.phase.send_modify(|phase| *phase = to.max(*phase));
    }

    pub async fn reached(&self, phase: Phase) {
        // It cannot fail while the sender lives.
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Adds the fields that all requests of the worker have, and sends the request. It is not
    /// repeated once it may have arrived, because its fields would be out of date.
    pub async fn send(&self, link: &Link, poll: &mut WorkerPoll, patience: Duration) -> Call {
        poll.worker.clone_from(&self.name);
        poll.sagas = self.sagas.iter().map(|saga| saga.label()).collect();
        poll.capacity = self.calls.capacity;
        poll.silent_ms = whole_ms(self.calls.silence());
        let path = format!("/v1/workers/{}:poll", escape(&self.sagas[0].resource));
        let ask = Ask::new(Method::POST, path, Some(json(poll)), POLL_WITHIN, patience);
        link.transport.call(&ask.once()).await
    }

    /// Works until the worker has stopped, or cannot go on.
    pub async fn work(self: &Arc<Self>) -> Result<(), WorkerError> {
        if let Some(after) = self.remove_rows_after {
            // The pools of the steps' databases belong to that runtime.
            self.runtime.spawn(old_rows::keep_removing(Arc::clone(self), after));
        }
        let mut has_lost_runtime = false;
        let ended = tokio::select! {
            error = self.take_calls() => Err(error),
            reported = self.report_results() => reported,
            () = async {
                has_lost_runtime = self.stop_with_runtime().await;
                self.limit_stop().await;
            } => Ok(()),
        };
        self.calls.cancel_all();
        ended?;
        if has_lost_runtime {
            return Err(WorkerError::RuntimeEnded);
        }
        match (self.calls.running(), self.calls.unsettled()) {
            (_, 0) => Ok(()),
            (running, all) => Err(WorkerError::Unfinished { running, unreported: all - running }),
        }
    }

    /// Keeps one request waiting, which takes calls and renews the leases.
    async fn take_calls(&self) -> Error {
        loop {
            let mut poll = self.calls.next_poll();
            poll.wait_ms = POLL_WAIT_MS;
            if self.phase() > Phase::Taking {
                poll.stopping = true;
                poll.take = 0;
                self.has_taken_last.store(true, Relaxed);
                self.calls.changed.notify_one();
            }
            let sent_at = Instant::now();
            match self.orders_in(self.send(&self.own_link, &mut poll, Duration::ZERO).await) {
                Ok(Some(orders)) => {
                    self.calls.note_renewal(sent_at, &orders);
                    // After a pause of this process, the calls' steps may be undone already.
                    let may_begin = !self.calls.is_silent() && self.phase() == Phase::Taking;
                    orders.calls.into_iter().for_each(|call| self.begin(call, may_begin));
                }
                Ok(None) => sleep(jitter(PAUSE)).await,
                Err(error) => return error,
            }
        }
    }

    fn begin(&self, call: WorkerCall, may_begin: bool) {
        if !may_begin {
            return self.calls.decline(WorkerResult::not_started(&call.lease));
        }
        match Attempt::new(call, &self.sagas, &self.client).map(Arc::new) {
            Ok(attempt) if self.calls.begin(&attempt) => {
                let task = AttemptTask::new(attempt, Arc::clone(&self.calls));
                self.runtime.spawn(task.run(self.describe_error.clone()));
            }
            Ok(_) => {}
            Err(missing) => self.calls.decline(*missing),
        }
    }

    /// `None` after a failure that may pass.
    fn orders_in(&self, call: Call) -> Result<Option<WorkerOrders>, Error> {
        match self.own_link.parsed::<WorkerOrders>(call) {
            Ok(orders) => {
                self.calls.obey_stops(&orders);
                *self.allowed_fields.lock() = NewerFields {
                    function: orders.takes_function_names,
                    retry_after: orders.takes_retry_after,
                    given_back: orders.takes_given_back,
                };
                if self.is_node_away.swap(false, Relaxed) {
                    tracing::info!("the worker has reached the node");
                }
                Ok(Some(orders))
            }
            Err(error) if is_lasting(&error) || self.own_link.is_closed(&error) => Err(error),
            Err(error) => {
                self.note_away(&error);
                Ok(None)
            }
        }
    }

    pub fn note_away(&self, why: &Error) {
        if !self.is_node_away.swap(true, Relaxed) {
            tracing::warn!(%why, "the worker waits for the node");
        }
    }

    /// Returns when the worker takes no more calls, and holds none.
    async fn report_results(&self) -> Result<(), Error> {
        let mut has_announced_stop = false;
        loop {
            let results = self.calls.next_report();
            if !results.is_empty() {
                self.report(results).await?;
                continue;
            }
            if self.has_taken_last.load(Relaxed) && self.calls.unsettled() == 0 {
                return Ok(());
            }
            tokio::select! {
                () = self.calls.changed.notified() => {}
                () = self.reached(Phase::Draining), if !has_announced_stop => {
                    // This ends the waiting request, which would otherwise still take calls.
                    self.send_results(&[]).await;
                    has_announced_stop = true;
                }
            }
        }
    }

    async fn report(&self, results: Vec<WorkerResult>) -> Result<(), Error> {
        let mut batches = vec![results];
        while let Some(mut results) = batches.pop() {
            let call = self.send_results(&results).await;
            if is_refused_report(&call) && results.len() > 1 {
                // Halving finds the result that the node or a proxy refuses.
                batches.push(results.split_off(results.len() / 2));
                batches.push(results);
            } else if is_refused_report(&call) {
                self.replace_refused(&results[0], call);
            } else if let Some(orders) = self.orders_in(call)? {
                let is_untaken = |result: &WorkerResult| orders.send_again.contains(&result.lease);
                let (again, settled): (Vec<_>, Vec<_>) = results.into_iter().partition(is_untaken);
                self.calls.settle(&settled);
                self.report_after_pause(again);
            } else {
                self.calls.report_again(results);
                sleep(jitter(PAUSE)).await;
            }
        }
        Ok(())
    }

    async fn send_results(&self, results: &[WorkerResult]) -> Call {
        let stopping = self.phase() > Phase::Taking;
        let mut takes = *self.allowed_fields.lock();
        loop {
            let results = results.iter().map(|result| result.for_node(takes)).collect();
            let mut poll = WorkerPoll { results, stopping, ..WorkerPoll::default() };
            let call = self.send(&self.own_link, &mut poll, Duration::ZERO).await;
            // An older node may have taken over since the last response.
            if !is_refused_report(&call) || !poll.results.iter().any(WorkerResult::has_newer_field)
            {
                return call;
            }
            takes = NewerFields::default();
        }
    }

    fn report_after_pause(&self, results: Vec<WorkerResult>) {
        if !results.is_empty() {
            let calls = Arc::clone(&self.calls);
            tokio::spawn(async move {
                sleep(jitter(PAUSE)).await;
                calls.report_again(results);
            });
        }
    }

    /// Reports a failure in place of a result whose request was refused.
    fn replace_refused(&self, result: &WorkerResult, call: Call) {
        let why = self.own_link.done(call).err().map(|why| why.to_string()).unwrap_or_default();
        tracing::error!(lease = result.lease, why, "a function's result was refused");
        if result.exception.as_ref().is_some_and(|exception| exception.kind == RESULT_REFUSED) {
            // Its lease runs out, and the node calls again.
            return self.calls.settle(std::slice::from_ref(result));
        }
        let message = format!("the request with the function's result was refused: {why}");
        let mut failure =
            WorkerResult::failed(&result.lease, exception(RESULT_REFUSED, &message, ""));
        failure.needs_undo = result.needs_undo && result.outcome != WorkerOutcome::Refused;
        self.calls.report_again(vec![failure]);
    }

    /// Waits until the worker begins to stop. It does so by itself, and returns `true`, if the
    /// runtime of its functions shuts down: it would otherwise take and return calls for ever.
    async fn stop_with_runtime(&self) -> bool {
        let mut phase = self.phase.subscribe();
        let task = self.runtime.spawn(async move {
            let _ = phase.wait_for(|now| *now > Phase::Taking).await;
        });
        tokio::select! {
            biased;
            () = self.reached(Phase::Draining) => false,
            Err(_) = task => {
                self.advance(Phase::Draining);
                true
            }
        }
    }

    /// Cancels a stopping worker's functions after the grace, and returns if it does not end then.
    async fn limit_stop(&self) {
        tracing::info!(running = self.calls.running(), "the worker takes no more calls");
        let last_reports = async {
            while self.calls.running() > 0 {
                sleep(PAUSE).await;
            }
            sleep(LAST_REPORTS_WITHIN).await;
        };
        let grace = self.grace.unwrap_or(Duration::MAX);
        tokio::select! {
            () = last_reports => {}
            _ = timeout(grace, self.reached(Phase::Cancelling)) => {
                self.calls.cancel_all();
                sleep(CANCELLED_WITHIN).await;
            }
        }
    }
}

/// Whether a refusal of the node cannot pass. A 401 can, with a new token.
fn is_lasting(error: &Error) -> bool {
    error.problem().is_some_and(|problem| {
        let may_pass = matches!(problem.status, 401 | 408 | 421 | 425 | 429) || problem.retryable;
        (400..500).contains(&problem.status) && !may_pass
    })
}

fn is_refused_report(call: &Call) -> bool {
    call.last.as_ref().is_ok_and(|answer| matches!(answer.status, 400 | 413 | 422))
}

/// `HOST-PID-RANDOM`, in at most 64 of the characters that the node allows.
fn new_name() -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || ".-".contains(c) { c } else { '_' };
    let host: String = crate::lock::host_name().chars().map(allowed).take(40).collect();
    let random = uuid::Uuid::new_v4().simple().to_string();
    format!("{host}-{}-{}", std::process::id(), &random[..10])
}
