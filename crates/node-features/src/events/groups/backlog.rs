//! Finds the oldest event that a consumer group has not handled, and remembers when each group last
//! had a worker. `concerns.rs` needs both to report groups that are behind.
//!
//! The group's lag cannot be used for that: it includes the events that the group filters out, and
//! a group reads the store only while a worker waits.

use std::{
    collections::HashMap,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::group::{Consumers, Group};
use handfast_events::{NodeStore, store::Position};
use handfast_node_base::{
    platform::partition_host::{NotAsked, Partition},
    problem::Problem,
};
use parking_lot::Mutex;

use super::{Groups, keys};

/// A worker may pause for this long between two requests.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this time, each group gets only one read. The next search continues there.
const SEARCH_FOR: Duration = Duration::from_millis(250);

/// The last worker and the progress of the search, by the name of each existing group.
#[derive(Default)]
pub(super) struct Backlogs {
    /// When a worker last got an answer.
    workers: Mutex<HashMap<Arc<str>, Instant>>,
    /// The group's id, and up to where the store has no event for it after its position.
    searched: Mutex<HashMap<Arc<str>, (u64, Position)>>,
}

/// The first event that a group has not handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextEvent {
    None,
    /// The time at which the event was appended, in milliseconds.
    At(u64),
    /// The search has not ended, or has failed.
    Unknown,
}

impl Backlogs {
    pub fn note_worker(&self, group: &Arc<str>) {
        self.workers.lock().insert(Arc::clone(group), Instant::now());
    }

    pub fn had_worker_lately(&self, group: &str) -> bool {
        self.workers.lock().get(group).is_some_and(|at| at.elapsed() < PAUSE_MAX)
    }

    pub fn forget(&self, group: &str) {
        self.workers.lock().remove(group);
        self.searched.lock().remove(group);
    }

    fn search(
        &self,
        store: &dyn NodeStore,
        (name, group, position): (&Arc<str>, &Group, Position),
        until: Instant,
    ) -> NextEvent {
        let known = self.searched.lock().get(name).copied().filter(|(id, _)| *id == group.id);
        let mut after = known.map_or(position, |(_, to)| to.max(position));
        let filter = keys::filter(&group.settings, None);
        let last = store.last_position();
        let next = loop {
            let mut found = None;
            let looked = store.read(after, &filter, 1, &mut |event| {
                found = Some((event.position, event.at_ms));
                ControlFlow::Break(())
            });
            let Ok(looked) = looked else { break NextEvent::Unknown };
            after = found.map_or(looked, |(position, _)| position - 1);
            match found {
                Some((_, at_ms)) => break NextEvent::At(at_ms),
                None if after >= last => break NextEvent::None,
                None if Instant::now() >= until => break NextEvent::Unknown,
                None => {}
            }
        };
        self.searched.lock().insert(Arc::clone(name), (group.id, after));
        next
    }
}

impl Groups {
    /// The next event of each of these groups that still exists.
    pub(super) async fn next_events(
        &self,
        names: Vec<Arc<str>>,
    ) -> Result<HashMap<Arc<str>, NextEvent>, Problem> {
        if names.is_empty() {
            return Ok(HashMap::new());
        }
        let positions = self.0.machines.visit(move |partition: &mut Partition<Consumers>| {
            let position = |name: Arc<str>| {
                let (saved, live) = partition.machine(&name)?;
                Some((name, saved.group.clone()?, live.passed(saved)))
            };
            names.into_iter().filter_map(position).collect::<Vec<_>>()
        });
        let positions = positions.await.map_err(NotAsked::from)?;
        let groups = self.clone();
        let found = self.0.events.with_store(move |store| {
            let until = Instant::now() + SEARCH_FOR;
            let next = |(name, group, position): (Arc<str>, Arc<Group>, Position)| {
                let next = groups.0.backlogs.search(store, (&name, &group, position), until);
                (name, next)
            };
            positions.into_iter().map(next).collect()
        });
        Ok(found.await?)
    }
}
