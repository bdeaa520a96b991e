//! Ordered deliveries: at one resource, those with the same key are called one after the other.
//!
//! Each key has a queue, which exists from its first delivery until its last. Deliveries enter a
//! queue in the order in which they leave the partition, which is the order of their decisions. A
//! delivery that waits for other deliveries of its own transaction enters when its turn has come,
//! and a delayed one when it is due. It keeps its place while its databases commit. The first of a
//! queue is called until it is finished or an operator has dealt with it; only then the second is
//! called. So a stuck delivery blocks its queue, and nothing else.
//!
//! Bounded by the number of transactions that may be open. A share uses [`super::lanes`] instead.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use handfast_core::{
    id::RunId,
    plan::{Calls, Kind, Planned},
    share::Blocks,
    transaction::{Decision, Index, Known, Record, Transaction},
    work::Work,
};
use handfast_log::{Entry, Log as _, LogError, Position};
use parking_lot::{Mutex, MutexGuard};

use super::calls::CallRequest;
use crate::platform::partition_host::Partition;

/// The ordered queues of one resource.
#[derive(Default)]
pub(crate) struct OrderedQueues(Mutex<State>);

#[derive(Default)]
struct State {
    /// Queues by key. Within a queue, deliveries are sorted by number.
    ordered: HashMap<Arc<str>, Lane>,
    /// Places by gid, so that no queue is ever searched.
    places: HashMap<Arc<str>, Vec<QueuePosition>>,
    /// The last number that was assigned.
    last: u64,
}

/// Gid and queued request. The request is `None` for the first delivery, which is being called or
/// waits for a retry, and for one whose condition is being evaluated.
type Lane = BTreeMap<u64, (Arc<str>, Option<CallRequest>)>;

/// The place of a delivery in its queue.
struct QueuePosition {
    run: RunId,
    branch: Index,
    key: Arc<str>,
    number: u64,
}

impl OrderedQueues {
    /// Adds a delivery to its queue, and returns it if it is the first and may be called now. A
    /// delivery that has a place keeps it: the first is retried, and any other is called in its
    /// turn.
    pub(crate) fn enter(&self, key: &str, request: CallRequest) -> Option<CallRequest> {
        let mut state = self.lock();
        let number = state.reserve(key, &request.gid, (request.run, request.branch));
        if state.is_first(key, number) {
            return Some(request);
        }
        state.ordered.get_mut(key)?.get_mut(&number)?.1 = Some(request);
        None
    }

    /// Keeps a place for a delivery that [enters](Self::enter) later, or is
    /// [taken out](Self::settle).
    pub(crate) fn reserve(&self, key: &str, gid: &Arc<str>, delivery: (RunId, Index)) {
        self.lock().reserve(key, gid, delivery);
    }

    /// Takes back the request of a delivery that waits for its turn. It keeps its place.
    pub(crate) fn withdraw(&self, gid: &str, branch: Index) -> Option<CallRequest> {
        let State { ordered, places, .. } = &mut *self.lock();
        let place = places.get(gid)?.iter().find(|place| place.branch == branch)?;
        ordered.get_mut(&place.key)?.get_mut(&place.number)?.1.take()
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
        let (first, (whose, _)) = state.ordered.get(key)?.first_key_value()?;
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
        lane.next().filter(|(first, _)| **first == number)?;
        lane.next().map(|(_, (whose, _))| Arc::clone(whose))
    }

    /// Removes a finished delivery that was the first. Returns the next, which may be called now.
    pub(crate) fn finished(&self, key: &str, done: &CallRequest) -> Option<CallRequest> {
        let mut state = self.lock();
        let number = state.number(key, done)?;
        if !state.is_first(key, number) {
            return None;
        }
        state.take_out(&done.gid, |place| place.number == number);
        state.next(key)
    }

    /// Runs after an operator command on a transaction: removes those of its deliveries that no
    /// longer wait under their key. Returns the deliveries that may be called now.
    pub(crate) fn settle(
        &self,
        gid: &str,
        still_waits: impl Fn(RunId, Index, &str) -> bool,
    ) -> Vec<CallRequest> {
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
        let place = QueuePosition { run, branch, key: Arc::clone(&key), number };
        self.places.entry(Arc::clone(gid)).or_default().push(place);
        self.ordered.entry(key).or_default().insert(number, (Arc::clone(gid), None));
        number
    }

    fn number(&self, key: &str, request: &CallRequest) -> Option<u64> {
        self.place(&request.gid, (request.run, request.branch), key)
    }

    fn place(&self, gid: &str, delivery: (RunId, Index), key: &str) -> Option<u64> {
        let mut places = self.places.get(gid)?.iter();
        let is_its =
            |place: &&QueuePosition| ((place.run, place.branch), &*place.key) == (delivery, key);
        places.find(is_its).map(|place| place.number)
    }

    fn is_first(&self, key: &str, number: u64) -> bool {
        let first = self.ordered.get(key).and_then(|lane| lane.keys().next());
        first == Some(&number)
    }

    /// Removes deliveries of a transaction from their queues; returns the keys of these queues.
    fn take_out(&mut self, gid: &str, goes: impl Fn(&QueuePosition) -> bool) -> BTreeSet<Arc<str>> {
        let mut touched = BTreeSet::new();
        let Some(places) = self.places.get_mut(gid) else { return touched };
        for gone in places.extract_if(.., |place| goes(place)) {
            if let Some(lane) = self.ordered.get_mut(&gone.key) {
                lane.remove(&gone.number);
            }
            touched.insert(gone.key);
        }
        if places.is_empty() {
            self.places.remove(gid);
        }
        touched
    }

    /// Takes the first request of a queue, if it was not called yet. Removes an empty queue.
    fn next(&mut self, key: &str) -> Option<CallRequest> {
        match self.ordered.get_mut(key)?.first_entry() {
            Some(mut first) => first.get_mut().1.take(),
            None => {
                self.ordered.remove(key);
                None
            }
        }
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

/// The position at which a delayed delivery became due, or else that of the decision to commit.
fn entry_of(entries: &[Entry], delayed: Option<Index>) -> Option<Position> {
    let is_it = |entry: &&Entry| match serde_json::from_str(&entry.body) {
        Ok(Record::Decided { decision: Decision::Commit, .. }) => delayed.is_none(),
        Ok(Record::Reached { branch }) => delayed == Some(branch),
        _ => false,
    };
    Some(entries.iter().find(is_it).or(entries.last())?.position)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use handfast_core::plan::Verb;

    use super::*;
    use crate::coordinator::model::Filling;

    fn delivery(number: u64, branch: Index) -> CallRequest {
        CallRequest {
            gid: format!("t{number}").into(),
            run: RunId { epoch: 1, number },
            branch,
            verb: Verb::Deliver,
            within: Duration::ZERO,
            filling: Filling::default(),
        }
    }

    fn gid(request: Option<CallRequest>) -> Option<String> {
        request.map(|request| request.gid.to_string())
    }

    fn is_empty(ordered: &OrderedQueues) -> bool {
        let state = ordered.lock();
        state.ordered.is_empty() && state.places.is_empty()
    }

    #[test]
    fn one_that_has_a_place_gets_no_second() {
        let ordered = OrderedQueues::default();
        assert_eq!(gid(ordered.enter("k", delivery(0, 0))).as_deref(), Some("t0"));
        assert_eq!(gid(ordered.enter("k", delivery(1, 0))), None);
        assert_eq!(gid(ordered.enter("k", delivery(1, 0))), None, "it waits already");
        assert_eq!(gid(ordered.enter("k", delivery(2, 0))), None);
        assert_eq!(gid(ordered.enter("k", delivery(0, 0))).as_deref(), Some("t0"), "tried again");
        assert_eq!(gid(ordered.finished("k", &delivery(1, 0))), None, "it is not the first");
        assert_eq!(gid(ordered.finished("k", &delivery(0, 0))).as_deref(), Some("t1"));
        assert_eq!(gid(ordered.finished("k", &delivery(1, 0))).as_deref(), Some("t2"));
        assert_eq!(gid(ordered.finished("k", &delivery(2, 0))), None);
        assert!(is_empty(&ordered));
    }

    #[test]
    fn a_reserved_place_is_not_overtaken() {
        let ordered = OrderedQueues::default();
        for CallRequest { gid, run, branch, .. } in [delivery(0, 0), delivery(1, 0)] {
            ordered.reserve("k", &gid, (run, branch));
        }
        assert_eq!(gid(ordered.enter("k", delivery(2, 0))), None);
        assert_eq!(gid(ordered.enter("k", delivery(1, 0))), None);
        assert_eq!(gid(ordered.settle("t0", |_, _, _| false).pop()).as_deref(), Some("t1"));
        assert_eq!(gid(ordered.finished("k", &delivery(1, 0))).as_deref(), Some("t2"));
    }

    #[test]
    fn what_is_dealt_with_leaves_its_lane_and_no_other() {
        let ordered = OrderedQueues::default();
        for (key, number, branch) in
            [("k", 0, 0), ("k", 1, 0), ("k", 1, 1), ("k", 2, 0), ("l", 1, 2), ("l", 3, 0)]
        {
            ordered.enter(key, delivery(number, branch));
        }
        assert!(ordered.settle("nobody", |_, _, _| false).is_empty());
        assert!(ordered.settle("t1", |_, branch, key| (branch, key) != (0, "k")).is_empty());
        assert_eq!(gid(ordered.settle("t0", |_, _, _| false).pop()).as_deref(), Some("t1"));
        let left = ordered.settle("t1", |_, _, _| false).into_iter();
        assert_eq!(
            left.map(|request| request.gid).collect::<Vec<_>>(),
            ["t2", "t3"].map(Arc::<str>::from)
        );
        ordered.settle("t2", |_, _, _| false);
        ordered.settle("t3", |_, _, _| false);
        assert!(is_empty(&ordered));
    }
}
