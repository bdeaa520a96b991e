//! Stops messages that cause each other in an endless loop, as when two handlers each react to the
//! other's event.
//!
//! A message is in a loop if its source and type occur too often along its chain of causes. A
//! consumer group calls `stop_loops` before it hands out events, and parks the key of such an
//! event: its events wait until an operator acts. Subscriptions to brokers call `loops_in`.

mod chains;
mod store;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use handfast_core::group::{Ask, Consumers, Saved};
use handfast_events::store::Position;
use handfast_node_base::{
    platform::{
        partition_host::{NotAsked, Partition},
        stored_texts::FailureKind,
    },
    problem::Problem,
};
use handfast_wire::{self as wire, TakenEvent};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

pub use self::chains::Seen;
use self::{
    chains::Chains,
    store::{Cursor, Origin},
};
use super::Groups;

/// How many keys a concern names.
const EXAMPLES: usize = 3;

/// What the groups of a node know about loops.
#[derive(Default)]
pub(super) struct Loops {
    /// With 0, no loops are looked for.
    repeats_max: AtomicU32,
    chains: Mutex<Chains>,
    cursor: Cursor,
    /// The groups that have `stop_loops`.
    stopping: Mutex<BTreeSet<Arc<str>>>,
    /// The types that flows name. Every group stops their loops.
    flow_types: Mutex<Arc<BTreeSet<String>>>,
    pub stopped: Counter,
}

impl Loops {
    /// Takes note of a group's setting. A group reads the store before it hands out any event.
    pub fn set_stopping(&self, group: &Arc<str>, stops: bool) {
        let mut stopping = self.stopping.lock();
        match stops {
            true => stopping.insert(Arc::clone(group)),
            false => stopping.remove(group),
        };
    }

    fn is_on(&self) -> bool {
        self.repeats_max.load(Relaxed) > 0
    }

    /// Remembers a message. If it is in a loop, returns the reason for stopping it.
    fn loop_reason(&self, seen: &Seen<'_>) -> Option<String> {
        let most = self.repeats_max.load(Relaxed);
        let mut chains = self.chains.lock();
        chains.note(seen);
        let round = chains.cycle(seen, most)?.join(" → ");
        Some(FailureKind::Loop.write(&format!("{round}, more than {most} times")))
    }
}

impl Groups {
    /// Sets how often a source and type may occur along a chain. With 0, there is no limit.
    pub fn set_repeats_max(&self, repeats_max: u32) {
        self.0.loops.repeats_max.store(repeats_max, Relaxed);
    }

    /// Sets the types whose loops every group stops.
    pub fn set_flow_types(&self, types: BTreeSet<String>) {
        *self.0.loops.flow_types.lock() = Arc::new(types);
    }

    /// Notes that the message with the id `cause` has started a run. `name` is the gid, or the id
    /// of a branch.
    pub fn note_run(&self, name: &str, saga: &str, cause: &str) {
        if self.0.loops.is_on() {
            self.0.loops.chains.lock().note_run(name, saga, cause);
        }
    }

    /// Notes messages of a broker, and says of each why it must not be passed on.
    pub async fn loops_in(&self, all: &[Seen<'_>]) -> Result<Vec<Option<String>>, Problem> {
        let loops = &self.0.loops;
        let last = self.last()?;
        if !loops.is_on() {
            return Ok(vec![None; all.len()]);
        }
        if !loops.cursor.is_at(last) && all.iter().any(Seen::may_have_cause) {
            let groups = self.clone();
            let read = self.0.events.read_page(move |store| {
                groups.0.loops.cursor.read_to(store, &groups.0.loops.chains, last);
            });
            read.await?;
        }
        Ok(all.iter().map(|seen| loops.loop_reason(seen)).collect())
    }

    /// Parks the keys of events that go round in a loop, and takes their events out of the list.
    ///
    /// Only the first event of a key can be parked. So if earlier events of the key precede the
    /// looping event, the lease ends, and this returns how many events to take instead.
    pub(super) async fn stop_loops(
        &self,
        name: &Arc<str>,
        lease: u64,
        events: &mut Vec<TakenEvent>,
    ) -> Result<Option<usize>, Problem> {
        for (position, reason) in self.looping(name, events).await? {
            let at = events.iter().position(|taken| taken.event.position == position);
            let Some((at, key)) = at.map(|at| (at, events[at].key.clone())) else { continue };
            if self.retried(name, &key).is_some_and(|retried| retried.position == position) {
                continue;
            }
            if events[..at].iter().any(|taken| taken.key == key) {
                self.ask(name, Ask::Done { lease, events: Some(Vec::new()), is_last: true })
                    .await?;
                return Ok(Some(at));
            }
            // If the lease is over, the event comes again.
            if self.ask_to_park(name, lease, position, reason).await?.is_ok() {
                self.0.loops.stopped.inc();
            }
            events.retain(|taken| taken.key != key);
        }
        Ok(None)
    }

    /// Counts a broker's message that is not passed on.
    pub fn count_loop(&self) {
        self.0.loops.stopped.inc();
    }

    /// The events that the group must not pass on, each with the reason.
    async fn looping(
        &self,
        name: &str,
        events: &[TakenEvent],
    ) -> Result<Vec<(Position, String)>, Problem> {
        let loops = &self.0.loops;
        let stops_all = loops.stopping.lock().contains(name) || self.is_reserved(name);
        let types = Arc::clone(&loops.flow_types.lock());
        let events = events.iter().map(|taken| &taken.event);
        let stops = |kind| loops.is_on() && (stops_all || types.contains::<String>(kind));
        let origins = events.filter(|event| stops(&event.event_type)).map(Origin::of);
        let origins: Vec<_> = origins.filter(|origin| origin.seen().may_have_cause()).collect();
        if origins.is_empty() {
            return Ok(Vec::new());
        }
        let groups = self.clone();
        let looping = self.0.events.with_store(move |store| {
            let loops = &groups.0.loops;
            let loop_reason = |origin: &Origin| {
                loops.cursor.read_to(store, &loops.chains, origin.position);
                Some((origin.position, loops.loop_reason(&origin.seen())?))
            };
            origins.iter().filter_map(loop_reason).collect()
        });
        Ok(looping.await?)
    }

    /// A concern for each group that has parked keys for a loop.
    pub async fn loop_concerns(&self) -> Result<Vec<wire::Concern>, Problem> {
        let scope = self.1.clone();
        let all = move |partition: &mut Partition<Consumers>| {
            let groups = partition.machines_from("").filter(|(name, saved, _)| {
                let mut group = saved.group.iter();
                scope.has_name(name) && group.all(|it| scope.has_name(&it.settings.prefix))
            });
            groups.filter_map(|(name, saved, _)| concern(name, saved)).collect()
        };
        Ok(self.0.machines.visit(all).await.map_err(NotAsked::from)?)
    }
}

fn concern(group: &str, saved: &Saved) -> Option<wire::Concern> {
    let parked = saved.behind.iter().filter_map(|(key, it)| Some((key, it.parked.as_ref()?)));
    let loops = parked.filter(|(_, parked)| FailureKind::Loop.read(&parked.reason).is_some());
    let by_age: BTreeMap<_, _> = loops.map(|(key, it)| ((it.at, key), &it.reason)).collect();
    let ((at, _), reason) = by_age.first_key_value()?;
    Some(wire::Concern {
        group: Some(group.into()),
        oldest_at_ms: Some(at / 1_000),
        examples: by_age.keys().take(EXAMPLES).map(|(_, key)| key.to_string()).collect(),
        ..wire::Concern::new(wire::ConcernKind::Loop, reason, by_age.len() as u64)
    })
}
