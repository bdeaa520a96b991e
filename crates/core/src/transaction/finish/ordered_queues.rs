//! Derives from the records which deliveries stand in ordered queues.
//!
//! Deliveries with the same order key at one resource must arrive in order, also if they belong to
//! different transactions. The machine sees only its own transaction, so it only reports its
//! deliveries' positions, and the driver keeps the order between transactions.

use alloc::{format, string::String, sync::Arc, vec::Vec};

use crate::{
    machine::Queued,
    plan::Kind,
    transaction::{Index, Known, indices},
    work::Work,
};

impl Known {
    /// The name of the queue for an order key at a resource. No resource's name has a space.
    pub fn lane(resource: &str, key: &str) -> String {
        format!("{resource} {key}")
    }

    /// The ordered deliveries that have entered their queues and are not finished. `None` if the
    /// run never had one.
    pub fn queued(&self) -> Option<Vec<Queued>> {
        let plan = self.plan.as_ref().filter(|_| self.decision.is_some())?;
        // Not only those with a key: an operator may have replaced the work that had one.
        plan.branches.iter().find(|planned| planned.kind == Kind::Deliver)?;
        Some(indices(self).filter_map(|branch| self.queue_position(branch)).collect())
    }

    /// Whether a stuck delivery has given up its place, so that those behind it may go on.
    pub fn has_left_order(&self, branch: Index) -> bool {
        self.calls(branch).is_some_and(|it| it.leaves_order_if_stuck && it.order_key.is_none())
    }

    pub(crate) fn leave_order_when_stuck(&mut self, branch: Index) {
        if self.calls(branch).is_some_and(|calls| calls.leaves_order_if_stuck)
            && let Some(plan) = &mut self.plan
            && let Work::Calls(calls) = &mut Arc::make_mut(plan).branches[usize::from(branch)].work
        {
            calls.order_key = None;
        }
    }

    /// A delivery enters when those before it are finished and, if it is delayed, when it is due.
    /// It keeps its place while its conditions are checked, and while its databases commit.
    fn queue_position(&self, branch: Index) -> Option<Queued> {
        let planned = self.plan.as_ref()?.branches.get(usize::from(branch))?;
        let Work::Calls(calls) = &planned.work else { return None };
        let key = calls.order_key.as_deref().filter(|_| planned.kind == Kind::Deliver)?;
        let is_delayed = self.rules(branch).is_some_and(|rules| rules.time.is_some());
        let is_early = is_delayed && self.is_not_yet_reached(branch)
            || self.is_aborted() && self.has_pending_undo()
            || planned.after.iter().any(|other| self.is_pending(*other));
        let resource = &self.branches[usize::from(branch)].resource;
        (!self.finished && self.is_pending(branch) && !is_early)
            .then(|| Queued { branch, key: Self::lane(resource, key) })
    }
}
