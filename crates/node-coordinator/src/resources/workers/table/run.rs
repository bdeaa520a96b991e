//! Tracks the function calls of one run, and their attempts in workers. A call can have several
//! attempts at once, since a function may outlive its timeout, its lease, or the node that handed
//! it out. The rules here choose the attempt whose result counts, and hold an undo back while a
//! `do` of the run still runs. `CallTable` applies them whenever a run changes or time passes; its
//! file explains *term* and *attach*.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;

use super::{losses::Losses, queues::FunctionId};

/// For so many leases after the last call of a step, its late output is kept for its undo.
pub(super) const LATE_OUTPUT_LEASES: u64 = 60;
/// The time in the id of a result that the node keeps for a call. It makes that result the newest
/// of its call.
pub(super) const KEPT_RESULT_TIME: u64 = u64::MAX;
/// No further attempt of a call begins while so many are overdue.
pub(super) const OVERDUE_MAX: usize = 2;

/// What a call is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Step,
    Undo,
    Delivery,
}

/// Why a function should stop, although its lease goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    Aborted,
    Timeout,
}

/// How a call has ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CallEnding<R> {
    Returned(R),
    /// The lease of this worker has ended.
    Lost {
        worker: Arc<str>,
        costs_attempt: bool,
        /// Whether the worker had said that it stops, as in a deployment.
        was_stopping: bool,
    },
    /// The function of this worker has not returned one lease after its timeout.
    Overdue(Arc<str>),
    /// An undo cannot begin, because this step has not returned one lease after its timeout.
    Blocked {
        step: Arc<str>,
        worker: Arc<str>,
        timeout_ms: u64,
    },
    /// No worker has begun it.
    Withdrawn,
}

/// Identifies an attempt. Of two attempts of one call, the later is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AttemptId {
    pub(crate) time_of_day_ms: u64,
    pub(crate) number: u64,
    pub(crate) term: u64,
}

/// The table's time and the current term, for one run.
#[derive(Clone, Copy)]
pub(super) struct RunClock {
    pub(super) now: u64,
    pub(super) lease_ms: u64,
    pub(super) term: u64,
    /// Whether attempts of an earlier term may still attach.
    pub(super) may_attach: bool,
}

/// A call that the machine waits for.
pub(crate) struct FunctionCall<C> {
    /// The id of the branch or item.
    pub(crate) branch: Arc<str>,
    pub(crate) purpose: Purpose,
    /// `NAME@VERSION`.
    pub(crate) saga: Arc<str>,
    /// `NAME@VERSION/STEP`.
    pub(super) step: Arc<str>,
    pub(crate) timeout_ms: u64,
    /// Dropping it lets the next call of the step's backlog wake.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    /// Whether an earlier node may have handed out this call, or the do of this undo.
    pub(crate) may_be_running: bool,
    /// Whether it waits for a limit or a suspension, so that no worker may take it.
    pub(crate) is_throttled: bool,
    pub(crate) caller: C,
    pub(crate) key: crate::model::KeyHash,
    pub(crate) run: (u32, u64),
    pub(super) number: u64,
    pub(super) is_queued: bool,
    pub(super) is_recalled: bool,
    /// Whether it has lost so many workers that it may be the cause.
    pub(crate) is_suspect: bool,
}

impl<C> FunctionCall<C> {
    /// A call of the run with this epoch and number.
    pub(crate) fn new(
        (run, branch): ((u32, u64), Arc<str>),
        (saga, step, purpose): (Arc<str>, &str, Purpose),
        timeout_ms: u64,
        caller: C,
    ) -> Self {
        Self {
            branch,
            purpose,
            step: [&*saga, "/", step].concat().into(),
            saga,
            timeout_ms,
            permit: None,
            may_be_running: false,
            is_throttled: false,
            caller,
            key: Default::default(),
            run,
            number: 0,
            is_queued: false,
            is_recalled: false,
            is_suspect: false,
        }
    }

    /// It ends with an attempt or a result that the table has already, or else as withdrawn.
    pub(crate) fn never_handed_out(self) -> Self {
        Self { is_recalled: true, ..self }
    }

    /// Whether it lacks only a worker.
    pub(crate) fn is_queued(&self) -> bool {
        self.is_queued
    }
}

/// How an attempt relates to the call that the machine waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptState {
    /// The attempt is known before its call has been added.
    Unclaimed,
    /// The call ends when this attempt does.
    Current,
    /// It has outrun its timeout. It still counts if it is done before the next.
    Overdue,
    /// It still runs, and its result does not count.
    Replaced,
    Ended,
}

/// The parts of a call that its attempt still needs after the call has ended.
pub(super) struct ClaimedCall {
    pub(super) saga: Arc<str>,
    pub(super) function: FunctionId,
    timeout_ms: u64,
    is_suspect: bool,
}

pub(super) struct FunctionAttempt<R> {
    pub(super) branch: Arc<str>,
    pub(super) serial: AttemptId,
    pub(super) worker: Arc<str>,
    pub(super) state: AttemptState,
    pub(super) ends_at: u64,
    pub(super) stop: Option<StopReason>,
    /// Whether its worker was told to stop it.
    pub(super) is_told_to_stop: bool,
    /// Whether its worker has said that it stops. Its loss then says nothing about its call.
    pub(super) is_worker_stopping: bool,
    /// Whether an earlier node may have ended its lease, and handed its call out again.
    pub(super) may_be_replaced: bool,
    /// The function's result, until a call ends with it.
    pub(super) result: Option<R>,
    is_done: bool,
    /// Whether this is a do, and no call of its branch has succeeded since it began.
    is_output_needed: bool,
    is_undo: bool,
    timeout_at: u64,
    call: Option<ClaimedCall>,
    /// The branches whose undos have ended as blocked by it.
    blocked_undos: Vec<Arc<str>>,
}

impl<R> FunctionAttempt<R> {
    pub(super) fn new(
        branch: Arc<str>,
        is_undo: bool,
        serial: AttemptId,
        worker: Arc<str>,
        time: RunClock,
    ) -> Self {
        Self {
            branch,
            serial,
            worker,
            state: AttemptState::Unclaimed,
            ends_at: time.now + time.lease_ms,
            stop: None,
            is_told_to_stop: false,
            is_worker_stopping: false,
            may_be_replaced: false,
            result: None,
            is_done: false,
            is_output_needed: !is_undo,
            is_undo,
            timeout_at: u64::MAX,
            call: None,
            blocked_undos: Vec::new(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.state != AttemptState::Ended && self.result.is_none()
    }

    /// Its lease, if its call is of one of these sagas, and waits for its result.
    pub(super) fn current_lease(
        &self,
        gid: &Arc<str>,
        sagas: &[String],
    ) -> Option<super::CallLease> {
        let is_current = self.state == AttemptState::Current && self.is_running();
        let call = self.call.as_ref().filter(|_| is_current)?;
        sagas.iter().any(|saga| **saga == *call.saga).then(|| super::CallLease {
            gid: Arc::clone(gid),
            branch: Arc::clone(&self.branch),
            is_undo: self.is_undo,
            serial: self.serial,
            is_suspect: call.is_suspect,
        })
    }

    /// Its call, if it still runs after its timeout.
    pub(super) fn overdue_call(&self, now: u64) -> Option<&ClaimedCall> {
        self.call.as_ref().filter(|_| now > self.timeout_at && self.is_running())
    }

    /// Whether this is the current attempt of a suspect call. An attempt that was given up does not
    /// count, or one that hangs would keep out all other suspects.
    pub(super) fn is_suspect(&self) -> bool {
        self.state == AttemptState::Current && self.call.as_ref().is_some_and(|it| it.is_suspect)
    }

    /// Whether it still runs one lease after its timeout.
    fn hangs(&self, time: RunClock) -> bool {
        let is_leased = self.is_running() && time.now <= self.ends_at;
        is_leased && time.now > self.timeout_at.saturating_add(time.lease_ms)
    }

    /// Whether an ended attempt must stay in the table. An attempt of an earlier term must not
    /// attach again, nor one that it has replaced. And an undo may still need a late output.
    pub(super) fn is_remembered(&self, time: RunClock) -> bool {
        let kept_until = self.ends_at + LATE_OUTPUT_LEASES * time.lease_ms;
        time.may_attach && self.serial.term != time.term
            || self.late_output().is_some() && time.now <= kept_until
    }

    /// Renews a kept result. The machine asks for it only after the step's pause between two tries,
    /// and after the other items of its list.
    pub(super) fn renew_kept_result(&mut self, time: RunClock) {
        if self.serial.time_of_day_ms == KEPT_RESULT_TIME && self.state == AttemptState::Unclaimed {
            self.ends_at = time.now + LATE_OUTPUT_LEASES * time.lease_ms;
        }
    }

    /// The result of a do that is done, if no call has ended with it.
    fn late_output(&self) -> Option<&R> {
        self.result.as_ref().filter(|_| self.is_done && self.is_output_needed)
    }

    /// `result` comes with whether the function is done.
    pub(super) fn returned(&mut self, result: Option<(R, bool)>) {
        self.is_done = matches!(result, Some((_, true)));
        self.result = result.map(|(result, _)| result);
        match self.state {
            AttemptState::Current | AttemptState::Unclaimed if self.result.is_some() => {}
            AttemptState::Overdue if self.is_done => {}
            _ => self.state = AttemptState::Ended,
        }
    }

    fn is_of<C>(&self, call: &FunctionCall<C>) -> bool {
        self.is_undo == (call.purpose == Purpose::Undo) && self.branch == call.branch
    }

    fn claim<C>(&mut self, call: &FunctionCall<C>, time: RunClock) {
        self.state = AttemptState::Current;
        self.timeout_at = time.now.saturating_add(call.timeout_ms);
        self.call = Some(ClaimedCall {
            saga: Arc::clone(&call.saga),
            function: FunctionId::of(call),
            timeout_ms: call.timeout_ms,
            is_suspect: call.is_suspect,
        });
    }

    fn ask_to_stop(&mut self, reason: StopReason, workers: &mut Vec<Arc<str>>) {
        if self.is_running() && self.stop.is_none() {
            self.stop = Some(reason);
            workers.push(Arc::clone(&self.worker));
        }
    }

    fn replace(&mut self, reason: StopReason, workers: &mut Vec<Arc<str>>) {
        self.ask_to_stop(reason, workers);
        self.state = if self.is_running() { AttemptState::Replaced } else { AttemptState::Ended };
    }

    /// How the call of a current attempt ends now, if it does.
    fn ending(&mut self, time: RunClock) -> Option<CallEnding<R>> {
        // Until then, a newer attempt may attach.
        if self.result.is_some() && self.may_be_replaced && time.may_attach {
            return None;
        }
        let was_stopping = self.is_worker_stopping;
        let costs_attempt = self.is_suspect() && !was_stopping;
        let worker = || Arc::clone(&self.worker);
        let (ending, state) = match self.result.take() {
            Some(result) => (CallEnding::Returned(result), AttemptState::Ended),
            None if time.now > self.ends_at => (
                CallEnding::Lost { worker: worker(), costs_attempt, was_stopping },
                AttemptState::Ended,
            ),
            None if time.now > self.timeout_at.saturating_add(time.lease_ms) => {
                (CallEnding::Overdue(worker()), AttemptState::Overdue)
            }
            None => return None,
        };
        self.state = state;
        Some(ending)
    }
}

pub(super) struct CallsOfRun<C, R> {
    pub(super) calls: Vec<FunctionCall<C>>,
    pub(super) attempts: Vec<FunctionAttempt<R>>,
    pub(super) losses: Losses,
}

impl<C, R> Default for CallsOfRun<C, R> {
    fn default() -> Self {
        Self { calls: Vec::new(), attempts: Vec::new(), losses: Losses::default() }
    }
}

impl<C, R> CallsOfRun<C, R> {
    /// Begins an attempt of the call with this number. An undo comes with its step's late output.
    pub(super) fn begin(
        &mut self,
        number: u64,
        serial: AttemptId,
        worker: &Arc<str>,
        time: RunClock,
    ) -> Option<(&mut FunctionCall<C>, Option<&R>)> {
        let call = self.calls.iter_mut().find(|call| call.number == number && call.is_queued)?;
        let branch = Arc::clone(&call.branch);
        let is_undo = call.purpose == Purpose::Undo;
        let mut attempt = FunctionAttempt::new(branch, is_undo, serial, Arc::clone(worker), time);
        attempt.claim(call, time);
        self.attempts.push(attempt);
        let mut of_step = self.attempts.iter().filter(|it| is_undo && it.branch == call.branch);
        let late = of_step.find_map(FunctionAttempt::late_output);
        Some((call, late))
    }

    pub(super) fn worker_of(&self, call: &FunctionCall<C>) -> Option<&str> {
        let mut all = self.attempts.iter();
        all.find(|it| it.state == AttemptState::Current && it.is_of(call)).map(|it| &*it.worker)
    }

    /// Whether an attempt, its own or another, keeps workers from taking a call.
    pub(super) fn has_attempt_in_the_way(&self, call: &FunctionCall<C>) -> bool {
        let is_in_the_way = |it: &FunctionAttempt<R>| match it.state {
            AttemptState::Current => it.branch == call.branch,
            // The machine orders the undos of other steps only after attempts that it knows.
            _ if call.purpose == Purpose::Undo => it.is_running() && !it.is_undo,
            _ => it.is_running() && it.is_undo && it.branch == call.branch,
        };
        self.attempts.iter().any(is_in_the_way)
    }

    /// Removes the calls that have ended. Adds the workers that have a function to stop.
    pub(super) fn end_calls(
        &mut self,
        time: RunClock,
        workers: &mut Vec<Arc<str>>,
    ) -> Vec<(FunctionCall<C>, CallEnding<R>)> {
        let mut ended = Vec::new();
        let mut at = 0;
        if !self.calls.is_empty() {
            self.attempts.iter_mut().for_each(|it| it.renew_kept_result(time));
        }
        for attempt in self.attempts.iter_mut().filter(|it| time.now > it.timeout_at) {
            attempt.ask_to_stop(StopReason::Timeout, workers);
        }
        while let Some(call) = self.calls.get(at) {
            match ending_of(call, &mut self.attempts, time, workers) {
                Some(ending) => ended.push((self.calls.swap_remove(at), ending)),
                None => at += 1,
            }
        }
        for attempt in self.attempts.iter_mut().filter(|it| it.state != AttemptState::Current) {
            let is_attached = attempt.serial.term != time.term;
            if time.now > attempt.ends_at {
                attempt.state = AttemptState::Ended;
            } else if attempt.state == AttemptState::Unclaimed && is_attached && !time.may_attach {
                // The machine would have made its call by now.
                attempt.replace(StopReason::Aborted, workers);
            }
        }
        ended
    }
}

/// Finds the attempt that counts for a call, and returns how the call ends now, if it does.
fn ending_of<C, R>(
    call: &FunctionCall<C>,
    attempts: &mut [FunctionAttempt<R>],
    time: RunClock,
    workers: &mut Vec<Arc<str>>,
) -> Option<CallEnding<R>> {
    let newest = attempts.iter().filter(|it| it.is_of(call)).map(|it| it.serial).max();
    for attempt in attempts.iter_mut().filter(|it| it.branch == call.branch) {
        let is_attached = attempt.serial.term != time.term;
        if call.is_recalled || call.purpose == Purpose::Undo && !attempt.is_undo {
            attempt.ask_to_stop(StopReason::Aborted, workers);
        }
        match attempt.state {
            // The time for which its late output is kept begins again.
            AttemptState::Ended => attempt.ends_at = time.now,
            _ if !attempt.is_of(call) => {}
            AttemptState::Unclaimed | AttemptState::Current
                if is_attached && Some(attempt.serial) < newest =>
            {
                attempt.replace(StopReason::Timeout, workers);
            }
            AttemptState::Unclaimed => attempt.claim(call, time),
            _ => {}
        }
    }
    let is_done =
        |it: &&mut FunctionAttempt<R>| it.state == AttemptState::Overdue && it.result.is_some();
    let own = || attempts.iter().filter(|it| it.is_of(call));
    let has_current = own().any(|it| it.state == AttemptState::Current);
    let ending = match attempts.iter_mut().filter(|it| it.is_of(call)).find(is_done) {
        Some(overdue) => {
            overdue.state = AttemptState::Ended;
            CallEnding::Returned(overdue.result.take()?)
        }
        None if has_current => {
            let current = attempts.iter_mut().filter(|it| it.state == AttemptState::Current);
            current.filter(|it| it.is_of(call)).find_map(|it| it.ending(time))?
        }
        None if call.is_recalled => return Some(CallEnding::Withdrawn),
        None => return ending_behind_overdue(call, attempts, time),
    };
    let is_done = attempts.iter().any(|it| it.is_of(call) && it.is_done && it.result.is_none());
    for other in attempts.iter_mut().filter(|it| it.branch == call.branch) {
        other.is_output_needed &= !is_done;
        if other.state == AttemptState::Current && other.is_of(call) {
            other.replace(StopReason::Timeout, workers);
        }
    }
    Some(ending)
}

/// How a call ends without an attempt, because earlier attempts hang.
fn ending_behind_overdue<C, R>(
    call: &FunctionCall<C>,
    attempts: &mut [FunctionAttempt<R>],
    time: RunClock,
) -> Option<CallEnding<R>> {
    let mut own = attempts.iter().filter(|it| it.is_of(call) && it.hangs(time));
    if let Some(last) = own.nth(OVERDUE_MAX - 1) {
        return Some(CallEnding::Overdue(Arc::clone(&last.worker)));
    }
    if call.purpose != Purpose::Undo {
        return None;
    }
    // An undo ends so only once. Its next call waits, and begins as soon as the function has ended.
    let mut ending = None;
    for attempt in attempts.iter_mut().filter(|it| !it.is_undo && it.hangs(time)) {
        if let Some(step) = &attempt.call
            && !attempt.blocked_undos.contains(&call.branch)
        {
            attempt.blocked_undos.push(Arc::clone(&call.branch));
            ending = Some(CallEnding::Blocked {
                step: Arc::clone(&step.function.step),
                worker: Arc::clone(&attempt.worker),
                timeout_ms: step.timeout_ms,
            });
        }
    }
    ending
}
