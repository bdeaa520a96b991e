//! The state of a consumer group.

use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    vec::Vec,
};

use serde::{Deserialize, Serialize};

use super::{ENDED_MAX, Record, SKIPPED_MAX};
use crate::{
    id::RequestId,
    machine::{Misfit, require},
    plan::Patience,
    time::Now,
};

/// Events with the same key are handled one after the other.
pub type EventKey = Arc<str>;

/// What a group is for. It never changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Settings {
    /// How the names of the streams begin; empty for all streams.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub prefix: Box<str>,
    /// The events have one of these types; empty for any type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<Box<str>>,
    /// The events have all of these tags.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<Box<str>>,
    /// The key of an event is its first tag that begins with this; `None` if it is the stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_tag: Option<Box<str>>,
    /// The first event.
    pub from: First,
    /// What happens to an event whose handler fails.
    pub retry: Retry,
    /// Whether events that go round in a loop are parked. The machine's caller finds them.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub stop_loops: bool,
}

impl Settings {
    /// Whether they mean the same. The order of types and tags does not matter.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let sorted = |names: &[Box<str>]| BTreeSet::from_iter(names).into_iter().cloned().collect();
        let plain =
            |it: &Self| Self { types: sorted(&it.types), tags: sorted(&it.tags), ..it.clone() };
        plain(self) == plain(other)
    }
}

/// Where a group begins.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum First {
    /// With the first event of the store.
    #[default]
    Start,
    /// With the first event after the group was created.
    End,
    /// With the event at this position.
    At(u64),
}

/// What happens to an event whose handler fails.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Retry {
    /// Most tries.
    pub attempts: u32,
    /// The wait after the first try, in milliseconds. It doubles after each.
    pub first_ms: u64,
    /// The longest wait, in milliseconds.
    pub cap_ms: u64,
    /// Whether the event is skipped after the last try. If not, its key is parked.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub skips: bool,
}

impl Retry {
    /// The wait after the `tries`-th failed try, in milliseconds.
    pub(super) fn wait_ms(self, tries: u32) -> u64 {
        let Self { first_ms, cap_ms, .. } = self;
        Patience { first_ms, cap_ms, ..Patience::STEP }.wait_ms(tries)
    }
}

/// A group as it was created.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Group {
    /// Distinguishes it from earlier groups of this name. It is also the [stamp](Now::stamp) of its
    /// creation, or a little more.
    pub id: u64,
    /// What it is for.
    pub settings: Settings,
    /// The position before its first event.
    pub after: u64,
}

/// Events that a worker handles.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// The worker, for people.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub worker: Box<str>,
    /// The name of the request that got it. The same request gets it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Box<str>>,
    /// How long it lasts without a renewal.
    pub lease_ms: u64,
    /// The positions of the events that are not handled, by their keys and in order. No other lease
    /// has events with these keys.
    pub events: BTreeMap<EventKey, Vec<u64>>,
    /// The events of this lease that are handled.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub done: BTreeSet<u64>,
}

/// A key that is behind the group, because the handler of an event failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Behind {
    /// Its events up to this position are handled or skipped, and no others.
    pub after: u64,
    /// Why its events are not handled; `None` if they are handled again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parked: Option<Parked>,
}

/// Why the events of a key are not handled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Parked {
    /// The position of the event whose handler failed.
    pub position: u64,
    /// How often it was tried.
    pub tries: u32,
    /// What the last worker said.
    pub reason: Box<str>,
    /// When, as a [stamp](Now::stamp).
    pub at: u64,
}

/// An event that was skipped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Skipped {
    /// Its key.
    pub key: EventKey,
    /// Its position.
    pub position: u64,
    /// Who skipped it, and why.
    pub why: Box<str>,
    /// When, as a [stamp](Now::stamp).
    pub at: u64,
}

/// What the log holds.
///
/// An event is handled or skipped exactly if its position is at most `after` of its key in
/// `behind`; or, for all other keys, if it is at most `position`, or in `done`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Saved {
    /// The group; `None` if it was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Arc<Group>>,
    /// The highest id of a lease or group.
    pub token: u64,
    /// All events up to this position are handled, but for those of keys that are behind.
    #[serde(default)]
    pub position: u64,
    /// Events after `position` that are handled.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub done: BTreeSet<u64>,
    /// What workers have, by id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub leases: BTreeMap<u64, Arc<Lease>>,
    /// The last leases whose events were all handled, for acknowledgements that are sent again.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub ended: VecDeque<u64>,
    /// The keys that are behind.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub behind: BTreeMap<EventKey, Behind>,
    /// The last events that were skipped, for people.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub skipped: VecDeque<Arc<Skipped>>,
}

impl Saved {
    /// Whether an event is handled or skipped.
    pub fn is_handled(&self, key: &str, position: u64) -> bool {
        match self.behind.get(key) {
            Some(behind) => position <= behind.after,
            None => position <= self.position || self.done.contains(&position),
        }
    }

    pub(super) fn check(&self, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Created(_) => require(self.group.is_none(), "the group exists already"),
            Record::Given { lease, .. } => require(*lease > self.token, "its token is not new"),
            Record::Done { lease, .. } | Record::Returned { lease, .. } => {
                require(self.leases.contains_key(lease), "its lease does not exist")
            }
            Record::Resumed { key: Some(key), .. } => {
                require(self.behind.contains_key(key), "its key is not behind")
            }
            Record::Resumed { key: None, .. }
            | Record::Parked { .. }
            | Record::Skipped(_)
            | Record::Passed { .. }
            | Record::Deleted { .. }
            | Record::Snapshot(_) => Ok(()),
        }
    }

    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Created(group) => {
                let (id, after) = (group.id, group.after);
                let group = Some(Arc::clone(group));
                *self = Self { group, token: id, position: after, ..Self::default() };
            }
            Record::Given { lease, given } => {
                self.token = *lease;
                self.leases.insert(*lease, Arc::clone(given));
            }
            Record::Done { lease, events, position, ahead, behind, .. } => {
                self.done_by(*lease, events.as_deref());
                for (key, after) in behind {
                    if let Some(behind) = self.behind.get_mut(key) {
                        behind.after = *after;
                    }
                }
                self.pass(*position);
                self.done.extend(ahead);
            }
            Record::Returned { lease, key, .. } => self.give_back(*lease, key.as_deref()),
            Record::Parked { key, parked } => {
                let behind = Behind { after: parked.position - 1, parked: Some(parked.clone()) };
                self.behind.insert(Arc::clone(key), behind);
            }
            Record::Resumed { key: Some(key), .. } => {
                if let Some(behind) = self.behind.get_mut(key) {
                    behind.parked = None;
                }
            }
            Record::Resumed { key: None, .. } => {
                self.behind.values_mut().for_each(|behind| behind.parked = None);
            }
            Record::Skipped(skipped) => {
                let behind = Behind { after: skipped.position, parked: None };
                self.behind.insert(Arc::clone(&skipped.key), behind);
                remember(&mut self.skipped, Arc::clone(skipped), SKIPPED_MAX);
            }
            Record::Passed { position, caught_up, .. } => {
                self.pass(*position);
                caught_up.iter().for_each(|key| drop(self.behind.remove(key)));
            }
            Record::Deleted { .. } => *self = Self { token: self.token, ..Self::default() },
            Record::Snapshot(saved) => *self = saved.clone(),
        }
    }

    /// Events of a lease are handled: all, or those at these positions.
    fn done_by(&mut self, token: u64, events: Option<&[u64]>) {
        if let (Some(lease), Some(events)) = (self.leases.get_mut(&token), events) {
            let lease = Arc::make_mut(lease);
            lease.events.retain(|_, left| {
                left.retain(|position| !events.contains(position));
                !left.is_empty()
            });
            lease.done.extend(events);
            if !lease.events.is_empty() {
                return;
            }
        }
        if self.leases.remove(&token).is_some() {
            remember(&mut self.ended, token, ENDED_MAX);
        }
    }

    /// Takes the events of a lease away from it: all, or those with this key.
    fn give_back(&mut self, token: u64, key: Option<&str>) {
        if let (Some(lease), Some(key)) = (self.leases.get_mut(&token), key) {
            let lease = Arc::make_mut(lease);
            lease.events.remove(key);
            if !lease.events.is_empty() {
                return;
            }
        }
        self.leases.remove(&token);
    }

    fn pass(&mut self, position: u64) {
        if position > self.position {
            self.position = position;
            self.done = self.done.split_off(&(position + 1));
        }
    }
}

/// Adds an item to a list of the last ones.
fn remember<T>(list: &mut VecDeque<T>, item: T, most: usize) {
    if list.len() >= most {
        list.pop_front();
    }
    list.push_back(item);
}

/// What a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The latest time that the machine was told.
    pub now: Now,
    /// The store was read up to here for new events.
    pub read_to: u64,
    /// Whether new events are being read.
    pub is_reading: bool,
    /// The events that were read and are not handled, by position.
    pub events: BTreeMap<u64, Event>,
    /// The keys that are behind and whose events are handled again.
    pub resuming: BTreeMap<EventKey, Resuming>,
    /// The key whose events are being found again.
    pub finding: Option<EventKey>,
    /// The keys whose first event was tried in vain.
    pub failing: BTreeMap<EventKey, Failing>,
    /// The lease that has events with a key.
    pub holders: BTreeMap<EventKey, u64>,
    /// When each lease ends, as [`Now::ms`].
    pub ends: BTreeMap<u64, u64>,
    /// The requests that got a lease, and whose callers have not gone since.
    pub callers: BTreeMap<RequestId, u64>,
    /// The workers that wait for events, the first one first.
    pub waiting: Vec<Waiting>,
    /// When the timer fires. Nothing is over before.
    pub timer: Option<u64>,
}

/// An event that was read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Event {
    /// Its key.
    pub key: EventKey,
    /// About how long it is.
    pub bytes: u32,
}

/// How far the events of a key were found again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resuming {
    /// They were looked for up to this position.
    pub to: u64,
    /// How many of them were found and are not handled.
    pub left: usize,
    /// Whether all were found. Later ones are read with those of other keys.
    pub is_complete: bool,
}

/// The tries of the first event of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Failing {
    /// How often it was tried in vain.
    pub tries: u32,
    /// When it is tried again, as [`Now::ms`].
    pub until: u64,
    /// What the last worker said.
    pub reason: Box<str>,
    /// The key's last event in a lease that ended by time. Each event up to it may be what ended
    /// the worker, so they are given alone.
    pub alone_to: Option<u64>,
    /// Whether its last worker has postponed it, which counts as no try.
    pub is_postponed: bool,
}

impl Failing {
    /// Whether the key's first event has failed, or was postponed.
    pub fn waits(&self) -> bool {
        self.tries > 0 || self.is_postponed
    }
}

/// A worker that waits for events.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Waiting {
    /// The request to answer.
    pub request: RequestId,
    /// The name of the request, as in [`Lease::request`].
    pub name: Option<Box<str>>,
    /// The worker, for people.
    pub worker: Box<str>,
    /// Most events that it takes.
    pub limit: usize,
    /// How long it has them without a renewal.
    pub lease_ms: u64,
    /// Until when it waits, as [`Now::ms`].
    pub until: u64,
    /// The last position of the store when it asked. It waits at least until the events up to there
    /// were read.
    pub last: u64,
}
