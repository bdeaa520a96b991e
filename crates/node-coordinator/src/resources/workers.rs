//! Hands the calls of sagas' functions to *workers*, which are processes of the user that long-poll
//! the node. A worker holds each call under a lease, so that the call can be repeated if the worker
//! dies. `execution` adds the calls, as if to a service, and `api/workers.rs` brings the workers'
//! requests. The pure [`table`] makes all decisions; this file gives it a clock and a lock, and
//! wakes the calls and requests that wait.

mod participant;
pub mod protocol;
mod running;
mod table;
mod texts;
mod throttling;
mod views;

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::RunId,
    share::{Blocks, block},
    transaction::Index,
    vote::Reply,
};
use handfast_node_base::{
    config::Scope,
    platform::cluster::ownership::Ownership,
    problem::{Problem, codes},
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::table::{CallEnding, CallLease, FunctionCall, Purpose, TakeLimits};
use self::{
    protocol::{
        WorkerCall, WorkerFailure, WorkerOrders, WorkerPoll, WorkerResult, WorkerStop,
        WorkerStopReason,
    },
    table::{CallTable, LeaseHolder, ReadyCall, Renewal, StopReason},
};
use crate::{
    model::{Filling, functions::AttemptOrigin},
    resources::limiter::RateTurn,
    role::Role,
};

/// Most workers of one resource.
const WORKERS_MAX: usize = 10_000;
/// How many failures of one worker are shown.
pub(crate) const RECENT_FAILURES_MAX: usize = 5;
/// A response takes no further call once their bodies are this long.
const BODIES_BYTES_MAX: usize = 2 << 20;
/// The table's clock advances so often in one lease.
const TICKS_PER_LEASE: u32 = 20;

/// The result of a function.
pub(crate) struct Returned {
    pub(crate) reply: Reply,
    /// Whether a refusal may have left an effect.
    pub(crate) needs_undo: bool,
    /// Whether the function has failed because its worker stops.
    pub(crate) is_given_back: bool,
    pub(crate) origin: AttemptOrigin,
}

impl Returned {
    /// A result for which no function has run.
    pub(crate) fn by_node(reply: Reply) -> Self {
        Self { reply, needs_undo: false, is_given_back: false, origin: AttemptOrigin::default() }
    }
}

/// A channel that never sends. Its creator waits until all clones are dropped, which shows that the
/// results of its request have been sent to the machines.
pub(crate) type Receipt = mpsc::Sender<()>;

/// The end of a call.
pub(crate) struct EndedCall {
    pub(crate) ending: CallEnding<Returned>,
    /// The time since a worker took it.
    pub(crate) took: Duration,
    pub(crate) receipt: Option<Receipt>,
}

/// The task that waits for a call.
pub(crate) struct WaitingTask {
    pub(crate) index: Index,
    /// The call as a worker gets it, but without its lease.
    pub(crate) call: WorkerCall,
    /// The values of an undo whose step has no recorded output.
    pub(crate) without_output: Option<Box<Filling>>,
    /// When it began to wait, and later when a worker took it.
    pub(crate) since: Instant,
    /// Its turn at its step's rate, until a worker takes it.
    pub(crate) turn: Option<RateTurn>,
    pub(crate) sender: oneshot::Sender<EndedCall>,
}

impl WaitingTask {
    /// The call for a worker. `late` is a success of its step that the machine has not learned.
    fn call_with(&self, lease: &CallLease, late: Option<&Returned>) -> WorkerCall {
        let mut call = WorkerCall { lease: lease.text(), ..self.call.clone() };
        if let (Some(filling), Some(Returned { reply: Reply::Done(output), .. })) =
            (&self.without_output, late)
            && let Some(body) = filling.clone().undo_body_with(self.index, output.clone())
        {
            call.body = body;
        }
        call
    }
}

struct Worker {
    sagas: Vec<String>,
    scope: Scope,
    capacity: usize,
    /// By the table's clock.
    seen_at: u64,
    is_stopping: bool,
    /// These two flags tell what has happened since the worker's last request that may wait.
    has_function_to_stop: bool,
    has_reported: bool,
    failure_count: usize,
    /// The newest first.
    recent_failures: Vec<WorkerFailure>,
}

/// A worker's long poll, which waits for a call or for an order to stop a function.
struct WaitingPoll {
    worker: Arc<str>,
    takes: bool,
    limits: TakeLimits,
    wake: oneshot::Sender<()>,
}

/// Whether a waiting request is out of date, so that its worker should send a new one.
fn is_outdated(takes: bool, limits: &TakeLimits, is_stopping: bool, has_reported: bool) -> bool {
    match takes {
        true => is_stopping || has_reported && limits.is_any_reached(),
        false => has_reported,
    }
}

/// The result of [`Workers::hear`].
#[derive(Default)]
pub(crate) struct PollOutcome {
    pub(crate) orders: WorkerOrders,
    /// Whether one of the orders is new to the worker.
    pub(crate) has_news: bool,
    /// The dos that may have had an effect after their undos.
    pub(crate) late: Vec<CallLease>,
    /// The attempts from an earlier node that have attached while their calls were not in the
    /// table.
    pub(crate) unclaimed: Vec<CallLease>,
}

struct CallsAndWorkers {
    table: CallTable<WaitingTask, Returned>,
    workers: HashMap<Arc<str>, Worker>,
    polls: VecDeque<WaitingPoll>,
}

/// The calls and the workers of one resource, as far as this node holds their runs.
pub struct Workers {
    lease: Duration,
    state: Mutex<CallsAndWorkers>,
}

/// The facts about a worker's request that only the rest of the node knows.
pub(crate) struct PollContext<'a> {
    pub(crate) scope: &'a Scope,
    pub(crate) receipt: &'a Receipt,
    /// The leases that the token must not renew or answer, although it has their gids' prefix.
    pub(crate) foreign: &'a HashSet<String>,
    /// Whether this run of this gid has come from an earlier node, and its functions still matter.
    pub(crate) is_taken_over: &'a (dyn Fn(&str, RunId) -> bool + Sync),
}

fn new_term() -> u64 {
    // The second half of a UUID of version 7 is random, but for a few bits.
    uuid::Uuid::now_v7().as_u64_pair().1
}

impl Workers {
    pub(crate) fn new(lease: Duration) -> Self {
        let table = CallTable::new(lease.as_millis() as u64, new_term(), block);
        let state = CallsAndWorkers { table, workers: HashMap::new(), polls: VecDeque::new() };
        Self { lease, state: Mutex::new(state) }
    }

    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Starts its clock as soon as the node takes requests.
    pub(crate) fn start(self: Arc<Self>, role: &Role) {
        let ownership = role.ownership().clone();
        role.tasks().spawn(async move {
            ownership.until_active().await;
            self.run_clock(&ownership).await;
        });
    }

    /// Advances the table's clock. It counts only time in which a worker could renew its leases:
    /// none while the node is paused, or while its store is unavailable.
    async fn run_clock(&self, ownership: &Ownership) {
        let tick = self.lease / TICKS_PER_LEASE;
        let lease_ms = self.lease.as_millis() as u64;
        loop {
            tokio::time::sleep(tick).await;
            if ownership.check_for_open_work().await.is_err() {
                continue;
            }
            self.update_and_wake(None, |CallsAndWorkers { table, workers, polls }| {
                table.advance_clock(tick.as_millis() as u64);
                workers.retain(|_, worker| table.now() <= worker.seen_at + lease_ms);
                polls.retain(|poll| !poll.wake.is_closed());
            });
        }
    }

    /// Adds a call. `call` runs under the lock, so that no abort can recall the run's calls between
    /// making this one and adding it.
    pub(crate) fn add(&self, gid: &Arc<str>, call: impl FnOnce() -> FunctionCall<WaitingTask>) {
        self.update_and_wake(None, |state| state.table.add(gid, call()));
    }

    /// Gives the next do of a branch this reply, without asking a worker.
    pub(crate) fn keep(&self, gid: &Arc<str>, branch: Arc<str>, reply: Reply) {
        let returned = Returned::by_node(reply);
        self.update_and_wake(None, |state| state.table.keep(gid, branch, returned));
    }

    pub(crate) fn has_kept(&self, gid: &str, branch: &str) -> bool {
        self.state.lock().table.has_kept(gid, branch)
    }

    /// The saga of a lease's branch, if that has a call now.
    pub(crate) fn saga_of(&self, lease: &CallLease) -> Option<Arc<str>> {
        let state = self.state.lock();
        let found = state.table.calls_of(&lease.gid).find(|it| it.0.branch == lease.branch);
        found.map(|(call, _)| Arc::clone(&call.saga))
    }

    /// How many calls lack only a worker.
    pub(crate) fn queued(&self) -> usize {
        self.state.lock().table.queued()
    }

    /// Ends the waiting `do` calls of an aborted run, and asks the workers to stop its running
    /// ones.
    pub(crate) fn recall(&self, gid: &Arc<str>) {
        self.update_and_wake(None, |state| state.table.recall(gid));
    }

    /// Ends the calls of a branch that no worker has.
    pub(crate) fn withdraw(&self, gid: &Arc<str>, branch: Index, receipt: Option<&Receipt>) {
        self.update_and_wake(receipt, |state| {
            state.table.withdraw(gid, |caller| caller.index == branch)
        });
    }

    /// Notes that this node has taken over these blocks (hash slots), whose functions may still
    /// run.
    pub(crate) fn blocks_came(&self, blocks: Blocks) {
        self.update_and_wake(None, |state| state.table.begin_term(blocks.iter(), new_term()));
    }

    /// Drops the calls of the runs in these blocks, which have moved to another node.
    pub(crate) fn blocks_left(&self, blocks: Blocks) {
        self.update_and_wake(None, |state| state.table.forget(|gid| blocks.holds(gid)));
    }

    /// Notes a worker, takes its results and renews its leases.
    pub(crate) fn handle_poll(
        &self,
        (poll, results): (&WorkerPoll, Vec<WorkerResult>),
        context: &PollContext<'_>,
    ) -> Result<PollOutcome, Problem> {
        let worker = Arc::from(&*poll.worker);
        let lease_ms = self.lease.as_millis() as u64;
        let was_silent = poll.silent_ms >= lease_ms;
        let claimed = |text: &str| {
            let (lease, run) = CallLease::parse(text).filter(|it| {
                context.scope.has_name(&it.0.gid) && !context.foreign.contains(text)
            })?;
            let is_taken_over = (context.is_taken_over)(&lease.gid, run);
            let is_stopping = poll.stopping;
            Some((lease, LeaseHolder { worker: &worker, is_taken_over, was_silent, is_stopping }))
        };
        let results = results.into_iter().filter_map(|it| {
            Some((claimed(&it.lease)?, it.may_be_late(was_silent), it.returned(&worker)))
        });
        let (results, running): (Vec<_>, Vec<_>) =
            (results.collect(), poll.running.iter().map(|text| (text, claimed(text))).collect());
        self.update_and_wake(Some(context.receipt), |state| {
            state.note_worker(&worker, poll, context.scope, !results.is_empty())?;
            let mut heard = PollOutcome::default();
            heard.orders.lease_ms = lease_ms;
            for ((lease, holder), may_be_late, returned) in results {
                if may_be_late && !lease.is_undo && !state.table.has_held(&lease) {
                    heard.late.push(lease.clone());
                }
                let is_done = |it: &Returned| matches!(it.reply, Reply::Done(_));
                let result = returned.map(|it| (is_done(&it), it)).map(|(done, it)| (it, done));
                state.table.report(&lease, holder, result);
            }
            for (text, claimed) in running {
                let renewal = claimed.map(|(lease, holder)| state.table.renew(&lease, holder));
                let (reason, is_news) = match renewal.unwrap_or(Renewal::Lost) {
                    Renewal::Running => continue,
                    Renewal::Lost => (WorkerStopReason::Lost, true),
                    Renewal::Stop { reason: StopReason::Aborted, is_news } => {
                        (WorkerStopReason::Aborted, is_news)
                    }
                    Renewal::Stop { is_news, .. } => (WorkerStopReason::Timeout, is_news),
                };
                heard.orders.stop.push(WorkerStop { lease: text.clone(), reason });
                heard.has_news |= is_news;
            }
            heard.unclaimed = state.table.take_unclaimed();
            Ok(heard)
        })
    }

    /// Hands out calls to a worker whose request has passed [`Workers::hear`].
    pub(crate) fn take(
        &self,
        poll: &WorkerPoll,
        scope: &Scope,
        bars_suspects: bool,
        now_ms: u64,
    ) -> Vec<WorkerCall> {
        let mut calls = Vec::new();
        let mut bytes = 0;
        self.update_and_wake(None, |CallsAndWorkers { table, workers, .. }| {
            let worker = workers.get_key_value(&*poll.worker).filter(|it| !it.1.is_stopping);
            // A request with another scope may have used the name since this one was heard.
            let Some((name, worker)) = worker.filter(|it| it.1.scope == *scope) else { return };
            let mut limits = TakeLimits::new(poll.take_by_step.clone(), bars_suspects);
            table.restrict(&mut limits, name, worker.capacity);
            let is_in_scope = |gid: &str| scope.has_name(gid);
            let taker = (name, &worker.sagas[..], poll.take);
            table.take(taker, limits, is_in_scope, now_ms, |lease, task, late| {
                task.since = Instant::now();
                task.turn.take().into_iter().for_each(RateTurn::use_up);
                let call = task.call_with(&lease, late);
                bytes += call.body.len();
                calls.push(call);
                bytes < BODIES_BYTES_MAX
            });
        });
        calls
    }

    /// Returns when there is something to tell a worker: true if that may be a call or an order.
    pub(crate) async fn wait(&self, name: &str, takes: bool, mut limits: TakeLimits) -> bool {
        let (wake, woken) = oneshot::channel();
        // A worker that is not known here waits in vain, until its request ends.
        let mut wake_up = Some(wake);
        'known: {
            let CallsAndWorkers { table, workers, polls } = &mut *self.state.lock();
            let Some((name, worker)) = workers.get_key_value(name) else { break 'known };
            if worker.has_function_to_stop {
                return true;
            }
            table.restrict(&mut limits, name, worker.capacity);
            if is_outdated(takes, &limits, worker.is_stopping, worker.has_reported) {
                return false;
            }
            if takes && table.has_calls(&worker.sagas, &limits, |gid| worker.scope.has_name(gid)) {
                return true;
            }
            let worker = Arc::clone(name);
            polls.extend(wake_up.take().map(|wake| WaitingPoll { worker, takes, limits, wake }));
        }
        woken.await.is_ok()
    }

    /// Changes the state, and wakes the requests and the calls that the change concerns.
    fn update_and_wake<T>(
        &self,
        receipt: Option<&Receipt>,
        change: impl FnOnce(&mut CallsAndWorkers) -> T,
    ) -> T {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        let changes = state.table.take_changes();
        for call in changes.ready {
            state.wake_one(&call);
        }
        for name in changes.stopping {
            state.workers.get_mut(&name).into_iter().for_each(|it| it.has_function_to_stop = true);
            let woken = state.remove_polls(|poll| poll.worker == name);
            woken.into_iter().for_each(|poll| _ = poll.wake.send(()));
        }
        drop(state);
        for (WaitingTask { since, sender, .. }, ending) in changes.ended {
            let _ =
                sender.send(EndedCall { ending, took: since.elapsed(), receipt: receipt.cloned() });
        }
        changed
    }
}

impl Worker {
    fn has(&self, saga: &str) -> bool {
        !self.is_stopping && self.sagas.iter().any(|it| it == saga)
    }

    fn takes(&self, saga: &str, gid: &str) -> bool {
        self.has(saga) && self.scope.has_name(gid)
    }
}

impl CallsAndWorkers {
    fn note_worker(
        &mut self,
        name: &Arc<str>,
        poll: &WorkerPoll,
        scope: &Scope,
        has_results: bool,
    ) -> Result<(), Problem> {
        // Any token can send any name, so what a worker has said holds only for its own scope.
        if self.workers.get(name).is_some_and(|known| known.scope != *scope) {
            self.workers.remove(name);
        }
        if self.workers.len() >= WORKERS_MAX && !self.workers.contains_key(name) {
            let detail = format!("the resource has {WORKERS_MAX} workers, which is the limit");
            return Err(Problem::new(&codes::BUSY, detail).cure("Run fewer and larger workers."));
        }
        let worker = self.workers.entry(Arc::clone(name)).or_insert_with(|| Worker {
            sagas: Vec::new(),
            scope: scope.clone(),
            capacity: 0,
            seen_at: 0,
            is_stopping: false,
            has_function_to_stop: false,
            has_reported: false,
            failure_count: 0,
            recent_failures: Vec::new(),
        });
        // A report may leave these out.
        if !poll.sagas.is_empty() {
            worker.sagas.clone_from(&poll.sagas);
            worker.capacity = poll.capacity;
        }
        if poll.wait_ms > 0 {
            (worker.has_function_to_stop, worker.has_reported) = (false, false);
        }
        worker.seen_at = self.table.now();
        worker.is_stopping |= poll.stopping;
        worker.has_reported |= has_results;
        if has_results || poll.stopping {
            let ends =
                |it: &WaitingPoll| is_outdated(it.takes, &it.limits, poll.stopping, has_results);
            self.remove_polls(|it| it.worker == *name && ends(it));
        }
        Ok(())
    }

    /// A request whose entry is dropped returns with nothing.
    fn remove_polls(&mut self, is_meant: impl Fn(&WaitingPoll) -> bool) -> Vec<WaitingPoll> {
        let mut removed = Vec::new();
        while let Some(at) = self.polls.iter().position(&is_meant) {
            removed.extend(self.polls.remove(at));
        }
        removed
    }

    /// Wakes the request that has waited longest among those that can take a call.
    fn wake_one(&mut self, call: &ReadyCall) {
        let Self { table, workers, polls } = self;
        let idle_worker = |poll: &WaitingPoll| {
            let worker = workers.get(&poll.worker).filter(|_| poll.takes)?;
            (worker.has(&call.saga) && poll.limits.allow(call)).then_some(worker)
        };
        let can_take = |poll: &WaitingPoll| {
            idle_worker(poll).is_some_and(|worker| worker.scope.has_name(&call.gid))
        };
        while let Some(poll) = polls.iter().position(can_take).and_then(|at| polls.remove(at)) {
            if poll.wake.send(()).is_ok() {
                return;
            }
        }
        if polls.iter().any(|poll| idle_worker(poll).is_some()) {
            table.pass_over(call);
        }
    }
}
