//! Decides whether an append can be carried out, and what it writes.

use std::collections::{BTreeMap, btree_map::Entry};

use super::{
    budget::Budget,
    holds::Holds,
    view::{Search, Seen, View},
};
use crate::{
    limits::Invalid,
    store::{
        Append, Change, Check, Conflict, Found, Part, Position, ReadError, Receipt, Refusal,
        Stream, Version,
    },
};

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
    view: &View<'_>,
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
                Some(Found::Stream(state)).filter(|_| !state.is(*expect))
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
                Some(Found::Token(newest)).filter(|_| *token < newest)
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
    streams: &mut Streams<'a, '_>,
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
struct Streams<'a, 'v> {
    view: &'v View<'v>,
    known: BTreeMap<&'a str, Stream>,
}

impl<'a> Streams<'a, '_> {
    fn get(&mut self, name: &'a str) -> Result<&mut Stream, ReadError> {
        Ok(match self.known.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.view.stream(name)?),
        })
    }
}

/// The events that are there already, each with its index in the append.
fn seen(view: &View<'_>, append: &Append) -> Result<Vec<(usize, Seen)>, ReadError> {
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
    streams: &mut Streams<'a, '_>,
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
