//! What prepared branches keep true until they end.

use std::collections::{BTreeMap, HashMap};

use crate::{
    journal::Address,
    limits::{PREPARED_EVENTS_MAX, PREPARED_MAX, PREPARED_QUERIES_MAX},
    query::Query,
    store::{Append, Check, Conflict, Event, Expect, Found, Part},
};

/// Most comparisons of names between the queries and events of an append and the prepared ones.
const COMPARISONS_MAX: u64 = 200_000_000;

/// All prepared branches.
#[derive(Debug, Default)]
pub struct Holds {
    branches: BTreeMap<String, Prepared>,
    /// By stream, who holds it and how.
    streams: HashMap<String, Vec<(String, Hold)>>,
    ids: HashMap<String, String>,
    locks: HashMap<String, Vec<(String, u64)>>,
    /// Queries that must go on to find nothing.
    queries: Vec<(String, Query)>,
    events: usize,
    names: Names,
}

/// How many types and tags queries and events have.
#[derive(Clone, Copy, Debug, Default)]
struct Names {
    of_queries: u64,
    of_events: u64,
}

impl Names {
    fn of(append: &Append) -> Self {
        let items = append.checks.iter().flat_map(|check| match check {
            Check::Nothing { query, .. } => &query.items[..],
            Check::Stream { .. } | Check::Fence { .. } => &[],
        });
        let of_queries = items.map(|item| (item.types.len() + item.tags.len()) as u64).sum();
        let of_events = append.events.iter().map(|event| 1 + event.tags.len() as u64).sum();
        Self { of_queries, of_events }
    }
}

/// A prepared branch.
#[derive(Debug)]
pub struct Prepared {
    /// Where its record is.
    pub at: Address,
    /// When it was prepared.
    pub at_ms: u64,
    /// What it appends. Its events are without data.
    pub append: Append,
}

/// How a branch holds a stream. However it does, the stream may not be cut or closed.
#[derive(Clone, Copy, Debug, Default)]
struct Hold {
    /// Nothing may be appended by others.
    is_fixed: bool,
    /// The branch will append.
    writes: bool,
}

impl Holds {
    /// The branches, in the order of their names.
    pub fn branches(&self) -> &BTreeMap<String, Prepared> {
        &self.branches
    }

    /// Why no other branch can be prepared, if none can.
    pub fn is_full(&self, append: &Append) -> Option<&'static str> {
        let queries = append.checks.iter().filter(|check| matches!(check, Check::Nothing { .. }));
        if self.branches.len() >= PREPARED_MAX {
            Some("too many branches are prepared")
        } else if self.events + append.events.len() > PREPARED_EVENTS_MAX {
            Some("prepared branches have too many events")
        } else if self.queries.len() + queries.count() > PREPARED_QUERIES_MAX {
            Some("prepared branches have too many queries")
        } else {
            None
        }
    }

    /// Whether [`Holds::conflicts`] could keep the writer for long.
    pub fn is_costly(&self, append: &Append, is_prepared: bool) -> bool {
        if self.branches.is_empty() {
            return false;
        }
        let new = Names::of(append);
        let of_queries = if is_prepared { new.of_queries * self.names.of_events } else { 0 };
        of_queries + new.of_events * self.names.of_queries > COMPARISONS_MAX
    }

    /// Adds a branch.
    pub fn add(&mut self, branch: &str, at: Address, at_ms: u64, mut append: Append) {
        for event in &mut append.events {
            (event.data, event.metadata, event.sealed) = Default::default();
            if let Some(id) = &event.id {
                self.ids.insert(id.clone(), branch.into());
            }
        }
        for (stream, hold) in held_streams(&append) {
            self.streams.entry(stream.into()).or_default().push((branch.into(), hold));
        }
        for check in &append.checks {
            match check {
                Check::Nothing { query, .. } => self.queries.push((branch.into(), query.clone())),
                Check::Fence { lock, token } => {
                    self.locks.entry(lock.clone()).or_default().push((branch.into(), *token));
                }
                Check::Stream { .. } => {}
            }
        }
        self.events += append.events.len();
        let names = Names::of(&append);
        self.names.of_queries += names.of_queries;
        self.names.of_events += names.of_events;
        self.branches.insert(branch.into(), Prepared { at, at_ms, append });
    }

    /// Removes a branch, and returns it.
    pub fn remove(&mut self, branch: &str) -> Option<Prepared> {
        let prepared = self.branches.remove(branch)?;
        let append = &prepared.append;
        self.events -= append.events.len();
        let names = Names::of(append);
        self.names.of_queries -= names.of_queries;
        self.names.of_events -= names.of_events;
        for (stream, _) in held_streams(append) {
            release(&mut self.streams, stream, branch);
        }
        for check in &append.checks {
            if let Check::Fence { lock, .. } = check {
                release(&mut self.locks, lock, branch);
            }
        }
        for id in append.events.iter().filter_map(|event| event.id.as_ref()) {
            self.ids.remove(id);
        }
        self.queries.retain(|(holder, _)| holder != branch);
        Some(prepared)
    }

    /// What an append would change that a branch keeps true. If it is to be prepared, it will also
    /// keep true what branches are about to change.
    pub fn conflicts(&self, append: &Append, is_prepared: bool) -> Vec<Conflict> {
        if self.branches.is_empty() {
            return Vec::new();
        }
        let mut conflicts = Vec::new();
        let mut add = |part, holder: Option<&String>| {
            let found = holder.map(|branch| Found::Prepared(branch.clone()));
            conflicts.extend(found.map(|found| Conflict { part, found }));
        };
        for (index, check) in append.checks.iter().enumerate() {
            add(
                Part::Check(index),
                match check {
                    Check::Stream { stream, expect: Expect::Version(_) | Expect::None } => {
                        self.holder(stream, |hold| is_prepared && hold.writes)
                    }
                    Check::Stream { .. } => None,
                    Check::Nothing { query, .. } if is_prepared => self.writer(query),
                    Check::Nothing { .. } => None,
                    Check::Fence { lock, token } => {
                        let mut holders = self.locks.get(lock).into_iter().flatten();
                        holders.find(|(_, held)| held < token).map(|(branch, _)| branch)
                    }
                },
            );
        }
        for (index, event) in append.events.iter().enumerate() {
            let holder = self.holder(&event.stream, |hold| hold.is_fixed);
            let holder = holder.or_else(|| self.ids.get(event.id.as_ref()?));
            add(Part::Event(index), holder.or_else(|| self.asker(event)));
        }
        for (index, change) in append.changes.iter().enumerate() {
            add(Part::Change(index), self.holder(change.stream(), |_| true));
        }
        conflicts
    }

    fn holder(&self, stream: &str, does: impl Fn(&Hold) -> bool) -> Option<&String> {
        let mut holders = self.streams.get(stream)?.iter();
        holders.find(|(_, hold)| does(hold)).map(|(branch, _)| branch)
    }

    /// The branch with a query that finds an event.
    fn asker(&self, event: &Event) -> Option<&String> {
        let finds = |query: &Query| query.finds(&event.event_type, &event.tags);
        self.queries.iter().find(|(_, query)| finds(query)).map(|(branch, _)| branch)
    }

    /// The branch with an event that a query finds.
    fn writer(&self, query: &Query) -> Option<&String> {
        let finds = |event: &Event| query.finds(&event.event_type, &event.tags);
        let mut branches = self.branches.iter();
        let found = branches.find(|(_, prepared)| prepared.append.events.iter().any(finds));
        found.map(|(branch, _)| branch)
    }
}

fn held_streams(append: &Append) -> HashMap<&str, Hold> {
    let mut held = HashMap::<&str, Hold>::new();
    for check in &append.checks {
        if let Check::Stream { stream, expect } = check {
            let hold = held.entry(stream).or_default();
            hold.is_fixed |= matches!(expect, Expect::Version(_) | Expect::None);
        }
    }
    for event in &append.events {
        held.entry(&event.stream).or_default().writes = true;
    }
    for change in &append.changes {
        held.insert(change.stream(), Hold { is_fixed: true, writes: true });
    }
    held
}

fn release<T>(holders: &mut HashMap<String, Vec<(String, T)>>, name: &str, branch: &str) {
    if let Some(held) = holders.get_mut(name) {
        held.retain(|(holder, _)| holder != branch);
        if held.is_empty() {
            holders.remove(name);
        }
    }
}
