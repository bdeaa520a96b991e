//! Workers: processes that ask the node for the calls of their sagas' functions.
//!
//! To the machines they are a service. [`table`] decides; this file gives it a clock, and wakes the
//! calls and the requests that wait.

pub mod protocol;
mod running;
mod table;
mod texts;

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::{BranchId, RunId},
    share::{Blocks, block},
    transaction::Index,
    vote::{Ack, Cause, Proof, Refusal, Reply},
    work::Work,
};
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::table::{CallEnding, CallLease, FunctionCall, Purpose};
use self::{
    protocol::{
        WorkerCall, WorkerLine, WorkerList, WorkerOrders, WorkerPoll, WorkerQueue, WorkerResult,
        WorkerStop, WorkerStopReason,
    },
    table::{CallTable, LeaseHolder, Renewal, StopReason},
};
use crate::{
    config::Scope,
    coordinator::{model::Filling, role::Role},
    platform::cluster::ownership::Ownership,
    problem::{Problem, codes},
};

/// Most workers of one resource.
const WORKERS_MAX: usize = 10_000;
/// A response takes no further call once their bodies are this long.
const BODIES_BYTES_MAX: usize = 2 << 20;
/// The table's clock advances so often in one lease.
const TICKS: u32 = 20;
const ONLY_FUNCTIONS: &str = "workers only run functions";

/// The result of a function.
pub(crate) struct Returned {
    pub(crate) reply: Reply,
    /// Whether a refusal may have left an effect.
    pub(crate) needs_undo: bool,
}

/// Never sends. Whoever has made it waits until all its clones are dropped, which is when the
/// machines' inputs for its results have been sent.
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
    /// Without its lease.
    pub(crate) call: WorkerCall,
    /// The values of an undo whose step has no recorded output.
    pub(crate) without_output: Option<Box<Filling>>,
    /// When it began to wait, and later when a worker took it.
    pub(crate) since: Instant,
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
    /// Whether these have happened since its last request that may wait.
    has_function_to_stop: bool,
    has_reported: bool,
}

/// A request that waits.
struct WaitingPoll {
    worker: Arc<str>,
    takes: bool,
    wake: oneshot::Sender<()>,
}

struct CallsAndWorkers {
    table: CallTable<WaitingTask, Returned>,
    workers: HashMap<Arc<str>, Worker>,
    polls: VecDeque<WaitingPoll>,
}

/// The calls and the workers of one resource, as far as this node holds their runs.
pub(crate) struct Workers {
    lease: Duration,
    state: Mutex<CallsAndWorkers>,
}

/// What only the rest of the node knows of a request.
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

    pub(crate) fn lease(&self) -> Duration {
        self.lease
    }

    /// Starts its clock as soon as the node takes requests.
    pub(crate) fn start(self: Arc<Self>, role: &Role) {
        let ownership = role.ownership().clone();
        role.tasks().spawn(async move {
            ownership.until_active().await;
            self.keep_time(&ownership).await;
        });
    }

    /// It counts only time in which a worker could renew its leases: none while the node is paused,
    /// or while its store is away.
    async fn keep_time(&self, ownership: &Ownership) {
        let (tick, lease_ms) = (self.lease / TICKS, self.lease.as_millis() as u64);
        loop {
            tokio::time::sleep(tick).await;
            if ownership.check_for_open_work().await.is_err() {
                continue;
            }
            self.change(None, |CallsAndWorkers { table, workers, polls }| {
                table.pass(tick.as_millis() as u64);
                workers.retain(|_, worker| table.now() <= worker.seen_at + lease_ms);
                polls.retain(|poll| !poll.wake.is_closed());
            });
        }
    }

    /// No recall comes between making the call and adding it.
    pub(crate) fn add(&self, gid: &Arc<str>, call: impl FnOnce() -> FunctionCall<WaitingTask>) {
        self.change(None, |state| state.table.add(gid, call()));
    }

    /// Gives the next do of a branch this reply, without asking a worker.
    pub(crate) fn keep(&self, gid: &Arc<str>, branch: Arc<str>, reply: Reply) {
        let returned = Returned { reply, needs_undo: false };
        self.change(None, |state| state.table.keep(gid, branch, returned));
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

    pub(crate) fn recall(&self, gid: &Arc<str>) {
        self.change(None, |state| state.table.recall(gid));
    }

    /// Ends the calls of a branch that no worker has.
    pub(crate) fn withdraw(&self, gid: &Arc<str>, branch: Index, receipt: Option<&Receipt>) {
        self.change(receipt, |state| state.table.withdraw(gid, |caller| caller.index == branch));
    }

    pub(crate) fn blocks_came(&self, blocks: Blocks) {
        self.change(None, |state| state.table.begin_term(blocks.iter(), new_term()));
    }

    pub(crate) fn blocks_left(&self, blocks: Blocks) {
        self.change(None, |state| state.table.forget(|gid| blocks.holds(gid)));
    }

    /// Notes a worker, takes its results and renews its leases. Also returns whether one of the
    /// orders is new to it.
    pub(crate) fn hear(
        &self,
        (poll, results): (&WorkerPoll, Vec<WorkerResult>),
        context: &PollContext<'_>,
    ) -> Result<(WorkerOrders, bool), Problem> {
        let (worker, lease_ms) = (Arc::from(&*poll.worker), self.lease.as_millis() as u64);
        let claimed = |text: &str| {
            let (lease, run) = CallLease::parse(text).filter(|it| {
                context.scope.has_name(&it.0.gid) && !context.foreign.contains(text)
            })?;
            let is_taken_over = (context.is_taken_over)(&lease.gid, run);
            let was_silent = poll.silent_ms >= lease_ms;
            Some((lease, LeaseHolder { worker: &worker, is_taken_over, was_silent }))
        };
        let results =
            results.into_iter().filter_map(|it| Some((claimed(&it.lease)?, it.returned())));
        let (results, running): (Vec<_>, Vec<_>) =
            (results.collect(), poll.running.iter().map(|text| (text, claimed(text))).collect());
        self.change(Some(context.receipt), |state| {
            state.note_worker(&worker, poll, context.scope, !results.is_empty())?;
            for ((lease, holder), returned) in results {
                let is_done = |it: &Returned| matches!(it.reply, Reply::Done(_));
                let result = returned.map(|it| (is_done(&it), it)).map(|(done, it)| (it, done));
                state.table.report(&lease, holder, result);
            }
            let (mut orders, mut has_news) =
                (WorkerOrders { lease_ms, ..Default::default() }, false);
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
                orders.stop.push(WorkerStop { lease: text.clone(), reason });
                has_news |= is_news;
            }
            Ok((orders, has_news))
        })
    }

    /// Hands out calls to a worker that was heard.
    pub(crate) fn take(&self, poll: &WorkerPoll, scope: &Scope, now_ms: u64) -> Vec<WorkerCall> {
        let (mut calls, mut bytes) = (Vec::new(), 0);
        self.change(None, |CallsAndWorkers { table, workers, .. }| {
            let worker = workers.get_key_value(&*poll.worker).filter(|it| !it.1.is_stopping);
            // A request with another scope may have used the name since this one was heard.
            let Some((name, worker)) = worker.filter(|it| it.1.scope == *scope) else { return };
            let may_take = |gid: &str| scope.has_name(gid);
            table.take((name, &worker.sagas, poll.take), may_take, now_ms, |lease, task, late| {
                task.since = Instant::now();
                let call = task.call_with(&lease, late);
                bytes += call.body.len();
                calls.push(call);
                bytes < BODIES_BYTES_MAX
            });
        });
        calls
    }

    /// Returns when there is something to tell a worker: true if that may be a call or an order.
    pub(crate) async fn wait(&self, name: &str, takes: bool) -> bool {
        let (wake, woken) = oneshot::channel();
        // A worker that is not known here waits in vain, until its request ends.
        let mut wake_up = Some(wake);
        'known: {
            let CallsAndWorkers { table, workers, polls } = &mut *self.state.lock();
            let Some((name, worker)) = workers.get_key_value(name) else { break 'known };
            if worker.has_function_to_stop {
                return true;
            }
            if if takes { worker.is_stopping } else { worker.has_reported } {
                return false;
            }
            if takes && table.has_calls(&worker.sagas, |gid| worker.scope.has_name(gid)) {
                return true;
            }
            let worker = Arc::clone(name);
            polls.extend(wake_up.take().map(|wake| WaitingPoll { worker, takes, wake }));
        }
        woken.await.is_ok()
    }

    /// What a branch waits for, if it has a call that no worker has.
    pub(crate) fn waits_for(&self, gid: &str, branch: Index) -> Option<String> {
        let state = self.state.lock();
        let calls = || state.table.calls_of(gid).filter(|(call, _)| call.caller.index == branch);
        let (call, _) = calls().next().filter(|_| calls().all(|(_, worker)| worker.is_none()))?;
        let (saga, mut workers) = (&call.saga, state.workers.values());
        Some(match call.is_queued() {
            false => "an earlier attempt, which may still be running".into(),
            true if workers.any(|it| it.takes(saga, gid)) => format!("a free worker of {saga}"),
            true => format!("a worker that has {saga}; none is running"),
        })
    }

    /// Adds the workers and calls that a token may see. A queue also counts the workers that it
    /// may not see.
    pub(crate) fn list(&self, resource: &str, scope: &Scope, list: &mut WorkerList) {
        let state = self.state.lock();
        let (mut queues, mut running) = (BTreeMap::new(), HashMap::new());
        for (_, call, worker) in state.table.calls().filter(|(gid, ..)| scope.has_name(gid)) {
            let queue: &mut WorkerQueue = queues.entry(&*call.saga).or_default();
            if let Some(worker) = worker {
                queue.running += 1;
                *running.entry(worker).or_default() += 1;
            } else {
                let waited_ms = call.caller.since.elapsed().as_millis() as u64;
                queue.waiting += 1;
                queue.oldest_waiting_ms = queue.oldest_waiting_ms.max(waited_ms);
            }
        }
        list.queues.extend(queues.into_iter().map(|(saga, queue)| WorkerQueue {
            resource: resource.into(),
            saga: saga.into(),
            workers: state.workers.values().filter(|worker| worker.has(saga)).count(),
            ..queue
        }));
        let is_shown = |worker: &Worker| {
            let is_within = |own: &[String]| own.iter().all(|prefix| scope.has_name(prefix));
            scope.prefixes().is_none() || worker.scope.prefixes().is_some_and(is_within)
        };
        let shown = state.workers.iter().filter(|(_, worker)| is_shown(worker));
        list.workers.extend(shown.map(|(name, worker)| WorkerLine {
            resource: resource.into(),
            name: name.to_string(),
            sagas: worker.sagas.clone(),
            capacity: worker.capacity,
            running: running.get(&**name).copied().unwrap_or_default(),
            stopping: worker.is_stopping,
        }));
    }

    /// Changes the state, and wakes whom that concerns.
    fn change<T>(
        &self,
        receipt: Option<&Receipt>,
        change: impl FnOnce(&mut CallsAndWorkers) -> T,
    ) -> T {
        let mut state = self.state.lock();
        let changed = change(&mut state);
        let changes = state.table.changes();
        for (saga, gid) in changes.ready {
            state.wake_one(&saga, &gid);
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
            let ends = |it: &WaitingPoll| if it.takes { poll.stopping } else { has_results };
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
    fn wake_one(&mut self, saga: &str, gid: &str) {
        let Self { workers, polls, .. } = self;
        let can_take = |poll: &WaitingPoll| {
            poll.takes && workers.get(&poll.worker).is_some_and(|worker| worker.takes(saga, gid))
        };
        while let Some(poll) = polls.iter().position(can_take).and_then(|at| polls.remove(at)) {
            if poll.wake.send(()).is_ok() {
                return;
            }
        }
    }
}

impl Participant for Workers {
    fn kind(&self) -> &'static str {
        "worker"
    }

    fn capabilities(&self) -> Capabilities {
        let mut can = Capabilities::NONE;
        can.takes_calls = true;
        can
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        let (code, message) = (codes::WRONG_WORK.name.into(), ONLY_FUNCTIONS.into());
        Box::pin(async { Prepared::no(Refusal { code, message, cause: Cause::Request }) })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_FUNCTIONS.into()) })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_FUNCTIONS.into()) })
    }

    /// It is never down: without workers, its calls wait.
    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}
