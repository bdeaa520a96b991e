//! Orders the deliveries of a spread cluster, so that messages with the same order key are sent one
//! after the other. Their transactions can run at different shares (nodes), so each queue, or
//! "lane", is in the common store. The partition writes a delivery's place with the record that
//! queues or ends it, and this file holds the share's own calls back until the store shows them
//! first in their lane. The share that ends a delivery wakes the holder of the next one; in case
//! that message is lost, all lanes are polled. `order` uses this file in place of `ordered`.
//!
//! A million deliveries may wait here, so each entry is small.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use handfast_core::{
    id::RunId,
    share::{Blocks, block},
    transaction::{Index, Known, Saved, Transaction},
};
use handfast_log::{Log as _, LogError, lanes::Front};
use handfast_node_base::{
    platform::{
        cluster::node_calls::{Call, Members, To},
        partition_host::Partition,
    },
    problem::Problem,
};
use handfast_runtime::Staged;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    Execution,
    calls::{self, CallRequest},
    ordered,
};
use crate::resources::Resource;

/// How often the queues are polled. It is also the time limit of a call that wakes another share.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Most queues that are read between two turns, and in one poll.
const READ_AT_ONCE: usize = 1_024;

/// The queues in which a share has deliveries. Only the partition's thread changes places.
#[derive(Default)]
pub(crate) struct Lanes {
    state: Mutex<State>,
    has_work: Notify,
}

#[derive(Default)]
struct State {
    lanes: BTreeMap<Arc<str>, Lane>,
    /// By gid, so that no queue is ever searched.
    places: HashMap<Arc<str>, Vec<QueuePosition>>,
    /// The queues to read, and whether a delivery of this share has left each.
    changed: BTreeMap<Arc<str>, bool>,
    /// The last queue that was read, and the last that was polled.
    read_to: Option<Arc<str>>,
    polled_to: Option<Arc<str>>,
}

#[derive(Default)]
struct Lane {
    /// How many places this share has in it.
    own: usize,
    /// The first deliveries of the queue, as they were last read from the store.
    front: Front,
}

struct QueuePosition {
    branch: Index,
    key: Arc<str>,
    /// The call that waits for its turn.
    call: Option<WaitingDelivery>,
}

enum WaitingDelivery {
    Held(Arc<Resource>, Box<CallRequest>),
    Asleep(RunId),
}

/// Tells a share that it holds the first delivery of each of these queues.
#[derive(Serialize, Deserialize)]
pub(crate) struct WakeLanes {
    keys: Vec<String>,
}

impl Call for WakeLanes {
    const NAME: &'static str = "wake-lanes";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl WakeLanes {
    /// Marks the queues to be read. A queue in which the share has no delivery yet is read when it
    /// gets one.
    pub(crate) async fn at(self, execution: &Execution) -> Result<(), Problem> {
        let Some(lanes) = &execution.lanes else { return Ok(()) };
        let mut state = lanes.state.lock();
        for key in self.keys {
            if state.lanes.contains_key(&*key) {
                state.changed.entry(key.into()).or_default();
            }
        }
        lanes.has_work.notify_one();
        Ok(())
    }
}

impl Lanes {
    /// Returns a delivery if it has its turn, and else keeps it until then. It sleeps unless `hold`
    /// returns it.
    pub(crate) fn enter(
        &self,
        resource: &Arc<Resource>,
        key: &str,
        request: CallRequest,
        hold: impl FnOnce(CallRequest) -> Option<CallRequest>,
    ) -> Option<CallRequest> {
        let key = Known::lane(&resource.name, key);
        let mut state = self.state.lock();
        let front = state.lanes.get(&*key).map(|lane| &lane.front);
        if front
            .is_some_and(|front| front.has_turn && is_first(front, &request.gid, request.branch))
        {
            return Some(request);
        }
        let place = state.place(&Arc::clone(&request.gid), request.branch, &key);
        let run = request.run;
        place.call = Some(match hold(request) {
            Some(request) => WaitingDelivery::Held(Arc::clone(resource), Box::new(request)),
            None => WaitingDelivery::Asleep(run),
        });
        let key = Arc::clone(&place.key);
        state.changed.entry(key).or_default();
        self.has_work.notify_one();
        None
    }

    /// Takes back the request of a delivery that waits for its turn. It keeps its place.
    pub(crate) fn withdraw(&self, gid: &str, branch: Index) -> Option<CallRequest> {
        let mut state = self.state.lock();
        let place = state.places.get_mut(gid)?.iter_mut().find(|place| place.branch == branch)?;
        match place.call.take()? {
            WaitingDelivery::Held(_, request) => Some(*request),
            asleep @ WaitingDelivery::Asleep(_) => {
                place.call = Some(asleep);
                None
            }
        }
    }

    pub(super) fn has_deliveries(&self, resource: &Resource, key: &str) -> bool {
        self.state.lock().lanes.contains_key(&*Known::lane(&resource.name, key))
    }

    /// The gid of the first in a delivery's queue, if that was another one at the last look.
    pub(super) fn first_before(&self, gid: &str, branch: Index) -> Option<Arc<str>> {
        let front = self.state.lock().front(gid, branch).filter(|it| !is_first(it, gid, branch))?;
        front.first.map(|(whose, _)| whose)
    }

    /// The gid of the second in a delivery's queue, if that one was the first at the last look.
    pub(super) fn second_after(&self, gid: &str, branch: Index) -> Option<Arc<str>> {
        self.state.lock().front(gid, branch).filter(|it| is_first(it, gid, branch))?.second
    }

    /// Forgets the deliveries of blocks that have left. They keep their places in the store.
    pub(crate) fn dropped(&self, blocks: Blocks) {
        let mut state = self.state.lock();
        let gone: Vec<_> = state.places.extract_if(|gid, _| blocks.holds(gid)).collect();
        for (gid, places) in gone {
            places.iter().for_each(|place| state.leave(&gid, place));
        }
    }

    /// Updates the places of a transaction from its saved state, after any change: an answer, a
    /// condition, or an operator command.
    fn follow(&self, gid: &Arc<str>, saved: &Saved) {
        let queued = saved.known.as_ref().and_then(Known::queued).unwrap_or_default();
        let mut state = self.state.lock();
        let mut kept = state.places.remove(gid).unwrap_or_default();
        let stays = |place: &QueuePosition| {
            queued.iter().any(|it| it.branch == place.branch && *it.key == *place.key)
        };
        let gone: Vec<_> = kept.extract_if(.., |place| !stays(place)).collect();
        let has_changed = !gone.is_empty() || kept.len() < queued.len();
        if !kept.is_empty() {
            state.places.insert(Arc::clone(gid), kept);
        }
        for place in gone {
            state.leave(gid, &place);
            state.changed.insert(place.key, true);
        }
        for place in &queued {
            state.place(gid, place.branch, &place.key);
        }
        if has_changed {
            self.has_work.notify_one();
        }
    }
}

fn is_first(front: &Front, gid: &str, branch: Index) -> bool {
    front.first.as_ref().is_some_and(|(whose, at)| (&**whose, *at) == (gid, branch))
}

/// The next keys of a map after `cursor`, which moves on, so that every queue is read in turn.
fn next_keys<T>(all: &BTreeMap<Arc<str>, T>, cursor: &mut Option<Arc<str>>) -> Vec<Arc<str>> {
    let from = cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
    let keys = all.range((from, Bound::Unbounded)).take(READ_AT_ONCE);
    let keys: Vec<_> = keys.map(|(key, _)| Arc::clone(key)).collect();
    *cursor = keys.last().filter(|_| keys.len() == READ_AT_ONCE).cloned();
    keys
}

impl State {
    /// The place of a delivery, which is added if need be.
    fn place(&mut self, gid: &Arc<str>, branch: Index, key: &str) -> &mut QueuePosition {
        let places = self.places.entry(Arc::clone(gid)).or_default();
        let found = places.iter().position(|it| (it.branch, &*it.key) == (branch, key));
        let at = found.unwrap_or_else(|| {
            let key = self.lanes.get_key_value(key).map_or_else(|| key.into(), |it| it.0.clone());
            self.lanes.entry(Arc::clone(&key)).or_default().own += 1;
            self.changed.entry(Arc::clone(&key)).or_default();
            places.reserve_exact(1);
            places.push(QueuePosition { branch, key, call: None });
            places.len() - 1
        });
        &mut places[at]
    }

    /// Takes a place that was removed out of its queue.
    fn leave(&mut self, gid: &str, place: &QueuePosition) {
        let Some(lane) = self.lanes.get_mut(&place.key) else { return };
        lane.own -= 1;
        if lane.own == 0 {
            self.lanes.remove(&place.key);
        } else if is_first(&lane.front, gid, place.branch) {
            lane.front = Front::default();
        }
    }

    fn front(&self, gid: &str, branch: Index) -> Option<Front> {
        let place = self.places.get(gid)?.iter().find(|place| place.branch == branch)?;
        Some(self.lanes.get(&place.key)?.front.clone())
    }

    /// Notes the front of a queue. Returns the call that has got its turn.
    fn note(&mut self, key: &str, front: Front) -> Option<WaitingDelivery> {
        let lane = self.lanes.get_mut(key)?;
        lane.front = front;
        let (gid, branch) = lane.front.first.as_ref()?;
        let mut own = self.places.get_mut(gid).into_iter().flatten();
        let place = own.find(|place| (place.branch, &*place.key) == (*branch, key));
        // Another share's turn may be over by the time that its block comes here.
        lane.front.has_turn &= place.is_some();
        place.filter(|_| lane.front.has_turn)?.call.take()
    }
}

/// Lets a share follow its ordered deliveries. Must run inside tokio.
pub(crate) fn watch(
    execution: &Arc<Execution>,
    partition: &mut Partition<Transaction>,
    members: &Members,
) {
    let Some(lanes) = &execution.lanes else { return };
    let for_change = Arc::clone(lanes);
    partition.on_change(Arc::new(move |gid, saved, _, _| for_change.follow(gid, saved)));
    execution.role.tasks().spawn(keep_reading(
        Arc::clone(execution),
        Arc::clone(lanes),
        members.clone(),
    ));
}

/// Gives the store the deliveries of loaded blocks that were queued before it kept their places.
pub(crate) fn adopted(
    partition: &mut Partition<Transaction>,
    blocks: Blocks,
) -> Result<(), LogError> {
    let Some(lanes) = partition.log().lanes() else { return Ok(()) };
    let unfilled = blocks.without(Blocks::ALL.without(lanes.unfilled()?));
    if unfilled.is_empty() {
        return Ok(());
    }
    let entered = ordered::entered_in(partition, unfilled)?;
    let mut places = Vec::new();
    for (gid, saved, _) in partition.machines().filter(|(gid, ..)| unfilled.holds(gid)) {
        for place in saved.known.as_ref().and_then(Known::queued).unwrap_or_default() {
            let at = entered.get(&(Arc::clone(gid), place.branch));
            places.extend(at.map(|at| (Arc::clone(gid), place, *at)));
        }
    }
    partition.log().lanes().map_or(Ok(()), |lanes| lanes.fill(unfilled, &places))
}

async fn keep_reading(execution: Arc<Execution>, lanes: Arc<Lanes>, members: Members) {
    let mut poll = interval(POLL_EVERY);
    poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = lanes.has_work.notified() => {}
            _ = poll.tick() => {
                let State { lanes, changed, polled_to, .. } = &mut *lanes.state.lock();
                for key in next_keys(lanes, polled_to) {
                    changed.entry(key).or_default();
                }
            }
        }
        if lanes.state.lock().changed.is_empty() {
            continue;
        }
        let for_job = Arc::clone(&execution);
        let own = Arc::clone(&lanes);
        let runtime = Handle::current();
        let job = move |partition: &mut _| {
            let _entered = runtime.enter();
            Ok((read(&for_job, &own, partition)?, Staged::default()))
        };
        let Ok(others) = execution.runs.driver().change(job).await else { return };
        if !others.is_empty() {
            execution.role.tasks().spawn(wake(members.clone(), others));
        }
        // More queues may have changed than one read takes.
        lanes.has_work.notify_one();
    }
}

/// Reads queues that have changed, and makes the calls that have their turn. Returns the queues in
/// which another share is next, each with the block of its first.
///
/// It runs on the partition's thread, so no place changes meanwhile, and no block leaves.
fn read(
    execution: &Arc<Execution>,
    own: &Lanes,
    partition: &mut Partition<Transaction>,
) -> Result<Vec<(u8, Arc<str>)>, LogError> {
    let (keys, were_left): (Vec<_>, Vec<_>) = {
        let State { changed, read_to, .. } = &mut *own.state.lock();
        next_keys(changed, read_to).iter().filter_map(|key| changed.remove_entry(key)).unzip()
    };
    // The record that ends a delivery is written lazily, so the store may not have it yet.
    partition.flush(execution.runs.now_ms())?;
    let Some(lanes) = partition.log().lanes() else { return Ok(Vec::new()) };
    let mut others = Vec::new();
    for ((front, key), was_left) in lanes.fronts(&keys)?.into_iter().zip(keys).zip(were_left) {
        let next = front.first.as_ref().filter(|_| was_left && !front.has_turn);
        let next = next.filter(|(gid, _)| !execution.role.holds(gid));
        others.extend(next.map(|(gid, _)| (block(gid), Arc::clone(&key))));
        let first = front.first.clone();
        let call = own.state.lock().note(&key, front);
        match call.zip(first) {
            Some((WaitingDelivery::Held(resource, request), _)) => {
                calls::leave(execution, &resource, *request);
            }
            Some((WaitingDelivery::Asleep(run), (gid, branch))) => {
                execution.wake_call(&gid, run, branch);
            }
            None => {}
        }
    }
    Ok(others)
}

/// A share that is not reached finds its turn by its poll, and a new holder when it has loaded.
async fn wake(members: Members, lanes: Vec<(u8, Arc<str>)>) {
    let map = members.spread.map();
    let mut by_share = BTreeMap::<_, Vec<_>>::new();
    for (block, key) in lanes {
        if let Some(share) = map.holder(block) {
            by_share.entry(share.epoch).or_default().push(key.to_string());
        }
    }
    let call = |(epoch, keys)| members.call(To::Share(epoch), WakeLanes { keys });
    drop(timeout(POLL_EVERY, join_all(by_share.into_iter().map(call))).await);
}
