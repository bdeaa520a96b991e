//! Decides which worker gets which call of a function, and tracks the lease of each attempt. It
//! keeps an undo from running beside its `do`, and ends a call whose worker has died or hangs. It
//! has no clock and does no I/O, so that it can be simulated: `Workers` calls
//! [`CallTable::advance_clock`], and carries out [`CallTable::take_changes`].
//!
//! The table is only in memory, so a restart, a take-over or the move of a block (hash slot) begins
//! a new *term*. For one lease's time, workers can then *attach* the attempts that they still run
//! from an earlier term; `docs/internals/workers.md` states all rules.

mod losses;
mod queues;
mod run;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use self::{
    queues::Queues,
    run::{AttemptState, CallsOfRun, FunctionAttempt, KEPT_RESULT_TIME, OVERDUE_MAX, RunClock},
};
pub(crate) use self::{
    queues::{ReadyCall, TakeLimits},
    run::{AttemptId, CallEnding, FunctionCall, Purpose, StopReason},
};

/// Most attempts of one branch that attach after a start.
const ATTACHED_MAX: usize = 16;

/// Names an attempt, and its call, so that a later node can find both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallLease {
    pub(crate) gid: Arc<str>,
    /// The id of the branch or item.
    pub(crate) branch: Arc<str>,
    pub(crate) is_undo: bool,
    pub(crate) serial: AttemptId,
    /// Whether the call is suspected of killing its workers. From the lease, other nodes learn that
    /// the worker runs such a call.
    pub(crate) is_suspect: bool,
}

/// A function that still runs after its timeout.
pub(crate) struct OverdueAttempt<'a> {
    pub(crate) gid: &'a str,
    pub(crate) saga: &'a str,
    pub(crate) worker: &'a str,
    /// Whether its call has ended without it.
    pub(crate) is_given_up: bool,
}

/// A worker that names a lease.
#[derive(Clone, Copy)]
pub(crate) struct LeaseHolder<'a> {
    pub(crate) worker: &'a Arc<str>,
    /// Whether the lease's run has come from an earlier node, and its functions still matter.
    pub(crate) is_taken_over: bool,
    /// Whether it was silent for so long that the earlier node may have ended the lease.
    pub(crate) was_silent: bool,
    /// Whether it has said that it stops.
    pub(crate) is_stopping: bool,
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    Running,
    Stop { reason: StopReason, is_news: bool },
    Lost,
}

/// The events that `Workers` has to pass on to waiting calls and requests.
pub(crate) struct Changes<C, R> {
    pub(crate) ended: Vec<(C, CallEnding<R>)>,
    pub(crate) ready: Vec<ReadyCall>,
    /// The workers that have a function to stop.
    pub(crate) stopping: Vec<Arc<str>>,
}

impl<C, R> Default for Changes<C, R> {
    fn default() -> Self {
        Self { ended: Vec::new(), ready: Vec::new(), stopping: Vec::new() }
    }
}

/// The time for which one node has held a block without a break.
#[derive(Clone, Copy)]
struct Term {
    id: u64,
    /// Until then, attempts of an earlier term may still attach.
    attach_until: u64,
}

/// The calls and attempts of one resource. `C` is the task that waits for a call, and `R` is the
/// result of a function.
pub(crate) struct CallTable<C, R> {
    lease_ms: u64,
    now: u64,
    count: u64,
    block_of: fn(&str) -> u8,
    terms: Vec<Term>,
    runs: HashMap<Arc<str>, CallsOfRun<C, R>>,
    /// The runs that time can change. Calls that only wait for a worker cost nothing.
    timed_runs: BTreeSet<Arc<str>>,
    /// The runs with an overdue or suspect attempt. Every request for calls reads them.
    troubled_runs: BTreeSet<Arc<str>>,
    /// The attempts that have attached while their calls were not in the table.
    unclaimed: Vec<CallLease>,
    queues: Queues,
    changes: Changes<C, R>,
}

impl<C, R> CallTable<C, R> {
    /// `term` must differ from every earlier one.
    pub(crate) fn new(lease_ms: u64, term: u64, block_of: fn(&str) -> u8) -> Self {
        Self {
            lease_ms,
            now: 0,
            count: 0,
            block_of,
            terms: vec![Term { id: term, attach_until: lease_ms }; 256],
            runs: HashMap::new(),
            timed_runs: BTreeSet::new(),
            troubled_runs: BTreeSet::new(),
            unclaimed: Vec::new(),
            queues: Queues::default(),
            changes: Changes::default(),
        }
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    pub(crate) fn take_changes(&mut self) -> Changes<C, R> {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn take_unclaimed(&mut self) -> Vec<CallLease> {
        std::mem::take(&mut self.unclaimed)
    }

    /// Begins a term for blocks that have come from another node.
    pub(crate) fn begin_term(&mut self, blocks: impl Iterator<Item = u8>, id: u64) {
        let term = Term { id, attach_until: self.now + self.lease_ms };
        blocks.for_each(|block| self.terms[usize::from(block)] = term);
    }

    /// Drops the calls of runs that have left, without an ending.
    pub(crate) fn forget(&mut self, has_left: impl Fn(&str) -> bool) {
        self.runs.retain(|gid, _| !has_left(gid));
        self.timed_runs.retain(|gid| !has_left(gid));
        self.troubled_runs.retain(|gid| !has_left(gid));
        self.queues.forget(has_left);
    }

    /// Adds a call. Its branch must have no other.
    pub(crate) fn add(&mut self, gid: &Arc<str>, mut call: FunctionCall<C>) {
        self.count += 1;
        call.number = self.count;
        let run = self.runs.entry(Arc::clone(gid)).or_default();
        call.is_suspect = run.losses.is_suspect(&call);
        run.calls.push(call);
        self.settle(gid);
    }

    /// Keeps a result for the next do of a branch, while the run has calls and for a while after.
    pub(crate) fn keep(&mut self, gid: &Arc<str>, branch: Arc<str>, result: R) {
        let serial = self.next_serial(gid, KEPT_RESULT_TIME);
        let mut attempt =
            FunctionAttempt::new(branch, false, serial, Arc::default(), self.time(gid));
        attempt.result = Some(result);
        attempt.renew_kept_result(self.time(gid));
        self.runs.entry(Arc::clone(gid)).or_default().attempts.push(attempt);
        self.settle(gid);
    }

    /// Adds the limits that follow from a worker's suspect and overdue attempts.
    pub(crate) fn restrict(&self, limits: &mut TakeLimits, worker: &str, capacity: usize) {
        let mut overdue = BTreeMap::<_, usize>::new();
        for (_, attempt) in self.attempts_of_troubled_runs().filter(|(_, it)| *it.worker == *worker)
        {
            limits.bars_suspects |= attempt.is_suspect();
            if let Some(call) = attempt.overdue_call(self.now) {
                *overdue.entry(&call.function).or_default() += 1;
            }
        }
        // The attempts of a single run must not close a step to the other runs.
        let most = (capacity / 2).max(OVERDUE_MAX + 1);
        limits.hanging.extend(overdue.into_iter().filter(|it| it.1 >= most).map(|it| it.0.clone()));
    }

    /// Hands out calls of these sagas, until `hand_out` returns false. `time_of_day_ms` orders the
    /// attempts of different terms. An undo comes with its step's late output, if any.
    pub(crate) fn take(
        &mut self,
        (worker, sagas, most): (&Arc<str>, &[String], usize),
        mut limits: TakeLimits,
        is_in_scope: impl Fn(&str) -> bool,
        time_of_day_ms: u64,
        mut hand_out: impl FnMut(CallLease, &mut C, Option<&R>) -> bool,
    ) {
        let chosen = self.queues.choose((sagas, most), &mut limits, &is_in_scope);
        for ready in &chosen {
            let gid = &ready.gid;
            let serial = self.next_serial(gid, time_of_day_ms);
            let time = self.time(gid);
            let Some(run) = self.runs.get_mut(gid) else { continue };
            let Some((call, late)) = run.begin(ready.number(), serial, worker, time) else {
                continue;
            };
            let lease = CallLease {
                gid: Arc::clone(gid),
                branch: Arc::clone(&call.branch),
                is_undo: call.purpose == Purpose::Undo,
                serial,
                is_suspect: call.is_suspect,
            };
            let goes_on = hand_out(lease, &mut call.caller, late);
            self.settle(gid);
            self.queues.end_turn(ready);
            if !goes_on {
                return;
            }
        }
        if chosen.len() < most {
            self.queues.pass_over_all(sagas, &limits, is_in_scope);
        }
    }

    /// Notes that an idle worker cannot take this call only because of the worker's scope.
    pub(crate) fn pass_over(&mut self, call: &ReadyCall) {
        self.queues.pass_over(call);
    }

    /// How many calls lack only a worker.
    pub(crate) fn queued(&self) -> usize {
        self.queues.count()
    }

    /// Whether a branch has a result that was [kept](Self::keep).
    pub(crate) fn has_kept(&self, gid: &str, branch: &str) -> bool {
        let mut attempts = self.runs.get(gid).into_iter().flat_map(|run| &run.attempts);
        attempts.any(|it| it.serial.time_of_day_ms == KEPT_RESULT_TIME && *it.branch == *branch)
    }

    pub(crate) fn is_running(&self, gid: &str) -> bool {
        self.runs.get(gid).is_some_and(|run| run.attempts.iter().any(FunctionAttempt::is_running))
    }

    pub(crate) fn may_attach(&self, gid: &str) -> bool {
        self.time(gid).may_attach
    }

    pub(crate) fn has_attempts(&self, gid: &str) -> bool {
        self.runs.get(gid).is_some_and(|run| !run.attempts.is_empty())
    }

    pub(crate) fn has_calls(
        &self,
        sagas: &[String],
        limits: &TakeLimits,
        is_in_scope: impl Fn(&str) -> bool,
    ) -> bool {
        self.queues.has_calls(sagas, limits, is_in_scope)
    }

    /// Whether this lease has held without a break, so that no undo can have overtaken its attempt.
    pub(crate) fn has_held(&mut self, lease: &CallLease) -> bool {
        self.running(lease).is_some_and(|attempt| !attempt.may_be_replaced)
    }

    pub(crate) fn renew(&mut self, lease: &CallLease, holder: LeaseHolder<'_>) -> Renewal {
        let ends_at = self.now + self.lease_ms;
        if self.attach(lease, holder) {
            self.settle(&lease.gid);
        }
        let Some(attempt) = self.running(lease) else { return Renewal::Lost };
        (attempt.ends_at, attempt.worker) = (ends_at, Arc::clone(holder.worker));
        attempt.is_worker_stopping |= holder.is_stopping;
        attempt.stop.map_or(Renewal::Running, |reason| Renewal::Stop {
            reason,
            is_news: !std::mem::replace(&mut attempt.is_told_to_stop, true),
        })
    }

    /// Ends an attempt with its result, and whether that is a success; `None` if it has not begun.
    pub(crate) fn report(
        &mut self,
        lease: &CallLease,
        holder: LeaseHolder<'_>,
        result: Option<(R, bool)>,
    ) {
        self.attach(lease, holder);
        let Some(attempt) = self.running(lease) else { return };
        attempt.returned(result);
        self.settle(&lease.gid);
    }

    /// The run is aborted: its waiting dos end, and its running ones are asked to stop.
    pub(crate) fn recall(&mut self, gid: &Arc<str>) {
        let Some(run) = self.runs.get_mut(gid) else { return };
        let dos = run.calls.iter_mut().filter(|call| call.purpose == Purpose::Step);
        dos.for_each(|call| call.is_recalled = true);
        self.settle(gid);
    }

    /// Ends calls of a run that no worker has, so that an operator can change them.
    pub(crate) fn withdraw(&mut self, gid: &Arc<str>, mut is_meant: impl FnMut(&mut C) -> bool) {
        let Some(run) = self.runs.get_mut(gid) else { return };
        for at in 0..run.calls.len() {
            if run.worker_of(&run.calls[at]).is_none() {
                let call = &mut run.calls[at];
                call.is_recalled |= is_meant(&mut call.caller);
            }
        }
        self.settle(gid);
    }

    /// Changes the call of a branch. Returns whether a worker runs it, or may still report that.
    pub(crate) fn change_call(
        &mut self,
        gid: &Arc<str>,
        branch: &str,
        change: impl FnOnce(&mut FunctionCall<C>),
    ) -> bool {
        let may_attach = self.may_attach(gid);
        let Some(run) = self.runs.get_mut(gid) else { return false };
        let Some(at) = run.calls.iter().position(|it| *it.branch == *branch) else { return false };
        change(&mut run.calls[at]);
        let call = &run.calls[at];
        let may_run = run.worker_of(call).is_some() || call.may_be_running && may_attach;
        self.settle(gid);
        may_run
    }

    pub(crate) fn advance_clock(&mut self, ms: u64) {
        self.now += ms;
        for gid in self.timed_runs.clone() {
            self.settle(&gid);
        }
    }

    /// All calls, each with its gid, and with its worker if it has one.
    pub(crate) fn calls(&self) -> impl Iterator<Item = (&str, &FunctionCall<C>, Option<&str>)> {
        self.runs.keys().flat_map(|gid| self.calls_of(gid).map(|(call, by)| (&**gid, call, by)))
    }

    pub(crate) fn calls_of(
        &self,
        gid: &str,
    ) -> impl Iterator<Item = (&FunctionCall<C>, Option<&str>)> {
        let run = self.runs.get(gid).into_iter();
        run.flat_map(|run| run.calls.iter().map(|call| (call, run.worker_of(call))))
    }

    /// The leases of the attempts that a worker runs for these sagas.
    pub(crate) fn leases_of(&self, worker: &str, sagas: &[String]) -> Vec<CallLease> {
        let mut leases = Vec::new();
        for (gid, run) in self.timed_runs.iter().filter_map(|gid| self.runs.get_key_value(gid)) {
            let own = run.attempts.iter().filter(|it| *it.worker == *worker);
            leases.extend(own.filter_map(|attempt| attempt.current_lease(gid, sagas)));
        }
        leases
    }

    pub(crate) fn overdue(&self) -> impl Iterator<Item = OverdueAttempt<'_>> {
        self.attempts_of_troubled_runs().filter_map(|(gid, attempt)| {
            let saga = &attempt.overdue_call(self.now)?.saga;
            let is_given_up = attempt.state != AttemptState::Current;
            Some(OverdueAttempt { gid, saga, worker: &attempt.worker, is_given_up })
        })
    }

    fn attempts_of_troubled_runs(&self) -> impl Iterator<Item = (&str, &FunctionAttempt<R>)> {
        let runs = self.troubled_runs.iter().filter_map(|gid| Some((&**gid, self.runs.get(gid)?)));
        runs.flat_map(|(gid, run)| run.attempts.iter().map(move |attempt| (gid, attempt)))
    }

    /// Adds an attempt that an earlier term has handed out. Returns whether it was new.
    fn attach(&mut self, lease: &CallLease, holder: LeaseHolder<'_>) -> bool {
        let time = self.time(&lease.gid);
        if !time.may_attach || !holder.is_taken_over || lease.serial.term == time.term {
            return false;
        }
        let CallsOfRun { calls, attempts, .. } =
            self.runs.entry(Arc::clone(&lease.gid)).or_default();
        let of_branch = || attempts.iter().filter(|it| it.branch == lease.branch);
        if of_branch().any(|it| it.serial == lease.serial) || of_branch().count() >= ATTACHED_MAX {
            return false;
        }
        let branch = Arc::clone(&lease.branch);
        let worker = Arc::clone(holder.worker);
        let mut attempt = FunctionAttempt::new(branch, lease.is_undo, lease.serial, worker, time);
        attempt.may_be_replaced = holder.was_silent;
        attempts.push(attempt);
        if !calls.iter().any(|call| call.branch == lease.branch) {
            self.unclaimed.push(lease.clone());
        }
        true
    }

    fn running(&mut self, lease: &CallLease) -> Option<&mut FunctionAttempt<R>> {
        let attempts = &mut self.runs.get_mut(&lease.gid)?.attempts;
        let is_it =
            |it: &&mut FunctionAttempt<R>| it.serial == lease.serial && it.branch == lease.branch;
        attempts.iter_mut().find(is_it).filter(|attempt| attempt.is_running())
    }

    fn next_serial(&mut self, gid: &str, time_of_day_ms: u64) -> AttemptId {
        self.count += 1;
        AttemptId { time_of_day_ms, number: self.count, term: self.time(gid).term }
    }

    fn time(&self, gid: &str) -> RunClock {
        let Term { id, attach_until } = self.terms[usize::from((self.block_of)(gid))];
        let now = self.now;
        let lease_ms = self.lease_ms;
        RunClock { now, lease_ms, term: id, may_attach: now <= attach_until }
    }

    /// Applies the rules to a run that has changed, and keeps the queues in step.
    fn settle(&mut self, gid: &Arc<str>) {
        let time = self.time(gid);
        let Some(run) = self.runs.get_mut(gid) else { return };
        run.losses.expire(&run.calls, time);
        for (call, ending) in run.end_calls(time, &mut self.changes.stopping) {
            if call.is_queued {
                self.queues.leave(&call);
            }
            run.losses.note(&call, &ending, time.now);
            self.changes.ended.push((call.caller, ending));
        }
        run.attempts.retain(|it| it.state != AttemptState::Ended || it.is_remembered(time));
        for at in 0..run.calls.len() {
            let is_held = run.has_attempt_in_the_way(&run.calls[at]);
            let call = &mut run.calls[at];
            // These can stay here while workers are idle, so they must not hold up the backlog.
            if is_held || call.is_suspect {
                call.permit = None;
            }
            let is_ready =
                !(is_held || call.is_throttled || call.may_be_running && time.may_attach);
            match (std::mem::replace(&mut call.is_queued, is_ready), is_ready) {
                (true, false) => self.queues.leave(call),
                (false, true) => self.changes.ready.push(self.queues.enter(gid, call)),
                _ => {}
            }
        }
        if run.attempts.iter().any(|it| it.is_suspect() || it.overdue_call(time.now).is_some()) {
            self.troubled_runs.insert(Arc::clone(gid));
        } else {
            self.troubled_runs.remove(gid);
        }
        let has_only_calls = run.attempts.is_empty() && run.losses.is_empty();
        if !has_only_calls || run.calls.iter().any(|call| !call.is_queued) {
            self.timed_runs.insert(Arc::clone(gid));
            return;
        }
        self.timed_runs.remove(gid);
        if run.calls.is_empty() {
            self.runs.remove(gid);
        }
    }
}
