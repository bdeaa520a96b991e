//! Carries out the effects of the transaction machines: calls to participants, timers, and
//! responses to callers. The machines are pure and do no I/O, so this part does it for them, and
//! sends each result back as an input. It also has the queues that limit and order the calls at
//! each resource. The partition's thread enters it through `dispatch` after each turn.

pub(super) mod backlog;
mod branches;
mod call_queue;
pub(super) mod calls;
mod credentials;
mod cures;
pub(super) mod dispatch;
mod gathered_commits;
pub(super) mod lanes;
mod moving;
mod order;
pub(super) mod ordered;
mod protocols;
mod publishing;
mod reply_timeouts;
mod rerun;
pub(super) mod start_checks;
mod throttles;
mod unused_signals;
mod verdicts;
mod views;
mod waits;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, atomic::AtomicUsize},
};

use handfast_core::{
    id::RunId,
    transaction::{Effect, Input, Timer, Transaction},
};
use handfast_node_base::platform::cluster::node_calls::Members;
use handfast_runtime::{Effects, Refused};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::{
    backlog::TargetQueues, call_queue::CallQueue, lanes::Lanes, moving::MovingBlocks,
    ordered::OrderedQueues, reply_timeouts::ReplyTimeouts, throttles::Throttles,
};
pub(crate) use self::{
    branches::within,
    lanes::WakeLanes,
    protocols::{PeerMessages, Protocols, Shard},
    reply_timeouts::RepliesReadTo,
    throttles::BorrowSlots,
};
use super::{
    isolation::Isolation,
    model::{Rejected, VersionedTable},
    resources::{Resource, ResourceTable, Resources},
    role::Role,
    runs::{OpenRun, Runs},
    telemetry::Telemetry,
};

/// The calls that run or wait at the resources, and the messages to shards.
pub(crate) struct Execution {
    role: Arc<Role>,
    telemetry: Arc<Telemetry>,
    runs: Arc<Runs>,
    resources: Arc<Resources>,
    isolation: Arc<Isolation>,
    protocols: Protocols,
    by_resource: VersionedTable<BTreeMap<String, Arc<ResourceQueues>>>,
    /// The places of ordered deliveries at resources that are not configured, by their names. A
    /// reload may bring such a resource back.
    unconfigured_order: Mutex<BTreeMap<String, OrderedQueues>>,
    throttles: Throttles,
    reply_timeouts: ReplyTimeouts,
    /// How many calls of one queue may wait in memory.
    window: usize,
    /// How many targets have sleeping calls.
    backlog_count: AtomicUsize,
    /// The ordered deliveries, if the store keeps their order.
    lanes: Option<Arc<Lanes>>,
    /// `None` if no transaction can move to another node.
    moving: Option<MovingBlocks>,
    /// The partition's thread waits for this before the first effect: for the claims, or the stop.
    effects_allowed: OnceLock<()>,
}

struct ResourceQueues {
    calls: CallQueue,
    targets: TargetQueues,
    ordered: OrderedQueues,
    /// A delivery needs one of these to wait in memory for its turn.
    order_permits: Arc<Semaphore>,
    /// Further permits, for deliveries that are woken just before their turn.
    read_ahead_permits: Arc<Semaphore>,
}

impl Execution {
    /// A share gives its `members`: its blocks can move, and the store orders its deliveries.
    pub(crate) fn new(
        resources: &Arc<Resources>,
        isolation: &Arc<Isolation>,
        protocols: Protocols,
        members: Option<&Members>,
    ) -> Self {
        let runs = resources.runs();
        Self {
            role: Arc::clone(runs.role()),
            telemetry: Arc::clone(runs.telemetry()),
            runs: Arc::clone(runs),
            resources: Arc::clone(resources),
            isolation: Arc::clone(isolation),
            protocols,
            by_resource: VersionedTable::new(BTreeMap::new()),
            unconfigured_order: Mutex::default(),
            throttles: Throttles::new(members),
            reply_timeouts: ReplyTimeouts::new(members),
            window: runs.table().backlog_min().clamp(1, backlog::WINDOW_MAX),
            backlog_count: AtomicUsize::new(0),
            lanes: members.map(|_| Arc::default()),
            moving: members.map(|members| MovingBlocks::new(Arc::clone(&members.holding))),
            effects_allowed: OnceLock::new(),
        }
    }

    /// Creates the queues of the resources that have none yet.
    pub(crate) fn add_resources(&self, all: &ResourceTable) {
        self.by_resource.grow(|by_resource| {
            for resource in all.values() {
                let queues = ResourceQueues {
                    calls: CallQueue::new(resource.calls_max),
                    targets: TargetQueues::default(),
                    ordered: self
                        .unconfigured_order
                        .lock()
                        .remove(&resource.name)
                        .unwrap_or_default(),
                    order_permits: Arc::new(Semaphore::new(self.window)),
                    read_ahead_permits: Arc::new(Semaphore::new(self.window)),
                };
                by_resource.entry(resource.name.clone()).or_insert(Arc::new(queues));
            }
        });
    }

    pub(crate) fn protocols(&self) -> &Protocols {
        &self.protocols
    }

    fn queues(&self, resource: &Resource) -> &ResourceQueues {
        &self.by_resource[&resource.name]
    }

    /// Limits this node to its part of the connections and calls that a resource allows the whole
    /// cluster.
    pub(crate) fn apply_node_quota(self: &Arc<Self>, resource: &Arc<Resource>) {
        resource
            .apply_node_quota()
            .into_iter()
            .for_each(|most| CallQueue::limit(self, resource, most));
    }

    /// Whether a branch is being prepared or finished anywhere.
    pub(crate) fn is_working(&self) -> bool {
        self.resources.values().any(|it| it.is_working(self.queues(it).calls.running()))
    }

    /// Unblocks the partition's thread, which carries out no effect before this call.
    pub(crate) fn allow_effects(&self) {
        self.effects_allowed.get_or_init(|| ());
    }

    /// Adds the leased runs that begin with these effects. No request could do that: a repeated
    /// one has the same run id, and its run may have ended.
    fn adopt_leased(&self, effects: &Effects<Transaction>) {
        for (gid, effect) in effects {
            if let Effect::Commit { run, .. }
            | Effect::Abort { run, .. }
            | Effect::ArmAt { timer: Timer::Deadline(run), .. }
            | Effect::Close { run } = effect
                && run.is_leased()
                && self.runs.table().adopt(*run, gid)
            {
                self.telemetry.metrics().begun();
            }
        }
    }

    /// Forgets a run that has ended, or never began.
    pub(crate) fn forget(&self, run: RunId) -> Option<OpenRun> {
        let open = self.runs.table().remove(run);
        self.telemetry.spans().forget(run);
        if open.as_ref().is_none_or(OpenRun::may_queue) {
            self.isolation.closed(run);
        }
        open
    }
}

/// Answers requests about transactions with damaged records, or in blocks that are not here.
pub(crate) fn refuse(execution: &Execution, refused: Vec<Refused<Transaction>>) {
    for refused in refused {
        let is_elsewhere = refused.is_elsewhere();
        let Refused { input, why } = refused;
        if !is_elsewhere {
            tracing::error!(gid = &*input.stream, why, "a transaction's records are damaged");
            // A run that slept is first read when a timer wakes it.
            if matches!(input.input, Input::Fired(_)) {
                execution.runs.note_damaged(&input.stream);
            }
        }
        let request = match input.input {
            Input::Begin(begin) => {
                execution.forget(begin.run);
                begin.request
            }
            Input::Leased(brought) => brought.request,
            Input::Command { request, .. }
            | Input::Add { request, .. }
            | Input::AddWith { request, .. }
            | Input::Await { request, .. }
            | Input::Inquired { request, .. } => request,
            Input::Voted { .. }
            | Input::Acked { .. }
            | Input::Answered { .. }
            | Input::AnsweredInPart { .. }
            | Input::ItemAnswered { .. }
            | Input::AskedBack { .. }
            | Input::Checked { .. }
            | Input::Accepted { .. }
            | Input::Returned { .. }
            | Input::Responded { .. }
            | Input::Queued { .. }
            | Input::LateResult { .. }
            | Input::Failed { .. }
            | Input::SaveFailures
            | Input::LeaveQueue { .. }
            | Input::HasSlot { .. }
            | Input::Seen { .. }
            | Input::Fired(_)
            | Input::Received { .. } => continue,
        };
        let rejected = if is_elsewhere { Rejected::Stopping } else { Rejected::Damaged };
        execution.runs.callers().answer(request, Err(rejected));
    }
}
