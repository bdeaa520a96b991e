//! The contract as a simple program: lists in memory that are searched from end to end.

use std::{
    collections::BTreeMap,
    sync::{Condvar, Mutex},
    time::Duration,
};

use handfast_events::{
    limits,
    query::Filter,
    store::{
        Append, BranchState, Change, Check, Command, Conflict, Done, Event, Expect, Found, From,
        Part, Position, ReadError, Receipt, Recorded, Refusal, Reset, Store, Stream, Streams,
        Version, Visit,
    },
};
use handfast_log::LogError;

#[derive(Default)]
pub struct Model {
    state: Mutex<State>,
    is_changed: Condvar,
}

#[derive(Clone, Default)]
struct State {
    events: Vec<Stored>,
    streams: BTreeMap<String, Stream>,
    tokens: BTreeMap<String, u64>,
    prepared: BTreeMap<String, (u64, Append)>,
    /// By branch: its receipt, or none if it was rolled back.
    ended: BTreeMap<String, Option<Receipt>>,
}

#[derive(Clone)]
struct Stored {
    event: Event,
    version: Version,
    at_ms: u64,
    is_deleted: bool,
}

impl Stored {
    fn recorded(&self, position: Position) -> Recorded<'_> {
        let Event { stream, id, event_type, tags, data, metadata, schema, sealed, time } =
            &self.event;
        Recorded {
            position,
            version: self.version,
            at_ms: self.at_ms,
            stream,
            id: id.as_deref(),
            event_type,
            tags: tags.iter().map(String::as_str).collect(),
            data,
            metadata,
            schema: *schema,
            sealed,
            time,
        }
    }
}

impl State {
    fn stream(&self, name: &str) -> Stream {
        let none = Stream { first: 1, last: 0, is_closed: false };
        self.streams.get(name).copied().unwrap_or(none)
    }

    /// Events that are there, each with its position.
    fn there(&self) -> impl DoubleEndedIterator<Item = (Position, &Stored)> {
        let all = self.events.iter().enumerate();
        all.map(|(index, stored)| (index as u64 + 1, stored))
            .filter(|(_, stored)| !stored.is_deleted)
    }

    fn with_id(&self, id: &str) -> Option<usize> {
        self.events.iter().position(|stored| stored.event.id.as_deref() == Some(id))
    }

    fn carry_out(&mut self, command: Command, at_ms: u64) -> Result<Receipt, Refusal> {
        limits::check(&command).map_err(Refusal::Invalid)?;
        let repeated = Receipt { is_repeated: true, ..Receipt::default() };
        match command {
            Command::Append(append) => match self.repeated(&append) {
                Some(receipt) => Ok(receipt),
                None => self.check(&append, false).map(|()| self.append(append, at_ms)),
            },
            Command::Prepare { branch, append } => match self.ended.get(&branch) {
                Some(Some(receipt)) => Ok(Receipt { is_repeated: true, ..receipt.clone() }),
                Some(None) => Err(Refusal::Branch(BranchState::RolledBack)),
                None if self.prepared.contains_key(&branch) => Ok(repeated),
                None => {
                    self.check(&append, true)?;
                    self.raise_tokens(&append);
                    self.prepared.insert(branch, (at_ms, append));
                    Ok(Receipt::default())
                }
            },
            Command::Commit { branch } => {
                match (self.prepared.remove(&branch), self.ended.get(&branch)) {
                    (Some((_, append)), _) => {
                        let receipt = self.append(append, at_ms);
                        self.ended.insert(branch, Some(receipt.clone()));
                        Ok(receipt)
                    }
                    (None, Some(Some(receipt))) => {
                        Ok(Receipt { is_repeated: true, ..receipt.clone() })
                    }
                    (None, Some(None)) => Err(Refusal::Branch(BranchState::RolledBack)),
                    (None, None) => Err(Refusal::Branch(BranchState::Unknown)),
                }
            }
            Command::Rollback { branch } => match self.ended.get(&branch) {
                Some(Some(_)) => Err(Refusal::Branch(BranchState::Committed)),
                Some(None) => Ok(repeated),
                None => {
                    self.prepared.remove(&branch);
                    self.ended.insert(branch, None);
                    Ok(Receipt::default())
                }
            },
            Command::Reset(Reset::Fence { lock, token }) => {
                self.tokens.insert(lock, token);
                Ok(Receipt::default())
            }
            Command::Reset(Reset::Clock) => {
                if self.events.last().is_none_or(|last| last.at_ms <= at_ms) {
                    return Ok(repeated);
                }
                let event = Event::default();
                self.events.push(Stored { event, version: 0, at_ms, is_deleted: true });
                Ok(Receipt { first: self.events.len() as u64, ..Receipt::default() })
            }
        }
    }

    fn repeated(&self, append: &Append) -> Option<Receipt> {
        let first = self.with_id(append.events.first()?.id.as_ref()?)?;
        let there = self.events.get(first..first + append.events.len())?;
        let is_same = |stored: &Stored, event: &Event| {
            let metadata = event.metadata.clone();
            Event { metadata, ..stored.event.clone() } == *event
        };
        let is_repeated =
            there.iter().zip(&append.events).all(|(stored, event)| is_same(stored, event));
        let versions = there.iter().map(|stored| stored.version).collect();
        is_repeated.then_some(Receipt { first: first as u64 + 1, versions, is_repeated })
    }

    fn check(&self, append: &Append, is_prepared: bool) -> Result<(), Refusal> {
        let mut conflicts = Vec::new();
        let mut add = |part, found: Option<Found>| {
            conflicts.extend(found.map(|found| Conflict { part, found }));
        };
        for (index, event) in append.events.iter().enumerate() {
            let there = event.id.as_ref().and_then(|id| self.with_id(id));
            add(Part::Event(index), there.map(|at| Found::Id(at as u64 + 1)));
        }
        for (index, check) in append.checks.iter().enumerate() {
            add(Part::Check(index), self.broken(check));
        }
        for (index, event) in append.events.iter().enumerate() {
            let stream = self.stream(&event.stream);
            add(Part::Event(index), stream.is_closed.then_some(Found::Stream(stream)));
        }
        let begun = |stream: &str| append.events.iter().any(|event| event.stream == stream);
        for (index, change) in append.changes.iter().enumerate() {
            let stream = self.stream(change.stream());
            let is_missing = stream.last == 0 && !begun(change.stream());
            let new = append.events.iter().filter(|event| event.stream == change.stream()).count();
            let last = stream.last + if stream.is_closed { 0 } else { new as u64 };
            let is_beyond = matches!(change, Change::Cut { before, .. }
                if *before > last + 1 && *before != Version::MAX);
            let found = Found::Stream(Stream { last, ..stream });
            add(Part::Change(index), (is_missing || is_beyond).then_some(found));
        }
        let mut held = |part, breaks: &dyn Fn(&Append) -> bool| {
            let holder = self.prepared.iter().find(|(_, (_, other))| breaks(other));
            add(part, holder.map(|(branch, _)| Found::Prepared(branch.clone())));
        };
        for (index, check) in append.checks.iter().enumerate() {
            held(Part::Check(index), &|other| {
                match check {
                Check::Fence { lock, token } => other.checks.iter().any(|held| {
                    matches!(held, Check::Fence { lock: l, token: t } if l == lock && t < token)
                }),
                _ => is_prepared && breaks(other, check),
            }
            });
        }
        for (index, event) in append.events.iter().enumerate() {
            let alone = Append { events: vec![event.clone()], ..Append::default() };
            held(Part::Event(index), &|other| {
                let mut events = other.events.iter();
                other.checks.iter().any(|check| breaks(&alone, check))
                    || other.changes.iter().any(|change| change.stream() == event.stream)
                    || events.any(|other| event.id.is_some() && other.id == event.id)
            });
        }
        for (index, change) in append.changes.iter().enumerate() {
            held(Part::Change(index), &|other| mentions(other, change.stream()));
        }
        if conflicts.is_empty() { Ok(()) } else { Err(Refusal::Conflict(conflicts)) }
    }

    /// What is there if a check fails.
    fn broken(&self, check: &Check) -> Option<Found> {
        match check {
            Check::Stream { stream, expect } => {
                let stream = self.stream(stream);
                let has_events = stream.last >= stream.first;
                let is_met = match expect {
                    Expect::Any => true,
                    Expect::Exists => has_events,
                    Expect::None | Expect::Version(0) => !has_events,
                    Expect::Version(version) => has_events && stream.last == *version,
                };
                (!is_met).then_some(Found::Stream(stream))
            }
            Check::Nothing { query, after } if query.finds_all() => {
                let last = self.events.len() as u64;
                (last > *after).then_some(Found::Event(last))
            }
            Check::Nothing { query, after } => {
                let mut after = self.there().rev().take_while(|(position, _)| position > after);
                let found = after
                    .find(|(_, Stored { event, .. })| query.finds(&event.event_type, &event.tags));
                found.map(|(position, _)| Found::Event(position))
            }
            Check::Fence { lock, token } => {
                let newest = self.tokens.get(lock).copied().unwrap_or(0);
                (*token < newest).then_some(Found::Token(newest))
            }
        }
    }

    fn raise_tokens(&mut self, append: &Append) {
        for check in &append.checks {
            if let Check::Fence { lock, token } = check {
                let newest = self.tokens.entry(lock.clone()).or_default();
                *newest = (*newest).max(*token);
            }
        }
    }

    fn append(&mut self, append: Append, at_ms: u64) -> Receipt {
        self.raise_tokens(&append);
        let at_ms = self.events.last().map_or(at_ms, |last| last.at_ms.max(at_ms));
        let first = self.events.len() as u64 + 1;
        let mut versions = Vec::new();
        for event in append.events {
            let mut stream = self.stream(&event.stream);
            stream.last += 1;
            versions.push(stream.last);
            self.streams.insert(event.stream.clone(), stream);
            self.events.push(Stored { event, version: stream.last, at_ms, is_deleted: false });
        }
        for change in append.changes {
            let mut stream = self.stream(change.stream());
            match &change {
                Change::Close { .. } => stream.is_closed = true,
                Change::Cut { before, .. } => {
                    stream.first = stream.first.max((*before).min(stream.last + 1));
                    for stored in &mut self.events {
                        stored.is_deleted |=
                            stored.event.stream == change.stream() && stored.version < stream.first;
                    }
                }
            }
            self.streams.insert(change.stream().into(), stream);
        }
        let first = if versions.is_empty() { 0 } else { first };
        Receipt { first, versions, is_repeated: false }
    }
}

/// Whether an append breaks a check of another one.
fn breaks(append: &Append, check: &Check) -> bool {
    match check {
        Check::Stream { stream, expect: Expect::Version(_) | Expect::None } => {
            append.events.iter().any(|event| event.stream == *stream)
                || append.changes.iter().any(|change| change.stream() == stream)
        }
        Check::Nothing { query, .. } => {
            append.events.iter().any(|event| query.finds(&event.event_type, &event.tags))
        }
        _ => false,
    }
}

fn mentions(append: &Append, name: &str) -> bool {
    let mut checks = append.checks.iter();
    checks.any(|check| matches!(check, Check::Stream { stream, .. } if stream == name))
        || append.events.iter().any(|event| event.stream == name)
        || append.changes.iter().any(|change| change.stream() == name)
}

impl Store for Model {
    fn submit(&self, command: Command, at_ms: u64, done: Done) {
        let result = self.state.lock().unwrap().carry_out(command, at_ms);
        self.is_changed.notify_all();
        done(result);
    }

    fn read_stream(
        &self,
        stream: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError> {
        let state = self.state.lock().unwrap();
        let mut events: Vec<_> =
            state.there().filter(|(_, there)| there.event.stream == stream).collect();
        match from {
            From::Up(version) => events.retain(|(_, there)| there.version >= version),
            From::Down(version) => {
                events.retain(|(_, there)| there.version <= version);
                events.reverse();
            }
        }
        for (position, there) in events.into_iter().take(limit) {
            if visit(there.recorded(position)).is_break() {
                break;
            }
        }
        Ok(state.stream(stream))
    }

    fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        let state = self.state.lock().unwrap();
        let passes = |event: &Event| {
            event.stream.starts_with(&filter.prefix)
                && filter.query.finds(&event.event_type, &event.tags)
        };
        let found =
            state.there().filter(|(position, there)| *position > after && passes(&there.event));
        let mut left = limit;
        for (position, there) in found {
            left -= 1;
            if visit(there.recorded(position)).is_break() || left == 0 {
                return Ok(position);
            }
        }
        Ok(after.max(state.events.len() as u64))
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError> {
        let state = self.state.lock().unwrap();
        let found = state.streams.iter().filter(|(name, stream)| {
            name.starts_with(prefix) && name.as_str() > after && stream.has_events()
        });
        let page: Vec<_> =
            found.take(limit).map(|(name, stream)| (name.clone(), *stream)).collect();
        let next = page.last().filter(|_| page.len() == limit).map(|(name, _)| name.clone());
        Ok(Streams { streams: page, next })
    }

    fn position_before(&self, at_ms: u64) -> Result<Position, ReadError> {
        let state = self.state.lock().unwrap();
        Ok(state.events.iter().take_while(|there| there.at_ms < at_ms).count() as u64)
    }

    fn last_position(&self) -> Position {
        self.state.lock().unwrap().events.len() as u64
    }

    fn wait(&self, after: Position, at_most: Duration) -> Position {
        let state = self.state.lock().unwrap();
        let is_behind = |state: &mut State| state.events.len() as u64 <= after;
        let waited = self.is_changed.wait_timeout_while(state, at_most, is_behind).unwrap();
        waited.0.events.len() as u64
    }

    fn prepared(&self) -> Result<Vec<(String, u64)>, LogError> {
        let state = self.state.lock().unwrap();
        Ok(state.prepared.iter().map(|(branch, (at_ms, _))| (branch.clone(), *at_ms)).collect())
    }
}
