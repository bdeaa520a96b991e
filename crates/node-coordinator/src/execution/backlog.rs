//! Keeps the backlog of a slow or failing service out of memory. A call that cannot be made now
//! "sleeps": its request is dropped, and the queue of its target keeps only its id. Its machine
//! waits without a timer, so it can be evicted and keeps its attempts, until the queue wakes it
//! with a retry. Nothing is recorded, because after a restart every run asks for its call again.
//! `calls` asks here before a call leaves.

mod queue;
mod refusal;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use foldhash::fast::RandomState;
use handfast_core::{
    id::RunId,
    plan::{Calls, Kind, Plan, Terms, Verb},
    share::Blocks,
    transaction::{Index, Input, Known, QueuedFor, Timer, Transaction},
    work::Work,
};
use handfast_node_base::platform::{partition_host::Partition, scope::Scope};
use parking_lot::Mutex;

use self::queue::CallId;
pub(crate) use self::queue::TargetQueue;
use super::{Execution, calls::CallRequest};
use crate::{
    model::{KeyHash, functions::Function},
    resources::Resource,
};

/// The most calls of one queue that wait in memory.
pub(super) const WINDOW_MAX: usize = 256;

/// The calls at a resource that share a queue. One saga's backlog must not delay another saga.
#[derive(Clone, Copy)]
struct CallTarget<'a> {
    /// The path of a worker's function, or else the saga. Empty for a transaction without a saga.
    name: &'a str,
    /// 0 unless `name` is a saga.
    branch: Index,
    is_undo: bool,
}

impl<'a> CallTarget<'a> {
    /// The target of a branch's action.
    fn new(resource: &Resource, terms: &'a Terms, branch: Index, calls: &'a Calls) -> Self {
        let (name, branch) = match terms.saga.as_deref() {
            _ if resource.workers.is_some() => (&*calls.act.path, 0),
            Some(saga) => (saga, branch),
            None => ("", 0),
        };
        Self { name, branch, is_undo: false }
    }

    /// The target of a branch's next call.
    fn of_run(resource: &Resource, known: &'a Known, branch: Index) -> Option<Self> {
        let plan = known.plan.as_ref()?;
        let planned = plan.branches.get(usize::from(branch))?;
        let Work::Calls(calls) = &planned.work else { return None };
        let is_undo = planned.kind == Kind::Step && known.decision.is_some();
        Some(Self { is_undo, ..Self::new(resource, &plan.terms, branch, calls) })
    }
}

/// The queues of one [`CallTarget::name`], each with the other two fields of its target.
type QueuesOfName = Vec<((Index, bool), Arc<TargetQueue>)>;

/// The queues of one resource.
#[derive(Default)]
pub(super) struct TargetQueues {
    by_name: Mutex<HashMap<Box<str>, QueuesOfName, RandomState>>,
    /// Whether a step at this service has ever had a queue. Until then, steps need not look.
    had_steps: AtomicBool,
}

impl TargetQueues {
    fn find(&self, target: CallTarget<'_>) -> Option<Arc<TargetQueue>> {
        let by_name = self.by_name.lock();
        let mut queues = by_name.get(target.name)?.iter();
        let (_, queue) = queues.find(|(of, _)| *of == (target.branch, target.is_undo))?;
        Some(Arc::clone(queue))
    }

    /// Only the partition's thread calls this, so no queue is added twice.
    fn find_or_add(&self, target: CallTarget<'_>, window: usize) -> Arc<TargetQueue> {
        /// With fewer names than these, idle queues are not worth a search.
        const NAMES_KEPT: usize = 1_024;
        if let Some(queue) = self.find(target) {
            return queue;
        }
        let mut by_name = self.by_name.lock();
        if by_name.len() >= by_name.capacity().max(NAMES_KEPT) {
            by_name.retain(|_, queues| queues.iter().any(|(_, queue)| queue.is_in_use()));
        }
        let queue = Arc::new(TargetQueue::new(window));
        let queues = by_name.entry(target.name.into()).or_default();
        queues.push(((target.branch, target.is_undo), Arc::clone(&queue)));
        queue
    }

    /// All queues, each with the name of its target.
    fn all(&self) -> Vec<(Box<str>, Arc<TargetQueue>)> {
        let mut all = Vec::new();
        for (name, queues) in self.by_name.lock().iter() {
            all.extend(queues.iter().map(|(_, queue)| (name.clone(), Arc::clone(queue))));
        }
        all
    }
}

/// Updates the queues after each change of a machine, whether a call, an abort or an operator has
/// caused it.
pub(crate) fn watch(execution: &Arc<Execution>, partition: &mut Partition<Transaction>) {
    let execution = Arc::clone(execution);
    partition.on_change(Arc::new(move |gid, saved, live, _| {
        let Some(known) = saved.known.as_ref().filter(|known| known.plan.is_some()) else { return };
        let has_backlog = execution.backlog_count.load(Ordering::Relaxed) > 0;
        for branch in (0..).take(known.branches.len()) {
            let is_queued = live.queued(branch) == Some(QueuedFor::Target);
            if is_queued || has_backlog {
                execution.follow_branch(gid, known, branch, is_queued);
            }
        }
    }));
}

impl Execution {
    /// Gives a call the queue in which it may sleep, if it can have one.
    pub(super) fn choose_queue(
        &self,
        resource: &Resource,
        partition: &Partition<Transaction>,
        request: &mut CallRequest,
    ) {
        let queues = &self.queues(resource).targets;
        let is_service_step = request.verb == Verb::Do && resource.workers.is_none();
        let is_throttled = is_service_step && self.throttles.concern(request.subject(resource));
        let may_sleep = match request.verb {
            _ if is_service_step => {
                is_throttled
                    || request.may_be_in_flood
                    || resource.pace.is_limited()
                    || queues.had_steps.load(Ordering::Relaxed)
            }
            Verb::Deliver | Verb::Undo | Verb::Do => true,
            Verb::Try | Verb::Confirm | Verb::Cancel | Verb::Ask => false,
        };
        let Some((saved, live)) = may_sleep.then(|| partition.machine(&request.gid)).flatten()
        else {
            return;
        };
        let Some(known) = saved.known.as_ref().filter(|it| it.run == request.run) else { return };
        if request.verb == Verb::Do && (known.decision.is_some() || !known.may_sleep(live)) {
            return;
        }
        let Some(target) = CallTarget::of_run(resource, known, request.branch) else { return };
        // The time limit of a service's step runs while it waits, so that its caller gets an
        // answer. That is no use if the step would only pause, or belongs to a backlog that is
        // draining.
        if is_service_step {
            let pauses = |plan: &Arc<Plan>| plan.terms.pausing_steps.contains(&request.branch);
            request.waits_without_limit = is_throttled
                || request.may_be_in_flood
                || resource.pace.is_limited() && known.plan.as_ref().is_some_and(pauses)
                || queues.find(target).is_some_and(|queue| queue.call_count() > 0);
            if !request.waits_without_limit {
                return;
            }
            queues.had_steps.store(true, Ordering::Relaxed);
        }
        if request.filling.item().is_none() {
            request.queue = Some(queues.find_or_add(target, self.window));
        }
    }

    /// Returns whether a call may go on. Otherwise its machine has been told that it is queued.
    pub(super) fn admit_call(&self, resource: &Resource, request: &mut CallRequest) -> bool {
        let Some(queue) = &request.queue else { return true };
        let CallRequest { key, run, branch, .. } = *request;
        request.permit = queue.admit(CallId { key, run, branch });
        let is_admitted = request.permit.is_some() || has_attempts(resource, &request.gid);
        if !is_admitted {
            self.answer_queued(request, QueuedFor::Target);
        }
        is_admitted
    }

    pub(super) fn answer_queued(&self, request: &CallRequest, reason: QueuedFor) {
        let CallRequest { ref gid, run, branch, .. } = *request;
        self.runs.send(gid, Input::Queued { run, branch, reason });
    }

    /// Makes a machine ask for its queued call again.
    pub(super) fn wake_call(&self, gid: &Arc<str>, run: RunId, branch: Index) {
        self.runs.send(gid, Input::Fired(Timer::Retry(run, branch)));
    }

    fn follow_branch(self: &Arc<Self>, gid: &Arc<str>, known: &Known, at: Index, is_queued: bool) {
        let name = &known.branches[usize::from(at)].resource;
        let Some(resource) = self.resources.get(name) else { return };
        let Some(target) = CallTarget::of_run(resource, known, at) else { return };
        let queues = &self.queues(resource).targets;
        let call = CallId { key: KeyHash::of(known), run: known.run, branch: at };
        if target.is_undo
            && let Some(actions) = queues.find(CallTarget { is_undo: false, ..target })
        {
            actions.remove(call);
        }
        if !is_queued {
            queues.find(target).iter().for_each(|queue| queue.remove(call));
        } else if has_attempts(resource, gid) {
            self.wake_call(gid, known.run, at);
        } else {
            let queue = queues.find_or_add(target, self.window);
            if queue.add_sleeper(call) {
                self.backlog_count.fetch_add(1, Ordering::Relaxed);
                self.role.tasks().spawn(Arc::clone(self).drain_queue(queue));
            }
        }
    }

    /// Wakes the sleepers of a queue until none is left.
    async fn drain_queue(self: Arc<Self>, queue: Arc<TargetQueue>) {
        queue.release_unclaimed_permits();
        while let Some(calls) = queue.next_to_wake().await {
            for call in calls {
                match self.runs.table().gid(call.run) {
                    Some(gid) => self.wake_call(&gid, call.run, call.branch),
                    None => queue.remove(call),
                }
            }
            queue.pause_if_failing().await;
        }
        self.backlog_count.fetch_sub(1, Ordering::Relaxed);
    }

    /// Forgets the sleeping calls of blocks that leave.
    pub(super) fn drop_sleepers(&self, blocks: Blocks) {
        for (_, queue) in self.by_resource.values().flat_map(|queues| queues.targets.all()) {
            for call in queue.calls() {
                if self.runs.table().gid(call.run).is_none_or(|gid| blocks.holds(&gid)) {
                    queue.remove(call);
                }
            }
        }
    }

    /// How many calls sleep, at all resources.
    pub(crate) fn sleeping_calls(&self) -> usize {
        if self.backlog_count.load(Ordering::Relaxed) == 0 {
            return 0;
        }
        let queues = self.by_resource.values().flat_map(|queues| queues.targets.all());
        queues.map(|(_, queue)| queue.call_count()).sum()
    }

    /// How many calls sleep at a resource of workers, for each `NAME@VERSION`.
    pub(crate) fn queued_functions(&self, resource: &str, scope: &Scope) -> Vec<(String, usize)> {
        let Some(queues) = self.by_resource.get(resource) else { return Vec::new() };
        let is_visible = |run| self.runs.table().gid(run).is_some_and(|gid| scope.has_name(&gid));
        let mut by_saga = BTreeMap::<String, usize>::new();
        for (path, queue) in queues.targets.all() {
            let Some(Function { saga, version, .. }) = Function::at(&path) else { continue };
            let count = match scope.prefixes() {
                None => queue.call_count(),
                Some(_) => queue.calls().into_iter().filter(|call| is_visible(call.run)).count(),
            };
            if count > 0 {
                *by_saga.entry(format!("{saga}@{version}")).or_default() += count;
            }
        }
        by_saga.into_iter().collect()
    }
}

/// A worker's attempt needs its call in memory, or its result would find no receiver.
fn has_attempts(resource: &Resource, gid: &str) -> bool {
    resource.workers.as_ref().is_some_and(|workers| workers.has_attempts(gid))
}
