//! Finds events by types and tags in the index.

use super::{budget::LIST_WORK, terms::term};
use crate::{
    index::{Entry, Index, Listing},
    journal::Fault,
    query::{Item, Query},
    store::Position,
};

/// How many entries of a list are read at first, and at most.
const ENTRIES: (usize, usize) = (4, 512);

/// After so much work the search of an item pauses, so that its caller can give up.
const PAUSE_AFTER: u64 = 40 * LIST_WORK;

/// The events that a query finds, each once, up or down from a position. The query must not be one
/// that finds all events, because there is no list of them.
pub struct Matches {
    items: Vec<Found>,
    is_down: bool,
    /// The next position that may be found.
    next: Option<Position>,
    work: u64,
}

/// How far a search has come.
#[derive(Clone, Copy, Debug)]
pub enum Match {
    /// It has found this event.
    Event(Entry),
    /// It has found nothing so far, and goes on with this position.
    Paused(Position),
}

impl Match {
    fn position(self) -> Position {
        match self {
            Self::Event((position, _)) | Self::Paused(position) => position,
        }
    }
}

/// The events that one item finds.
struct Found {
    /// An event must be in one list of each.
    needs: Vec<Vec<Walk>>,
    /// `None` at the end.
    next: Option<Match>,
}

impl Matches {
    /// The events from one position to another, both included, the last one first.
    pub fn down(query: &Query, from: Position, to: Position) -> Self {
        Self::new(query, (from, to), true)
    }

    /// The events from one position to another, both included, in order.
    pub fn up(query: &Query, from: Position, to: Position) -> Self {
        Self::new(query, (from, to), false)
    }

    fn new(query: &Query, (from, to): (Position, Position), is_down: bool) -> Self {
        let first = if is_down { to } else { from };
        let walk = |term| Walk { term, from, to, is_down, entries: Vec::new(), limit: ENTRIES.0 };
        let find = |item: &Item| {
            let types = item.types.iter().map(|name| walk(term(b't', name))).collect::<Vec<_>>();
            let tags = item.tags.iter().map(|name| vec![walk(term(b'g', name))]);
            let needs = tags.chain([types]).filter(|lists| !lists.is_empty()).collect();
            Found { needs, next: Some(Match::Paused(first)) }
        };
        let items = query.items.iter().map(find).collect();
        Self { items, is_down, next: Some(first), work: 0 }
    }

    /// The work since the last call.
    pub fn take_work(&mut self) -> u64 {
        std::mem::take(&mut self.work)
    }

    /// The next event, or a pause at a later position than the call before has returned.
    pub fn next(&mut self, index: &Index) -> Result<Option<Match>, Fault> {
        let (Some(from), is_down) = (self.next, self.is_down) else { return Ok(None) };
        for item in &mut self.items {
            let is_due = match item.next {
                Some(Match::Event((position, _))) => is_before(is_down, position, from),
                Some(Match::Paused(position)) => !is_before(is_down, from, position),
                None => false,
            };
            if is_due {
                item.next = item.find(index, from, is_down, &mut self.work)?;
            }
        }
        self.work += self.items.len() as u64;
        let best = self.items.iter().filter_map(|item| item.next).min_by_key(|found| {
            let position = found.position();
            let order = if is_down { Position::MAX - position } else { position };
            (order, matches!(found, Match::Paused(_)))
        });
        self.next = best.and_then(|best| match best {
            Match::Event((position, _)) => step(is_down, position),
            Match::Paused(position) => Some(position),
        });
        Ok(best)
    }
}

impl Found {
    /// The first event from a position on that is in one list of each.
    fn find(
        &mut self,
        index: &Index,
        mut from: Position,
        is_down: bool,
        work: &mut u64,
    ) -> Result<Option<Match>, Fault> {
        let pause_at = *work + PAUSE_AFTER;
        'search: loop {
            let mut common = None;
            for lists in &mut self.needs {
                let mut first = None::<Entry>;
                for list in lists {
                    let entry = list.seek(index, from, work)?;
                    let is_first = |entry: &Entry| {
                        first.is_none_or(|first| is_before(is_down, entry.0, first.0))
                    };
                    first = entry.filter(is_first).or(first);
                }
                let Some(first) = first else { return Ok(None) };
                if first.0 != from {
                    from = first.0;
                    if *work >= pause_at {
                        return Ok(Some(Match::Paused(from)));
                    }
                    continue 'search;
                }
                common = Some(first);
            }
            return Ok(common.map(Match::Event));
        }
    }
}

/// A list of the index, read in parts.
struct Walk {
    term: Vec<u8>,
    /// The positions that are not read yet.
    from: Position,
    to: Position,
    is_down: bool,
    /// What was read, the next one last.
    entries: Vec<Entry>,
    limit: usize,
}

impl Walk {
    /// The first entry from a position on. Positions never go back.
    fn seek(
        &mut self,
        index: &Index,
        from: Position,
        work: &mut u64,
    ) -> Result<Option<Entry>, Fault> {
        *work += 1;
        loop {
            while let Some(entry) = self.entries.last() {
                if !is_before(self.is_down, entry.0, from) {
                    return Ok(Some(*entry));
                }
                self.entries.pop();
            }
            match self.is_down {
                true => self.to = self.to.min(from),
                false => self.from = self.from.max(from),
            }
            if self.from > self.to {
                return Ok(None);
            }
            let (from, to, limit) = (self.from, self.to, self.limit);
            let listing = Listing { from, to, newest_first: self.is_down, limit };
            index.list(&self.term, listing, &mut self.entries)?;
            *work += LIST_WORK + self.entries.len() as u64;
            let read = self.entries.last().map(|entry| entry.0);
            let next = read.filter(|_| self.entries.len() == limit);
            match (next.and_then(|last| step(self.is_down, last)), self.is_down) {
                (Some(next), true) => self.to = next,
                (Some(next), false) => self.from = next,
                // Nothing is left.
                (None, _) => (self.from, self.to) = (1, 0),
            }
            self.entries.reverse();
            self.limit = (self.limit * 4).min(ENTRIES.1);
        }
    }
}

/// Whether a position comes before another one in the direction of the search.
fn is_before(is_down: bool, position: Position, other: Position) -> bool {
    if is_down { position > other } else { position < other }
}

fn step(is_down: bool, position: Position) -> Option<Position> {
    if is_down { position.checked_sub(1) } else { position.checked_add(1) }
}
