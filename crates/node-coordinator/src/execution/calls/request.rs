//! A call that a machine has asked for, and what it collects on its way to its resource.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use handfast_core::{
    id::RunId,
    plan::Verb,
    transaction::{Index, Known},
};
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    execution::{Execution, backlog::TargetQueue, ordered},
    model::{Filling, KeyHash, call_rules::CallSubject},
    resources::{Resource, limiter::LimitPermit},
};

/// A call that a machine has asked for, with the values that fill its template.
pub(crate) struct CallRequest {
    pub(crate) gid: Arc<str>,
    pub(crate) run: RunId,
    /// 0 if the caller's service is asked back.
    pub(crate) branch: Index,
    /// The name of the branch.
    pub(crate) step: String,
    pub(crate) verb: Verb,
    pub(crate) within: Duration,
    pub(crate) filling: Filling,
    pub(crate) key: KeyHash,
    /// Whether its run has come from a queue or an outbox table, which may release a flood of runs.
    pub(crate) may_be_in_flood: bool,
    /// `None` if the call cannot sleep.
    pub(crate) queue: Option<Arc<TargetQueue>>,
    /// The call's right to wait in memory: first for its turn in an ordered queue, then for its
    /// target.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    /// What the call has of its step's limit.
    pub(crate) limit: LimitPermit,
    /// Whether a step's wait for its resource's rate and connections uses none of its time.
    pub(crate) waits_without_limit: bool,
    /// Why the step pauses although its call has succeeded.
    pub(crate) reason_to_pause: OnceLock<Box<str>>,
}

impl CallRequest {
    pub(in crate::execution) fn new(
        gid: Arc<str>,
        known: Option<&Known>,
        (run, branch, verb): (RunId, Index, Verb),
        within: Duration,
        filling: Filling,
    ) -> Self {
        let step = known.and_then(|known| known.branches.get(usize::from(branch)));
        let terms = known.and_then(|known| Some(&known.plan.as_ref()?.terms));
        Self {
            gid,
            run,
            branch,
            step: step.map(|step| step.name.clone()).unwrap_or_default(),
            verb,
            within,
            filling,
            key: known.map(KeyHash::of).unwrap_or_default(),
            may_be_in_flood: terms.is_some_and(|it| it.is_from_outbox || it.queue.is_some()),
            queue: None,
            permit: None,
            limit: LimitPermit::default(),
            waits_without_limit: false,
            reason_to_pause: OnceLock::new(),
        }
    }

    /// Whether it is a step's action or a try.
    pub(in crate::execution) fn is_step(&self) -> bool {
        matches!(self.verb, Verb::Do | Verb::Try)
    }

    pub(in crate::execution) fn subject<'a>(&'a self, resource: &'a Resource) -> CallSubject<'a> {
        CallSubject {
            saga: self.filling.saga(),
            step: &self.step,
            resource: &resource.name,
            verb: self.verb,
        }
    }

    /// Whether an earlier node may have handed this call, or the do of this undo, to a worker. A
    /// step whose turn has come on this node cannot have been handed out by another.
    pub(super) fn may_be_running(&self, execution: &Execution) -> bool {
        let is_new = self.verb == Verb::Do && !self.filling.is_repeated();
        execution.runs.table().is_taken_over(self.run) && (!is_new || self.filling.item().is_some())
    }

    /// The order key, if this is an ordered delivery.
    pub(super) fn lane(&self) -> Option<&str> {
        let calls = self.filling.calls(self.branch).filter(|_| self.verb == Verb::Deliver)?;
        ordered::key(calls)
    }
}
