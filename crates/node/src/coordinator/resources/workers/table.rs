//! The calls that wait for workers, and the leases of their attempts.
//!
//! It has no clock and does no I/O: time passes by [`CallTable::pass`], and what others must do is
//! left in [`CallTable::changes`]. `docs/internals/workers.md` states its rules.

mod run;
#[cfg(test)]
mod simulation;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

pub(crate) use self::run::{CallEnding, FunctionCall, Purpose, Serial, StopReason};
use self::run::{CallsOfRun, FunctionAttempt, KEPT, Standing, Time};

/// Most attempts of one branch that attach after a start.
const ATTACHED_MAX: usize = 16;

/// Names an attempt, and its call, so that a later node can find both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CallLease {
    pub(crate) gid: Arc<str>,
    /// The id of the branch or item.
    pub(crate) branch: Arc<str>,
    pub(crate) is_undo: bool,
    pub(crate) serial: Serial,
}

/// A worker that names a lease.
#[derive(Clone, Copy)]
pub(crate) struct LeaseHolder<'a> {
    pub(crate) worker: &'a Arc<str>,
    /// Whether the lease's run has come from an earlier node, and its functions still matter.
    pub(crate) is_taken_over: bool,
    /// Whether it was silent for so long that the earlier node may have ended the lease.
    pub(crate) was_silent: bool,
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    Running,
    Stop { reason: StopReason, is_news: bool },
    Lost,
}

/// What the owner of the table has to pass on.
pub(crate) struct Changes<C, R> {
    pub(crate) ended: Vec<(C, CallEnding<R>)>,
    /// The saga and the gid of each call that can be taken now.
    pub(crate) ready: Vec<(Arc<str>, Arc<str>)>,
    /// The workers that have a function to stop.
    pub(crate) stopping: Vec<Arc<str>>,
}

impl<C, R> Default for Changes<C, R> {
    fn default() -> Self {
        Self { ended: Vec::new(), ready: Vec::new(), stopping: Vec::new() }
    }
}

/// A call's place in its queue: older runs come first, so that a backlog does not delay their ends.
type Place = ((u32, u64), u64);
/// The gids of the calls that can be taken, by their sagas.
type Queues = BTreeMap<Arc<str>, BTreeMap<Place, Arc<str>>>;

/// The time for which one node has held a block without a break.
#[derive(Clone, Copy)]
struct Term {
    id: u64,
    /// Until then, attempts of an earlier term may still attach.
    unsure_until: u64,
}

/// `C` is whoever waits for a call, and `R` the result of a function.
pub(crate) struct CallTable<C, R> {
    lease_ms: u64,
    now: u64,
    count: u64,
    block_of: fn(&str) -> u8,
    terms: Vec<Term>,
    runs: HashMap<Arc<str>, CallsOfRun<C, R>>,
    /// The runs that time can change. Calls that only wait for a worker cost nothing.
    timed: BTreeSet<Arc<str>>,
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
            terms: vec![Term { id: term, unsure_until: lease_ms }; 256],
            runs: HashMap::new(),
            timed: BTreeSet::new(),
            queues: Queues::new(),
            changes: Changes::default(),
        }
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    pub(crate) fn changes(&mut self) -> Changes<C, R> {
        std::mem::take(&mut self.changes)
    }

    /// Begins a term for blocks that have come from another node.
    pub(crate) fn begin_term(&mut self, blocks: impl Iterator<Item = u8>, id: u64) {
        let term = Term { id, unsure_until: self.now + self.lease_ms };
        blocks.for_each(|block| self.terms[usize::from(block)] = term);
    }

    /// Drops the calls of runs that have left, without an ending.
    pub(crate) fn forget(&mut self, has_left: impl Fn(&str) -> bool) {
        self.runs.retain(|gid, _| !has_left(gid));
        self.timed.retain(|gid| !has_left(gid));
        self.queues.retain(|_, queue| {
            queue.retain(|_, gid| !has_left(gid));
            !queue.is_empty()
        });
    }

    /// Adds a call. Its branch must have no other.
    pub(crate) fn add(&mut self, gid: &Arc<str>, mut call: FunctionCall<C>) {
        self.count += 1;
        call.number = self.count;
        self.runs.entry(Arc::clone(gid)).or_default().calls.push(call);
        self.settle(gid);
    }

    /// Keeps a result for the next do of a branch, while the run has calls and for a while after.
    pub(crate) fn keep(&mut self, gid: &Arc<str>, branch: Arc<str>, result: R) {
        let serial = self.next_serial(gid, KEPT);
        let mut attempt =
            FunctionAttempt::new(branch, false, serial, Arc::default(), self.time(gid));
        attempt.result = Some(result);
        attempt.keep_on(self.time(gid));
        self.runs.entry(Arc::clone(gid)).or_default().attempts.push(attempt);
        self.settle(gid);
    }

    /// Hands out the oldest calls of these sagas, until `hand_out` returns false. `time_of_day_ms`
    /// orders the attempts of different terms. An undo comes with its step's late output, if any.
    pub(crate) fn take(
        &mut self,
        (worker, sagas, most): (&Arc<str>, &[String], usize),
        may_take: impl Fn(&str) -> bool,
        time_of_day_ms: u64,
        mut hand_out: impl FnMut(CallLease, &mut C, Option<&R>) -> bool,
    ) {
        let queues = sagas.iter().filter_map(|saga| self.queues.get(saga.as_str()));
        let each = queues.flat_map(|queue| queue.iter().filter(|it| may_take(it.1)).take(most));
        let oldest = BTreeMap::from_iter(each.map(|(place, gid)| (*place, Arc::clone(gid))));
        for ((_, number), gid) in oldest.into_iter().take(most) {
            let (serial, time) = (self.next_serial(&gid, time_of_day_ms), self.time(&gid));
            let Some(run) = self.runs.get_mut(&gid) else { continue };
            let Some((call, late)) = run.begin(number, serial, worker, time) else { continue };
            let (branch, is_undo) = (Arc::clone(&call.branch), call.purpose == Purpose::Undo);
            let lease = CallLease { gid: Arc::clone(&gid), branch, is_undo, serial };
            let goes_on = hand_out(lease, &mut call.caller, late);
            self.settle(&gid);
            if !goes_on {
                return;
            }
        }
    }

    /// How many calls lack only a worker.
    pub(crate) fn queued(&self) -> usize {
        self.queues.values().map(BTreeMap::len).sum()
    }

    /// Whether a branch has a result that was [kept](Self::keep).
    pub(crate) fn has_kept(&self, gid: &str, branch: &str) -> bool {
        let mut attempts = self.runs.get(gid).into_iter().flat_map(|run| &run.attempts);
        attempts.any(|it| it.serial.time_of_day_ms == KEPT && *it.branch == *branch)
    }

    pub(crate) fn is_running(&self, gid: &str) -> bool {
        self.runs.get(gid).is_some_and(|run| run.attempts.iter().any(FunctionAttempt::is_running))
    }

    pub(crate) fn may_attach(&self, gid: &str) -> bool {
        self.time(gid).is_unsure
    }

    pub(crate) fn has_calls(&self, sagas: &[String], may_take: impl Fn(&str) -> bool) -> bool {
        let queues = sagas.iter().filter_map(|saga| self.queues.get(saga.as_str()));
        queues.flat_map(BTreeMap::values).any(|gid| may_take(gid))
    }

    pub(crate) fn renew(&mut self, lease: &CallLease, holder: LeaseHolder<'_>) -> Renewal {
        let ends_at = self.now + self.lease_ms;
        if self.attach(lease, holder) {
            self.settle(&lease.gid);
        }
        let Some(attempt) = self.running(lease) else { return Renewal::Lost };
        (attempt.ends_at, attempt.worker) = (ends_at, Arc::clone(holder.worker));
        attempt.stop.map_or(Renewal::Running, |reason| Renewal::Stop {
            reason,
            is_news: !std::mem::replace(&mut attempt.is_told, true),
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

    pub(crate) fn pass(&mut self, ms: u64) {
        self.now += ms;
        for gid in self.timed.clone() {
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

    /// Adds an attempt that an earlier term has handed out. Returns whether it was new.
    fn attach(&mut self, lease: &CallLease, holder: LeaseHolder<'_>) -> bool {
        let time = self.time(&lease.gid);
        if !time.is_unsure || !holder.is_taken_over || lease.serial.term == time.term {
            return false;
        }
        let attempts = &mut self.runs.entry(Arc::clone(&lease.gid)).or_default().attempts;
        let of_branch = || attempts.iter().filter(|it| it.branch == lease.branch);
        if of_branch().any(|it| it.serial == lease.serial) || of_branch().count() >= ATTACHED_MAX {
            return false;
        }
        let (branch, worker) = (Arc::clone(&lease.branch), Arc::clone(holder.worker));
        let mut attempt = FunctionAttempt::new(branch, lease.is_undo, lease.serial, worker, time);
        attempt.may_be_replaced = holder.was_silent;
        attempts.push(attempt);
        true
    }

    fn running(&mut self, lease: &CallLease) -> Option<&mut FunctionAttempt<R>> {
        let attempts = &mut self.runs.get_mut(&lease.gid)?.attempts;
        let is_it =
            |it: &&mut FunctionAttempt<R>| it.serial == lease.serial && it.branch == lease.branch;
        attempts.iter_mut().find(is_it).filter(|attempt| attempt.is_running())
    }

    fn next_serial(&mut self, gid: &str, time_of_day_ms: u64) -> Serial {
        self.count += 1;
        Serial { time_of_day_ms, number: self.count, term: self.time(gid).term }
    }

    fn time(&self, gid: &str) -> Time {
        let Term { id, unsure_until } = self.terms[usize::from((self.block_of)(gid))];
        let (now, lease_ms) = (self.now, self.lease_ms);
        Time { now, lease_ms, term: id, is_unsure: now <= unsure_until }
    }

    /// Applies the rules to a run that has changed, and keeps the queues in step.
    fn settle(&mut self, gid: &Arc<str>) {
        let time = self.time(gid);
        let Some(run) = self.runs.get_mut(gid) else { return };
        for (call, ending) in run.end_calls(time, &mut self.changes.stopping) {
            if call.is_queued {
                leave(&mut self.queues, &call);
            }
            self.changes.ended.push((call.caller, ending));
        }
        run.attempts.retain(|it| it.standing != Standing::Ended || it.is_remembered(time));
        for at in 0..run.calls.len() {
            let is_ready = run.is_ready(&run.calls[at], time);
            let call = &mut run.calls[at];
            match (std::mem::replace(&mut call.is_queued, is_ready), is_ready) {
                (true, false) => leave(&mut self.queues, call),
                (false, true) => {
                    let queue = self.queues.entry(Arc::clone(&call.saga)).or_default();
                    queue.insert((call.run, call.number), Arc::clone(gid));
                    self.changes.ready.push((Arc::clone(&call.saga), Arc::clone(gid)));
                }
                _ => {}
            }
        }
        if !run.attempts.is_empty() || run.calls.iter().any(|call| !call.is_queued) {
            self.timed.insert(Arc::clone(gid));
            return;
        }
        self.timed.remove(gid);
        if run.calls.is_empty() {
            self.runs.remove(gid);
        }
    }
}

fn leave<C>(queues: &mut Queues, call: &FunctionCall<C>) {
    let Some(queue) = queues.get_mut(&call.saga) else { return };
    queue.remove(&(call.run, call.number));
    if queue.is_empty() {
        queues.remove(&call.saga);
    }
}
