//! What the store holds, up to some address of the journal.

use std::sync::Arc;

use handfast_log::LogError;

use super::{
    budget::{Budget, record_work},
    cuts::Cut,
    matches::{Match, Matches},
    terms::{self, term},
};
use crate::{
    index::{Entry, Index, Listing},
    journal::{Address, Fault, Scan, Segments},
    query::Query,
    record::{self, Record},
    store::{Event, Position, ReadError, Receipt, Recorded, Stream, Version},
};

/// The store as its writer or a reader sees it.
pub struct View<'a> {
    pub segments: &'a Arc<Segments>,
    pub index: &'a Index,
    /// The last position.
    pub last: Position,
    /// What begins here or later does not count.
    pub end: Address,
    /// Frames that are not in a file yet, and where they begin. Only the writer has some.
    pub unwritten: (Address, &'a [u8]),
    /// Deletions that are not done on disk yet.
    pub cuts: Arc<Vec<Cut>>,
}

/// An event that is there already.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    pub position: Position,
    pub version: Version,
    /// Whether it has the same content, as far as anybody can tell. Metadata may differ: it often
    /// has the time or the trace of a request.
    pub is_same: bool,
}

/// The result of a search for the last event that a query finds.
#[derive(Clone, Copy, Debug)]
pub enum Search {
    /// It is over, and has found this event, or none.
    Ended(Option<Position>),
    /// Its budget is used up.
    Unfinished,
}

impl View<'_> {
    /// Reads the record at `at`, with `buffer` for its bytes.
    pub fn record<'b>(&'b self, at: Address, buffer: &'b mut Vec<u8>) -> Result<Record<'b>, Fault> {
        let (start, bytes) = self.unwritten;
        let payload = match at.checked_sub(start) {
            Some(index) if !bytes.is_empty() => self.segments.parse(at, &bytes[index as usize..]),
            _ => Some(self.segments.read(at, buffer)?.payload),
        };
        let record = payload.and_then(record::read);
        record.ok_or(Fault::Damaged { from: at, to: None })
    }

    /// The last entry of a list.
    fn last(&self, term: &[u8]) -> Result<Option<Entry>, LogError> {
        let (mut found, mut to) = (Vec::new(), u64::MAX);
        loop {
            self.index.list(term, Listing::last(to), &mut found)?;
            match found.pop() {
                // Very few: those of one sync.
                Some((order, at)) if at >= self.end && order > 0 => to = order - 1,
                entry => return Ok(entry.filter(|(_, at)| *at < self.end)),
            }
        }
    }

    /// The state of a stream.
    pub fn stream(&self, name: &str) -> Result<Stream, ReadError> {
        let last = self.last(&term(b's', name))?.map_or(0, |(version, _)| version);
        let Some((_, at)) = self.last(&term(b'l', name))? else {
            return Ok(Stream { first: 1, last, is_closed: false });
        };
        match self.record(at, &mut Vec::new()) {
            // If all events are deleted, the index may not have them any more.
            Ok(Record::Stream { first, is_closed, .. }) => {
                Ok(Stream { first, last: last.max(first - 1), is_closed })
            }
            other => Err(unread_state(other.err(), "stream", name)),
        }
    }

    /// The newest token of a lock; 0 if there was none.
    pub fn token(&self, lock: &str) -> Result<u64, ReadError> {
        let Some((_, at)) = self.last(&term(b'f', lock))? else { return Ok(0) };
        match self.record(at, &mut Vec::new()) {
            Ok(Record::Fence { token, .. }) => Ok(token),
            other => Err(unread_state(other.err(), "lock", lock)),
        }
    }

    /// How a branch has ended, if it has: its receipt, or `None` if it was rolled back.
    pub fn ended(&self, branch: &str) -> Result<Option<Option<Receipt>>, ReadError> {
        let Some((_, at)) = self.last(&term(b'b', branch))? else { return Ok(None) };
        match self.record(at, &mut Vec::new()) {
            Ok(Record::Ended { receipt, .. }) => Ok(Some(receipt)),
            other => Err(unread_state(other.err(), "branch", branch)),
        }
    }

    /// Why the event at a position could not be read.
    pub fn unread_event(&self, fault: Fault, position: Position) -> ReadError {
        let Fault::Damaged { .. } = fault else { return self.unread(fault) };
        let next = Some(position + 1).filter(|next| *next <= self.last);
        ReadError::Damaged { after: position - 1, next }
    }

    /// Why the files could not be read.
    pub fn unread(&self, fault: Fault) -> ReadError {
        ReadError::Log(self.segments.error(fault))
    }

    /// The event with the id of `event`, if there is or was one.
    pub fn same_id(&self, event: &Event) -> Result<Option<Seen>, ReadError> {
        /// More ids than this never have the same hash.
        const SAME_HASH_MAX: usize = 8;
        let Some(id) = &event.id else { return Ok(None) };
        let (mut found, mut buffer) = (Vec::new(), Vec::new());
        let listing = Listing { limit: SAME_HASH_MAX, ..Listing::last(u64::MAX) };
        self.index.list(&terms::id(record::id_hash(id)), listing, &mut found)?;
        for (position, at) in found {
            match self.record(at, &mut buffer).map_err(|why| self.unread_event(why, position))? {
                Record::Event(there) if there.id == Some(id) => {
                    let is_same = (there.stream, there.event_type, there.data)
                        == (&event.stream, &event.event_type, &event.data)
                        && there.tags.iter().eq(&event.tags);
                    return Ok(Some(Seen { position, version: there.version, is_same }));
                }
                Record::Deleted { version, content, .. } => {
                    let Event { stream, event_type, tags, data, .. } = event;
                    let hash = record::content_hash(stream, event_type, tags, data);
                    // The hash may be short or absent, but its stream has been cut in any case.
                    let is_same = hash.starts_with(content) && version < self.stream(stream)?.first;
                    return Ok(Some(Seen { position, version, is_same }));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// The last event after a position that a query finds.
    pub fn find(
        &self,
        query: &Query,
        after: Position,
        budget: &mut Budget,
    ) -> Result<Search, ReadError> {
        if self.last <= after || query.finds_all() {
            return Ok(Search::Ended(Some(self.last).filter(|last| *last > after)));
        }
        let (mut matches, mut buffer) = (Matches::down(query, after + 1, self.last), Vec::new());
        while !budget.is_used_up() {
            let next = matches.next(self.index).map_err(|why| self.unread(why))?;
            budget.spend(matches.take_work());
            let (position, at) = match next {
                None => return Ok(Search::Ended(None)),
                Some(Match::Event((position, at))) if at < self.end => (position, at),
                Some(_) => continue,
            };
            let record =
                self.record(at, &mut buffer).map_err(|why| self.unread_event(why, position));
            let is_there = matches!(record?, Record::Event(event) if !self.is_cut(&event));
            budget.spend(record_work(buffer.len()));
            if is_there {
                return Ok(Search::Ended(Some(position)));
            }
        }
        Ok(Search::Unfinished)
    }

    /// Whether an event is deleted, though it is still on disk.
    pub fn is_cut(&self, event: &Recorded<'_>) -> bool {
        self.cuts.iter().any(|cut| cut.has(event))
    }

    /// Reads the journal from an event on, or a little before it.
    pub fn scan(&self, position: Position) -> Result<Scan, Fault> {
        Ok(self.scan_from(position)?.1)
    }

    /// As [`View::scan`], with a position before which the scan has no events.
    pub fn scan_from(&self, position: Position) -> Result<(Position, Scan), Fault> {
        let mut found = Vec::new();
        self.index.list(b"p", Listing::last(position), &mut found)?;
        let first = || (1, self.segments.list().first().map_or(0, |segment| segment.first()));
        let (from, at) = found.pop().unwrap_or_else(first);
        Ok((from, Scan::new(Arc::clone(self.segments), at, self.end)))
    }
}

/// Why the state of a stream, a lock or a branch could not be read. Without a fault, another
/// record stands in its place.
pub fn unread_state(fault: Option<Fault>, kind: &'static str, name: &str) -> ReadError {
    match fault {
        Some(Fault::Log(error)) => error.into(),
        _ => ReadError::DamagedState { kind, name: name.into() },
    }
}
