//! The in-memory queues of ordered deliveries: at one resource, deliveries with the same key are
//! called one after the other. Without them, concurrent calls and retries would let a later message
//! overtake an earlier one. `order` uses these queues at a node that runs alone.
//!
//! Each key has a queue, which exists from its first delivery until its last. Deliveries enter a
//! queue in the order in which they leave the partition, which is the order of their decisions. A
//! delivery that waits for other deliveries of its own transaction enters when its turn has come,
//! and a delayed one when it is due. It keeps its place while its databases commit. The first of a
//! queue is called until it is finished or an operator has dealt with it; only then the second is
//! called. So a stuck delivery blocks its queue, and nothing else.
//!
//! A million deliveries may sleep here, so a place is small.
//! A share uses [`super::lanes`] instead.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

use handfast_core::{
    id::RunId,
    plan::{Calls, Kind, Planned},
    share::Blocks,
    transaction::{Index, Known, Transaction},
    work::Work,
};
use handfast_log::{Log as _, LogError, Position};
use handfast_node_base::platform::partition_host::Partition;
use parking_lot::{Mutex, MutexGuard};

use super::calls::CallRequest;
use crate::runs::entry_of;

/// The ordered queues of one resource.
#[derive(Default)]
pub(crate) struct OrderedQueues(Mutex<State>);

#[derive(Default)]
struct State {
    /// Queues by key. Within a queue, deliveries are sorted by number.
    ordered: HashMap<Arc<str>, Lane>,
    /// Places by gid, so that no queue is ever searched.
    places: HashMap<Arc<str>, Box<[QueuePosition]>>,
    /// The requests that wait in memory for their turn, by number.
    held: HashMap<u64, Box<CallRequest>>,
    /// The last number that was assigned.
    last: u64,
}

/// The number and the gid of each delivery.
type Lane = VecDeque<(u64, Arc<str>)>;

/// A delivery whose wait for its turn ends.
pub(crate) enum DueDelivery {
    Held(Box<CallRequest>),
    Asleep(Arc<str>, RunId, Index),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SleepState {
    /// Its request is held or under way, or its machine will ask for the call by itself.
    Awake,
    Asleep,
    Woken,
}

/// The place of a delivery in its queue.
struct QueuePosition {
    run: RunId,
    branch: Index,
    key: Arc<str>,
    number: u64,
    sleep: SleepState,
}

impl OrderedQueues {
    /// Adds a delivery to its queue, and returns it if it is the first and may be called now. A
    /// delivery that has a place keeps it: the first is retried, and any other is called in its
    /// turn. `hold` learns whether it was woken, and returns it unless it sleeps until then.
    pub(crate) fn enter(
        &self,
        key: &str,
        request: CallRequest,
        hold: impl FnOnce(CallRequest, bool) -> Option<CallRequest>,
    ) -> Option<CallRequest> {
        let state = &mut *self.lock();
        let number = state.reserve(key, &request.gid, (request.run, request.branch));
        let is_first = state.is_first(key, number);
        let place =
            state.places.get_mut(&request.gid)?.iter_mut().find(|it| it.number == number)?;
        let was_woken = std::mem::replace(&mut place.sleep, SleepState::Awake) == SleepState::Woken;
        if is_first {
            return Some(request);
        }
        match hold(request, was_woken) {
            Some(request) => drop(state.held.insert(number, Box::new(request))),
            None => place.sleep = SleepState::Asleep,
        }
        None
    }

    pub(super) fn has_deliveries(&self, key: &str) -> bool {
        self.lock().ordered.contains_key(key)
    }

    /// The second of a queue, if it sleeps. The caller must wake it.
    pub(super) fn wake_second(&self, key: &str) -> Option<DueDelivery> {
        self.lock().wake(key, 1)
    }

    /// Keeps a place for a delivery that [enters](Self::enter) later, or is
    /// [taken out](Self::settle).
    pub(crate) fn reserve(&self, key: &str, gid: &Arc<str>, delivery: (RunId, Index)) {
        self.lock().reserve(key, gid, delivery);
    }

    /// Takes back the request of a delivery that waits for its turn. It keeps its place.
    pub(crate) fn withdraw(&self, gid: &str, branch: Index) -> Option<CallRequest> {
        let State { held, places, .. } = &mut *self.lock();
        let place = places.get(gid)?.iter().find(|place| place.branch == branch)?;
        held.remove(&place.number).map(|request| *request)
    }

    /// The gid that a delivery waits for: that of the first in its queue. `None` if it is the
    /// first.
    pub(super) fn first_before(
        &self,
        gid: &str,
        delivery: (RunId, Index),
        key: &str,
    ) -> Option<Arc<str>> {
        let state = self.lock();
        let number = state.place(gid, delivery, key)?;
        let (first, whose) = state.ordered.get(key)?.front()?;
        (*first != number).then(|| Arc::clone(whose))
    }

    /// The gid of the delivery that is called after this one: the second in the queue. `None` if
    /// this one is not the first.
    pub(super) fn second_after(
        &self,
        gid: &str,
        delivery: (RunId, Index),
        key: &str,
    ) -> Option<Arc<str>> {
        let state = self.lock();
        let number = state.place(gid, delivery, key)?;
        let mut lane = state.ordered.get(key)?.iter();
        lane.next().filter(|(first, _)| *first == number)?;
        lane.next().map(|(_, whose)| Arc::clone(whose))
    }

    /// Removes a finished delivery that was the first. Returns the next, which may be called now.
    pub(crate) fn finished(
        &self,
        key: &str,
        gid: &str,
        delivery: (RunId, Index),
    ) -> Option<DueDelivery> {
        let mut state = self.lock();
        let number = state.place(gid, delivery, key)?;
        if !state.is_first(key, number) {
            return None;
        }
        state.take_out(gid, |place| place.number == number);
        state.next(key)
    }

    /// Runs after an operator command on a transaction: removes those of its deliveries that no
    /// longer wait under their key. Returns the deliveries that may be called now.
    pub(crate) fn settle(
        &self,
        gid: &str,
        still_waits: impl Fn(RunId, Index, &str) -> bool,
    ) -> Vec<DueDelivery> {
        let mut state = self.lock();
        let goes = |place: &QueuePosition| !still_waits(place.run, place.branch, &place.key);
        let touched = state.take_out(gid, goes);
        touched.into_iter().filter_map(|key| state.next(&key)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    /// The number of a delivery's place, which is the last of its queue if it had none.
    fn reserve(&mut self, key: &str, gid: &Arc<str>, (run, branch): (RunId, Index)) -> u64 {
        if let Some(number) = self.place(gid, (run, branch), key) {
            return number;
        }
        self.last += 1;
        let number = self.last;
        let key =
            self.ordered.get_key_value(key).map_or_else(|| key.into(), |(key, _)| key.clone());
        let place =
            QueuePosition { run, branch, key: Arc::clone(&key), number, sleep: SleepState::Awake };
        let places = self.places.entry(Arc::clone(gid)).or_default();
        *places = std::mem::take(places).into_iter().chain([place]).collect();
        let lane = self.ordered.entry(key).or_insert_with(|| Lane::with_capacity(1));
        lane.push_back((number, Arc::clone(gid)));
        number
    }

    fn place(&self, gid: &str, delivery: (RunId, Index), key: &str) -> Option<u64> {
        let mut places = self.places.get(gid)?.iter();
        let is_its =
            |place: &&QueuePosition| ((place.run, place.branch), &*place.key) == (delivery, key);
        places.find(is_its).map(|place| place.number)
    }

    fn is_first(&self, key: &str, number: u64) -> bool {
        self.ordered.get(key).and_then(Lane::front).is_some_and(|(first, _)| *first == number)
    }

    /// Removes deliveries of a transaction from their queues; returns the keys of these queues.
    fn take_out(&mut self, gid: &str, goes: impl Fn(&QueuePosition) -> bool) -> BTreeSet<Arc<str>> {
        let mut touched = BTreeSet::new();
        let Some((gid, places)) = self.places.remove_entry(gid) else { return touched };
        let mut places = places.into_vec();
        for gone in places.extract_if(.., |place| goes(place)) {
            if let Some(lane) = self.ordered.get_mut(&gone.key)
                && let Ok(at) = lane.binary_search_by_key(&gone.number, |(number, _)| *number)
            {
                lane.remove(at);
            }
            self.held.remove(&gone.number);
            touched.insert(gone.key);
        }
        if !places.is_empty() {
            self.places.insert(gid, places.into());
        }
        touched
    }

    /// Releases the first of a queue, if it waits for its turn. Removes an empty queue.
    fn next(&mut self, key: &str) -> Option<DueDelivery> {
        let Some(&(first, _)) = self.ordered.get(key)?.front() else {
            self.ordered.remove(key);
            if self.ordered.is_empty() {
                // Frees the memory that a backlog needed.
                self.ordered.shrink_to(1_024);
                self.places.shrink_to(1_024);
            }
            return None;
        };
        self.held.remove(&first).map(DueDelivery::Held).or_else(|| self.wake(key, 0))
    }

    fn wake(&mut self, key: &str, at: usize) -> Option<DueDelivery> {
        let (number, gid) = self.ordered.get(key)?.get(at)?;
        let mut places = self.places.get_mut(gid)?.iter_mut();
        let place = places.find(|it| it.number == *number && it.sleep == SleepState::Asleep)?;
        place.sleep = SleepState::Woken;
        Some(DueDelivery::Asleep(Arc::clone(gid), place.run, place.branch))
    }
}

/// The order key of a branch, if it is delivered in order.
pub(crate) fn key(calls: &Calls) -> Option<&str> {
    calls.order_key.as_deref()
}

/// Whether a delivery must still be made under this key.
pub(crate) fn waits(known: &Known, branch: Index, under: &str) -> bool {
    let planned = known.plan.as_ref().and_then(|plan| plan.branches.get(usize::from(branch)));
    let is_there = planned.is_some_and(|planned| match &planned.work {
        Work::Calls(calls) => key(calls) == Some(under),
        Work::Sql(_) | Work::Keys(_) | Work::Events(_) => false,
    });
    is_there && known.is_pending(branch)
}

/// The log positions at which the ordered deliveries that are left entered their queues: that of
/// the decision, or for a delayed one that at which it became due. They are needed because at a
/// start the machines are loaded in the order in which they began.
pub(crate) fn entered_in(
    partition: &mut Partition<Transaction>,
    blocks: Blocks,
) -> Result<HashMap<(Arc<str>, Index), Position>, LogError> {
    /// How many streams are read in one round trip, and how many records of each.
    const READ_AT_ONCE: usize = 256;
    const FIRST_PAGE: usize = 64;
    let open = partition.machines().filter_map(|(gid, saved, _)| {
        let left = queued(saved.known.as_ref().filter(|_| blocks.holds(gid))?);
        (!left.is_empty()).then(|| (Arc::clone(gid), left))
    });
    let (gids, left): (Vec<_>, Vec<_>) = open.unzip();
    let mut entered = HashMap::with_capacity(gids.len());
    for (gids, left) in gids.chunks(READ_AT_ONCE).zip(left.chunks(READ_AT_ONCE)) {
        let pages = partition.log().first_pages(gids, FIRST_PAGE)?;
        for ((gid, left), page) in gids.iter().zip(left).zip(pages) {
            let mut page = page?;
            if page.len() == FIRST_PAGE {
                page = partition.log().read(gid)?;
            }
            for (branch, is_delayed) in left {
                let position = entry_of(&page, is_delayed.then_some(*branch));
                entered.extend(position.map(|position| ((Arc::clone(gid), *branch), position)));
            }
        }
    }
    Ok(entered)
}

/// The ordered deliveries that are left and wait for no time, and whether each was delayed.
fn queued(known: &Known) -> Vec<(Index, bool)> {
    let Some(plan) = known.plan.as_ref().filter(|_| known.decision.is_some()) else {
        return Vec::new();
    };
    let is_queued = |(branch, planned): &(Index, &Planned)| match &planned.work {
        Work::Calls(calls) if planned.kind == Kind::Deliver && key(calls).is_some() => {
            known.is_pending(*branch) && known.waits(*branch).is_none()
        }
        _ => false,
    };
    let is_delayed = |branch| plan.rules(branch).is_some_and(|rules| rules.time.is_some());
    let queued = (0..).zip(&plan.branches).filter(is_queued);
    queued.map(|(branch, _)| (branch, is_delayed(branch))).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use handfast_core::plan::Verb;

    use super::*;
    use crate::model::Filling;

    fn delivery(number: u64, branch: Index) -> CallRequest {
        CallRequest {
            may_be_in_flood: false,
            key: crate::model::KeyHash::default(),
            gid: format!("t{number}").into(),
            run: RunId { epoch: 1, number },
            branch,
            verb: Verb::Deliver,
            within: Duration::ZERO,
            filling: Filling::default(),
            queue: None,
            permit: None,
            step: String::new(),
            limit: Default::default(),
            waits_without_limit: false,
            reason_to_pause: std::sync::OnceLock::new(),
        }
    }

    fn finish(ordered: &OrderedQueues, done: &CallRequest) -> Option<DueDelivery> {
        ordered.finished("k", &done.gid, (done.run, done.branch))
    }

    fn gid(released: Option<DueDelivery>) -> Option<String> {
        released.map(|released| match released {
            DueDelivery::Held(request) => request.gid.to_string(),
            DueDelivery::Asleep(gid, ..) => format!("wake {gid}"),
        })
    }

    fn enter(ordered: &OrderedQueues, key: &str, request: CallRequest) -> Option<DueDelivery> {
        ordered.enter(key, request, |request, _| Some(request)).map(Box::new).map(DueDelivery::Held)
    }

    fn is_empty(ordered: &OrderedQueues) -> bool {
        let state = ordered.lock();
        state.ordered.is_empty() && state.places.is_empty() && state.held.is_empty()
    }

    #[test]
    fn one_that_has_a_place_gets_no_second() {
        let ordered = OrderedQueues::default();
        assert_eq!(gid(enter(&ordered, "k", delivery(0, 0))).as_deref(), Some("t0"));
        assert_eq!(gid(enter(&ordered, "k", delivery(1, 0))), None);
        assert_eq!(gid(enter(&ordered, "k", delivery(1, 0))), None, "it waits already");
        assert_eq!(gid(enter(&ordered, "k", delivery(2, 0))), None);
        assert_eq!(gid(enter(&ordered, "k", delivery(0, 0))).as_deref(), Some("t0"), "tried again");
        assert_eq!(gid(finish(&ordered, &delivery(1, 0))), None, "it is not the first");
        assert_eq!(gid(finish(&ordered, &delivery(0, 0))).as_deref(), Some("t1"));
        assert_eq!(gid(finish(&ordered, &delivery(1, 0))).as_deref(), Some("t2"));
        assert_eq!(gid(finish(&ordered, &delivery(2, 0))), None);
        assert!(is_empty(&ordered));
    }

    #[test]
    fn a_sleeper_is_woken_once_and_is_not_overtaken() {
        let ordered = OrderedQueues::default();
        let hold_if_woken = |request: CallRequest, was_woken: bool| was_woken.then_some(request);
        let is_called = |number| ordered.enter("k", delivery(number, 0), hold_if_woken).is_some();
        assert_eq!([0, 1, 2].map(is_called), [true, false, false]);
        assert_eq!(gid(finish(&ordered, &delivery(0, 0))).as_deref(), Some("wake t1"));
        assert_eq!(gid(ordered.wake_second("k")).as_deref(), Some("wake t2"));
        assert_eq!(gid(ordered.wake_second("k")), None);
        assert_eq!([2, 1].map(is_called), [false, true]);
        assert_eq!(gid(finish(&ordered, &delivery(1, 0))).as_deref(), Some("t2"));
    }

    #[test]
    fn a_reserved_place_is_not_overtaken() {
        let ordered = OrderedQueues::default();
        for CallRequest { gid, run, branch, .. } in [delivery(0, 0), delivery(1, 0)] {
            ordered.reserve("k", &gid, (run, branch));
        }
        assert_eq!(gid(enter(&ordered, "k", delivery(2, 0))), None);
        assert_eq!(gid(enter(&ordered, "k", delivery(1, 0))), None);
        assert_eq!(gid(ordered.settle("t0", |_, _, _| false).pop()).as_deref(), Some("t1"));
        assert_eq!(gid(finish(&ordered, &delivery(1, 0))).as_deref(), Some("t2"));
    }

    #[test]
    fn what_is_dealt_with_leaves_its_lane_and_no_other() {
        let ordered = OrderedQueues::default();
        for (key, number, branch) in
            [("k", 0, 0), ("k", 1, 0), ("k", 1, 1), ("k", 2, 0), ("l", 1, 2), ("l", 3, 0)]
        {
            enter(&ordered, key, delivery(number, branch));
        }
        assert!(ordered.settle("nobody", |_, _, _| false).is_empty());
        assert!(ordered.settle("t1", |_, branch, key| (branch, key) != (0, "k")).is_empty());
        assert_eq!(gid(ordered.settle("t0", |_, _, _| false).pop()).as_deref(), Some("t1"));
        let left = ordered.settle("t1", |_, _, _| false).into_iter();
        assert_eq!(left.filter_map(|it| gid(Some(it))).collect::<Vec<_>>(), ["t2", "t3"]);
        ordered.settle("t2", |_, _, _| false);
        ordered.settle("t3", |_, _, _| false);
        assert!(is_empty(&ordered));
    }
}
