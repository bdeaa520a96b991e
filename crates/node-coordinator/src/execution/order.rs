//! The common entry to the queues of ordered deliveries, in which messages with the same order key
//! are sent one after the other. A single node keeps these queues in memory (`ordered`), and a
//! spread cluster keeps them in its store (`lanes`), because the deliveries of one key can be at
//! several nodes. This file chooses between the two, so that `calls` and `dispatch` need not know
//! the node's role. It also limits how many deliveries wait in memory for their turn.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    machine::Queued,
    transaction::{Index, Known, QueuedFor},
    vote::Reply,
};
use handfast_log::Position;

use super::{
    Execution,
    calls::{self, CallRequest},
    ordered::{self, DueDelivery},
};
use crate::resources::Resource;

/// How many turns a delivery's machine may take to hear of its end. It usually takes one.
const TURNS_FOR_END_MAX: usize = 100;

impl Execution {
    /// Returns a delivery if it may be called now, and else keeps it or lets it sleep until then.
    pub(super) fn enter_in_order(
        &self,
        resource: &Arc<Resource>,
        key: &str,
        request: CallRequest,
    ) -> Option<CallRequest> {
        let queues = self.queues(resource);
        // This runs under the lock of the order, so the machine is told before it can be woken.
        let hold = |mut request: CallRequest, is_read_ahead: bool| {
            if request.queue.is_none() {
                return Some(request);
            }
            let permits =
                if is_read_ahead { &queues.read_ahead_permits } else { &queues.order_permits };
            request.permit = Arc::clone(permits).try_acquire_owned().ok();
            if request.permit.is_none() {
                self.answer_queued(&request, QueuedFor::Order);
                return None;
            }
            Some(request)
        };
        match &self.lanes {
            Some(lanes) => lanes.enter(resource, key, request, |request| hold(request, false)),
            None => queues.ordered.enter(key, request, hold),
        }
    }

    /// Whether a further delivery with this key would sleep.
    pub(super) fn is_order_full(&self, resource: &Resource, key: &str) -> bool {
        let queues = self.queues(resource);
        let has_earlier = || match &self.lanes {
            Some(lanes) => lanes.has_deliveries(resource, key),
            None => queues.ordered.has_deliveries(key),
        };
        queues.order_permits.available_permits() == 0 && has_earlier()
    }

    /// Gives deliveries their places at a start, by the log positions at which they got them. It
    /// must precede the first call, which could otherwise overtake a run that is not loaded yet.
    pub(crate) fn restore_order(&self, mut places: Vec<(Position, Arc<str>, RunId, Queued)>) {
        places.sort_unstable_by_key(|(position, _, run, place)| (*position, *run, place.branch));
        for (_, gid, run, place) in places {
            // This reverses `Known::lane`. The name of a resource has no space.
            if let Some((resource, key)) = place.key.split_once(' ') {
                self.reserve_in_order(resource, key, &gid, (run, place.branch));
            }
        }
    }

    fn release(self: &Arc<Self>, resource: &Arc<Resource>, delivery: DueDelivery) {
        match delivery {
            DueDelivery::Held(request) => calls::leave(self, resource, *request),
            DueDelivery::Asleep(gid, run, branch) => self.wake_call(&gid, run, branch),
        }
    }

    /// Reserves a position in memory for a delivery, and returns whether it did. A share needs
    /// none, because its store has got the position with the record.
    pub(super) fn reserve_in_order(
        &self,
        resource: &str,
        key: &str,
        gid: &Arc<str>,
        delivery: (RunId, Index),
    ) -> bool {
        if self.lanes.is_some() {
            return false;
        }
        match self.by_resource.get(resource) {
            Some(queues) => queues.ordered.reserve(key, gid, delivery),
            None => {
                let mut unconfigured = self.unconfigured_order.lock();
                unconfigured.entry(resource.into()).or_default().reserve(key, gid, delivery);
            }
        }
        true
    }

    /// Ends the call of a delivery that only waits for its turn, so that an operator can edit it.
    /// It keeps its position.
    pub(crate) fn withdraw_waiting_delivery(self: &Arc<Self>, gid: &str, known: &Known, at: Index) {
        let resource = self.resources.get(&known.branches[usize::from(at)].resource);
        if let Some(request) = resource.and_then(|it| self.withdraw_from_order(it, gid, at)) {
            let reply = Reply::Unsent("it waited for an earlier delivery".into());
            calls::answer_without_call(self, request, reply);
        }
    }

    /// Whether a delivery waits for an earlier one with its key.
    pub(crate) fn is_behind_other_delivery(&self, gid: &str, known: &Known, at: Index) -> bool {
        let places = known.queued().unwrap_or_default();
        let place = places.iter().find(|place| place.branch == at);
        place.and_then(|place| place.key.split_once(' ')).is_some_and(|(name, key)| {
            let resource = self.resources.get(name);
            resource.and_then(|it| self.delivered_before(it, key, gid, (known.run, at))).is_some()
        })
    }

    /// Takes back the request of a delivery that waits for its turn. It keeps its position.
    fn withdraw_from_order(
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
        let delivery = (done.run, done.branch);
        if self.lanes.is_some() || self.resources.publisher(&resource.name).is_none() {
            return self.call_next(resource, key, &done.gid, delivery);
        }
        let (execution, resource) = (Arc::clone(self), Arc::clone(resource));
        let (key, gid) = (Arc::<str>::from(key), Arc::clone(&done.gid));
        self.role.tasks().spawn(async move {
            execution.write_end(&resource, &key, &gid, delivery).await;
            execution.call_next(&resource, &key, &gid, delivery);
        });
    }

    /// Syncs the end of a delivery to a broker, if another one waits behind it. Else a crash could
    /// send both again, and a broker, which has no barrier, would keep a copy of the first after
    /// the second.
    async fn write_end(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        key: &Arc<str>,
        gid: &Arc<str>,
        (run, branch): (RunId, Index),
    ) {
        for _ in 0..TURNS_FOR_END_MAX {
            let (execution, resource) = (Arc::clone(self), Arc::clone(resource));
            let (key, gid) = (Arc::clone(key), Arc::clone(gid));
            let has_ended = self.runs.ask(move |partition| {
                let known = partition.machine(&gid).and_then(|(saved, _)| saved.known.as_ref());
                if known.is_some_and(|it| it.run == run && ordered::waits(it, branch, &key)) {
                    return false;
                }
                // A later delivery's decision will be synced after this end.
                if execution.delivered_after(&resource, &key, &gid, (run, branch)).is_some() {
                    // After an error the partition stops, and with it all calls.
                    let _ = partition.flush(execution.runs.now_ms());
                }
                true
            });
            if !matches!(has_ended.await, Ok(false)) {
                return;
            }
        }
    }

    fn call_next(
        self: &Arc<Self>,
        resource: &Arc<Resource>,
        key: &str,
        gid: &str,
        delivery: (RunId, Index),
    ) {
        let queues = self.queues(resource);
        let Some(next) = queues.ordered.finished(key, gid, delivery) else { return };
        self.release(resource, next);
        // The second is read from the log while the first is called.
        if queues.read_ahead_permits.available_permits() > 0
            && let Some(second) = queues.ordered.wake_second(key)
        {
            self.release(resource, second);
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
            self.release(resource, next);
        }
    }

    /// The same at the resources that are not configured, where no delivery can be called.
    pub(super) fn settle_unconfigured_order(
        &self,
        gid: &str,
        still_waits: impl Fn(RunId, Index, &str) -> bool,
    ) {
        for queues in self.unconfigured_order.lock().values() {
            queues.settle(gid, &still_waits);
        }
    }

    /// The gid of the first delivery in this delivery's queue, unless this delivery is the first.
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

    /// The gid of the second delivery in the queue, if this delivery is the first.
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
