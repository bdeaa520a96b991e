//! Holds the timeout of a step that replies through a broker, until the replies up to its time are
//! read. After an outage, the broker may have a reply that was sent in time.
//!
//! The timer of such a wait only wakes its run. The run is then noted here, and one task fires the
//! timeout. Nothing is stored: after a restart, the run's timer is due again.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use handfast_core::{
    plan::{Kind, Plan},
    transaction::{Index, Input, Known, Timer, Transaction, WaitsFor},
};
use handfast_node_base::platform::{
    cluster::node_calls::{Call, Members, To},
    partition_host::Partition,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::Execution;
use crate::resources::Resources;

/// The longest that a timeout is held, from when this node finds it due.
const HELD_MS_MAX: u64 = 5 * 60 * 1_000;
/// A wait is noted so much earlier, because the clock may be set back just after its timer.
const NOTED_EARLY_MS: u64 = 1_000;
/// Most timeouts of one broker that fire at a look, so that they leave room for requests.
const FIRED_MAX: usize = 256;
const LOOK_EVERY: Duration = Duration::from_millis(100);
const OWNER_WITHIN: Duration = Duration::from_secs(2);

/// Asks the owner up to which time it has read the replies at a broker.
#[derive(Serialize, Deserialize)]
pub(crate) struct RepliesReadTo {
    resource: String,
}

impl Call for RepliesReadTo {
    const NAME: &'static str = "replies-read-to";
    const MAY_REPEAT: bool = true;
    type Response = u64;
}

impl RepliesReadTo {
    pub(crate) fn at(&self, resources: &Resources) -> u64 {
        resources.publisher(&self.resource).map_or(u64::MAX, |it| it.replies_read_to_ms())
    }
}

/// The timeouts that are held: at most one for each step that waits.
pub(super) struct ReplyTimeouts {
    /// A share asks the owner, which reads the replies.
    members: Option<Members>,
    by_resource: Mutex<BTreeMap<String, HeldByStep>>,
    added: Notify,
}

/// By gid and branch.
type HeldByStep = BTreeMap<(Arc<str>, Index), Held>;

struct Held {
    timer: Timer,
    until_ms: u64,
    noted_ms: u64,
}

impl ReplyTimeouts {
    pub(super) fn new(members: Option<&Members>) -> Self {
        Self { members: members.cloned(), by_resource: Mutex::default(), added: Notify::new() }
    }

    /// Removes the next timeouts that may fire, because the replies are read or the hold is over.
    fn take_due(&self, resource: &str, read_to_ms: u64, now_ms: u64) -> Vec<(Arc<str>, Timer)> {
        let mut by_resource = self.by_resource.lock();
        let Some(held) = by_resource.get_mut(resource) else { return Vec::new() };
        let is_due = |it: &Held| {
            it.until_ms <= now_ms
                && (it.until_ms <= read_to_ms || it.noted_ms + HELD_MS_MAX <= now_ms)
        };
        let due = held.extract_if(.., |_, it| is_due(it)).take(FIRED_MAX);
        let due = due.map(|((gid, _), it)| (gid, it.timer)).collect();
        if held.is_empty() {
            by_resource.remove(resource);
        }
        due
    }
}

/// Whether a branch may be prepared during the `wait` of this branch, or else at any time. It would
/// keep its locks for as long as a timer is held.
pub(super) fn may_hold_locks(plan: &Plan, wait: Option<Index>) -> bool {
    let mut preparing = plan.branches.iter().filter(|it| it.kind == Kind::Prepare);
    preparing.any(|it| it.work.is_session() || wait.is_none_or(|at| !it.after.contains(&at)))
}

impl Execution {
    /// When a branch's wait for a reply ends, if its timeout is fired here and not by its timer.
    pub(crate) fn held_timeout_ms(&self, known: &Known, at: Index) -> Option<u64> {
        let wait = known.waits(at).filter(|wait| wait.what == WaitsFor::Reply)?;
        self.resources.publisher(&known.branches[usize::from(at)].resource)?;
        let holds_locks = may_hold_locks(known.plan.as_ref()?, Some(at));
        // After a loss, an operator decides when timers fire.
        wait.until_ms.filter(|_| !holds_locks && !self.runs.loss().is_before(known.run))
    }

    /// Notes the waits for replies whose time has come, and starts the task that ends them.
    pub(crate) fn watch_reply_timeouts(self: &Arc<Self>, partition: &mut Partition<Transaction>) {
        self.role.tasks().spawn(Arc::clone(self).fire_reply_timeouts());
        let execution = Arc::clone(self);
        partition.on_change(Arc::new(move |gid, saved, _, _| {
            let Some(known) = &saved.known else { return };
            for (at, _) in known.waiting() {
                execution.note_if_due(gid, known, at);
            }
        }));
    }

    fn note_if_due(&self, gid: &Arc<str>, known: &Known, at: Index) {
        let Some(until_ms) = self.held_timeout_ms(known, at) else { return };
        let noted_ms = self.runs.now_ms();
        let is_due = until_ms <= noted_ms + NOTED_EARLY_MS;
        let Some(timer) = known.wait_timer(at).filter(|_| is_due) else { return };
        let mut by_resource = self.reply_timeouts.by_resource.lock();
        let held = by_resource.entry(known.branches[usize::from(at)].resource.clone()).or_default();
        let step = (Arc::clone(gid), at);
        if held.get(&step).is_none_or(|before| before.timer != timer) {
            held.insert(step, Held { timer, until_ms, noted_ms });
            self.reply_timeouts.added.notify_one();
        }
    }

    async fn fire_reply_timeouts(self: Arc<Self>) {
        let timeouts = &self.reply_timeouts;
        loop {
            let resources = Vec::from_iter(timeouts.by_resource.lock().keys().cloned());
            if resources.is_empty() {
                timeouts.added.notified().await;
            }
            for resource in resources {
                let read_to_ms = self.replies_read_to_ms(&resource).await;
                for (gid, timer) in timeouts.take_due(&resource, read_to_ms, self.runs.now_ms()) {
                    self.runs.send(&gid, Input::Fired(timer));
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn replies_read_to_ms(&self, resource: &str) -> u64 {
        let call = RepliesReadTo { resource: resource.into() };
        let Some(members) = &self.reply_timeouts.members else { return call.at(&self.resources) };
        let told = timeout(OWNER_WITHIN, members.call(To::Owner, call)).await;
        told.ok().and_then(Result::ok).unwrap_or(0)
    }
}
