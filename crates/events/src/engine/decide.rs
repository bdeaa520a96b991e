//! Decides whether a command can be carried out, and what it writes. Every engine uses these rules.

use std::collections::{BTreeMap, btree_map::Entry};

use super::{Searched, budget::Budget, cuts::CUTS_MAX, view::View};
pub use super::{
    holds::Holds,
    view::{Search, Seen},
};
use crate::{
    limits::{self, Invalid},
    query::Query,
    store::{
        Append, BranchState, Change, Check, Command, Conflict, Event, Found, Part, Position,
        ReadError, Receipt, Refusal, Stream, Version,
    },
};

/// What the rules need to know of a store, with everything that was decided before.
pub trait Lookup {
    /// The state of a stream.
    fn stream(&self, name: &str) -> Result<Stream, ReadError>;
    /// The newest token of a lock; 0 if there was none.
    fn token(&self, lock: &str) -> Result<u64, ReadError>;
    /// The event with the id of `event`, if there is or was one.
    fn same_id(&self, event: &Event) -> Result<Option<Seen>, ReadError>;
    /// The last event after a position that a query finds.
    fn find(
        &self,
        query: &Query,
        after: Position,
        budget: &mut Budget,
    ) -> Result<Search, ReadError>;
}

impl Lookup for View<'_> {
    fn stream(&self, name: &str) -> Result<Stream, ReadError> {
        View::stream(self, name)
    }

    fn token(&self, lock: &str) -> Result<u64, ReadError> {
        View::token(self, lock)
    }

    fn same_id(&self, event: &Event) -> Result<Option<Seen>, ReadError> {
        View::same_id(self, event)
    }

    fn find(
        &self,
        query: &Query,
        after: Position,
        budget: &mut Budget,
    ) -> Result<Search, ReadError> {
        View::find(self, query, after, budget)
    }
}

impl Searched {
    /// Checks a command against the limits, and searches for its queries with `find`, which also
    /// returns the last position that it has seen.
    pub(crate) fn new(
        command: &Command,
        mut find: impl FnMut(&Query, Position) -> Result<(Position, Search), Refusal>,
    ) -> Result<Self, Refusal> {
        let bytes = limits::check(command).map_err(Refusal::Invalid)?;
        let mut looked = Vec::new();
        for check in command.checks() {
            let Check::Nothing { query, after } = check else { continue };
            match find(query, *after)? {
                (last, Search::Ended(found)) => looked.push((last, found)),
                (_, Search::Unfinished) => return Ok(Self { bytes, looked: None }),
            }
        }
        Ok(Self { bytes, looked: Some(looked) })
    }

    /// About how many bytes the command has, and how far its queries were looked for.
    pub(crate) fn into_parts(self) -> (usize, Option<Vec<Looked>>) {
        (self.bytes, self.looked)
    }
}

impl Search {
    /// The result of a search after a position, if it needs no look at any event.
    pub fn obvious(query: &Query, after: Position, last: Position) -> Option<Self> {
        (last <= after || query.finds_all()).then_some(Self::Ended((last > after).then_some(last)))
    }
}

/// A command for a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchStep {
    Prepare,
    Commit,
    Rollback,
}

/// The receipt of a step that was done before; `None` if it is to be carried out now. `ended` reads
/// how the branch has ended, if it has: with its receipt, or with `None` if it was rolled back.
pub fn branch_answer(
    step: BranchStep,
    is_prepared: bool,
    ended: impl FnOnce() -> Result<Option<Option<Receipt>>, Refusal>,
) -> Result<Option<Receipt>, Refusal> {
    let repeated = Receipt { is_repeated: true, ..Receipt::default() };
    if is_prepared && step != BranchStep::Rollback {
        return Ok((step == BranchStep::Prepare).then_some(repeated));
    }
    match (step, ended()?) {
        (BranchStep::Rollback, Some(Some(_))) => Err(Refusal::Branch(BranchState::Committed)),
        (BranchStep::Rollback, Some(None)) => Ok(Some(repeated)),
        (_, Some(Some(receipt))) => Ok(Some(receipt)),
        (_, Some(None)) => Err(Refusal::Branch(BranchState::RolledBack)),
        (BranchStep::Commit, None) => Err(Refusal::Branch(BranchState::Unknown)),
        (_, None) => Ok(None),
    }
}

/// Refuses an append with a cut if too many deletions are under way.
pub fn admit_cuts(append: &Append, under_way: impl FnOnce() -> usize) -> Result<(), Refusal> {
    let cuts = append.changes.iter().any(|change| matches!(change, Change::Cut { .. }));
    match cuts && under_way() >= CUTS_MAX {
        true => Err(Refusal::Busy("too many deletions are under way")),
        false => Ok(()),
    }
}

/// What becomes of an append.
#[derive(Debug)]
pub enum Verdict<'a> {
    /// It was carried out before.
    Repeated(Receipt),
    /// It cannot be carried out.
    Refused(Refusal),
    /// It can.
    Accepted(Plan<'a>),
}

/// What an append writes besides the content of its events.
#[derive(Debug, Default)]
pub struct Plan<'a> {
    /// The version of each event.
    pub versions: Vec<Version>,
    /// Streams that are cut or closed: the first version before, and the state after it.
    pub changed: Vec<(&'a str, Version, Stream)>,
    /// Locks with a newer token.
    pub tokens: Vec<(&'a str, u64)>,
}

/// How far the query of a check was looked for before the writer's turn, and what was found.
pub type Looked = (Position, Option<Position>);

/// Decides. `looked` has an entry for each check with a query; it is `None` if their search was
/// given up.
pub fn decide<'a>(
    view: &impl Lookup,
    holds: &Holds,
    append: &'a Append,
    looked: Option<&[Looked]>,
    is_prepared: bool,
) -> Result<Verdict<'a>, ReadError> {
    let mut conflicts = Vec::new();
    let seen = seen(view, append)?;
    if let Some(receipt) = repeated(&seen, append).filter(|_| !is_prepared) {
        return Ok(Verdict::Repeated(receipt));
    }
    // Only now: a refusal must prove that the append was not done before.
    let Some(looked) = looked else { return Ok(Verdict::Refused(too_much_work())) };
    if holds.is_costly(append, is_prepared) {
        return Ok(Verdict::Refused(Refusal::Busy("too many queries and events are prepared")));
    }
    conflicts.extend(seen.iter().map(|(index, seen)| Conflict {
        part: Part::Event(*index),
        found: Found::Id(seen.position),
    }));
    let mut streams = Streams { view, known: BTreeMap::new() };
    let mut tokens = Vec::new();
    let (mut looked, mut budget) = (looked.iter(), Budget::IN_TURN);
    for (index, check) in append.checks.iter().enumerate() {
        let found = match check {
            Check::Stream { stream, expect } => {
                let state = *streams.get(stream)?;
                (!state.is(*expect)).then_some(Found::Stream(state))
            }
            Check::Nothing { query, after } => {
                let (to, before) = looked.next().copied().unwrap_or_default();
                let Search::Ended(found) = view.find(query, to.max(*after), &mut budget)? else {
                    let why = "too much was appended while the queries were checked";
                    return Ok(Verdict::Refused(Refusal::Busy(why)));
                };
                found.or(before).map(Found::Event)
            }
            Check::Fence { lock, token } => {
                let newest = view.token(lock)?;
                if *token > newest {
                    tokens.push((lock.as_str(), *token));
                }
                (*token < newest).then_some(Found::Token(newest))
            }
        };
        conflicts.extend(found.map(|found| Conflict { part: Part::Check(index), found }));
    }
    // A lock can be there twice. The newest token is written last.
    tokens.sort_by_key(|(_, token)| *token);
    let versions = versions(&mut streams, append, &mut conflicts)?;
    let changed = change(&mut streams, &append.changes, &mut conflicts)?;
    conflicts.extend(holds.conflicts(append, is_prepared));
    Ok(match conflicts.is_empty() {
        true => Verdict::Accepted(Plan { versions, changed, tokens }),
        false => Verdict::Refused(Refusal::Conflict(conflicts)),
    })
}

fn too_much_work() -> Refusal {
    let why = "have queries that take too long to search: use fewer checks, types or tags, or a \
               later `after`";
    Refusal::Invalid(Invalid { field: "checks".into(), why: why.into() })
}

/// The versions that the events get.
fn versions<'a>(
    streams: &mut Streams<'a, '_, impl Lookup>,
    append: &'a Append,
    conflicts: &mut Vec<Conflict>,
) -> Result<Vec<Version>, ReadError> {
    let mut versions = Vec::with_capacity(append.events.len());
    for (index, event) in append.events.iter().enumerate() {
        let stream = streams.get(&event.stream)?;
        if stream.is_closed {
            let found = Found::Stream(*stream);
            conflicts.push(Conflict { part: Part::Event(index), found });
            continue;
        }
        stream.last += 1;
        versions.push(stream.last);
    }
    Ok(versions)
}

/// The states of streams, as they are after what was decided so far.
struct Streams<'a, 'v, L> {
    view: &'v L,
    known: BTreeMap<&'a str, Stream>,
}

impl<'a, L: Lookup> Streams<'a, '_, L> {
    fn get(&mut self, name: &'a str) -> Result<&mut Stream, ReadError> {
        Ok(match self.known.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.view.stream(name)?),
        })
    }
}

/// The events that are there already, each with its index in the append.
fn seen(view: &impl Lookup, append: &Append) -> Result<Vec<(usize, Seen)>, ReadError> {
    let mut seen = Vec::new();
    for (index, event) in append.events.iter().enumerate() {
        seen.extend(view.same_id(event)?.map(|seen| (index, seen)));
    }
    Ok(seen)
}

/// The receipt of an append that was carried out before.
fn repeated(seen: &[(usize, Seen)], append: &Append) -> Option<Receipt> {
    let first = seen.first().filter(|_| seen.len() == append.events.len())?.1.position;
    let mut places = (first..).zip(seen);
    let is_repeated = places.all(|(at, (_, seen))| seen.is_same && seen.position == at);
    let versions = seen.iter().map(|(_, seen)| seen.version).collect();
    is_repeated.then_some(Receipt { first, versions, is_repeated })
}

fn change<'a>(
    streams: &mut Streams<'a, '_, impl Lookup>,
    changes: &'a [Change],
    conflicts: &mut Vec<Conflict>,
) -> Result<Vec<(&'a str, Version, Stream)>, ReadError> {
    let mut changed = Vec::new();
    for (index, change) in changes.iter().enumerate() {
        let stream = streams.get(change.stream())?;
        let before = *stream;
        // A cut beyond the end is a mistake, which would delete everything.
        let is_beyond = |version| (before.last + 2..Version::MAX).contains(version);
        if before.last == 0 || matches!(change, Change::Cut { before, .. } if is_beyond(before)) {
            let found = Found::Stream(before);
            conflicts.push(Conflict { part: Part::Change(index), found });
        }
        match change {
            Change::Close { .. } => stream.is_closed = true,
            Change::Cut { before, .. } => {
                stream.first = (*before).min(stream.last + 1).max(stream.first);
            }
        }
        if *stream != before {
            changed.push((change.stream(), before.first, *stream));
        }
    }
    Ok(changed)
}
