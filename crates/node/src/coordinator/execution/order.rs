//! The order of deliveries with one key. Its queues are in memory, or at a share in the store.

use std::sync::Arc;

use handfast_core::{id::RunId, transaction::Index};

use super::{
    Execution,
    calls::{self, CallRequest},
};
use crate::coordinator::resources::Resource;

impl Execution {
    /// Returns a delivery if it may be called now, and else keeps it until then.
    pub(super) fn enter_in_order(
        &self,
        resource: &Arc<Resource>,
        key: &str,
        request: CallRequest,
    ) -> Option<CallRequest> {
        match &self.lanes {
            Some(lanes) => lanes.enter(resource, key, request),
            None => self.queues(resource).ordered.enter(key, request),
        }
    }

    /// Keeps a position for a delivery, and returns whether it did. The store has got that with
    /// the record.
    pub(super) fn reserve_in_order(
        &self,
        resource: &Resource,
        key: &str,
        gid: &Arc<str>,
        delivery: (RunId, Index),
    ) -> bool {
        self.lanes
            .is_none()
            .then(|| self.queues(resource).ordered.reserve(key, gid, delivery))
            .is_some()
    }

    /// Takes back the request of a delivery that waits for its turn. It keeps its position.
    pub(super) fn withdraw_from_order(
        &self,
        resource: &Resource,
        gid: &str,
        branch: Index,
    ) -> Option<CallRequest> {
        match &self.lanes {
            Some(lanes) => lanes.withdraw(gid, branch),
            None => self.queues(resource).ordered.withdraw(gid, branch),
        }
    }

    /// Calls the next delivery after one that is finished. The store's order follows the records.
    pub(super) fn finish_in_order(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        key: &str,
        done: &CallRequest,
    ) {
        if let Some(next) = self.queues(resource).ordered.finished(key, done) {
            calls::leave(self, resource, next);
        }
    }

    /// Removes the deliveries of a transaction that no longer wait, and calls those behind them.
    pub(super) fn settle_order(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        gid: &str,
        still_waits: impl Fn(RunId, Index, &str) -> bool,
    ) {
        for next in self.queues(resource).ordered.settle(gid, still_waits) {
            calls::leave(self, resource, next);
        }
    }

    /// The gid of the first in a delivery's queue, if that is another one.
    pub(super) fn delivered_before(
        &self,
        resource: &Resource,
        key: &str,
        gid: &str,
        delivery: (RunId, Index),
    ) -> Option<Arc<str>> {
        match &self.lanes {
            Some(lanes) => lanes.first_before(gid, delivery.1),
            None => self.queues(resource).ordered.first_before(gid, delivery, key),
        }
    }

    /// The gid of the second in a delivery's queue, if this one is the first.
    pub(crate) fn delivered_after(
        &self,
        resource: &Resource,
        key: &str,
        gid: &str,
        delivery: (RunId, Index),
    ) -> Option<Arc<str>> {
        match &self.lanes {
            Some(lanes) => lanes.second_after(gid, delivery.1),
            None => self.queues(resource).ordered.second_after(gid, delivery, key),
        }
    }
}
