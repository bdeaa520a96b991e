//! Pages for readers.

use std::ops::ControlFlow;

use super::{matches::Matches, terms::term, view::View};
use crate::{
    index::Listing,
    journal::Fault,
    query::Filter,
    record::Record,
    store::{From, Position, ReadError, Recorded, Stream, Streams, Visit},
};

/// Most events that are looked at for one page. A filter that few pass does not make it long.
const LOOKED_MAX: usize = 20_000;
/// How many entries of a stream are read at once.
const ENTRIES: usize = 512;

impl View<'_> {
    /// As [`Store::read_stream`](crate::Store::read_stream).
    pub fn read_stream(
        &self,
        name: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError> {
        let stream = self.stream(name)?;
        let (mut low, mut high, newest_first) = match from {
            From::Up(version) => (version.max(stream.first), stream.last, false),
            From::Down(version) => (stream.first, version.min(stream.last), true),
        };
        let (term, mut buffer, mut found) = (term(b's', name), Vec::new(), Vec::new());
        let mut left = limit;
        // The page ends before a damaged event, and the next one names it.
        let damaged = |version, left| match left < limit {
            true => Ok(stream),
            false => Err(ReadError::DamagedStream { stream: name.into(), version }),
        };
        while low <= high && left > 0 {
            found.clear();
            let listing = Listing { from: low, to: high, newest_first, limit: left.min(ENTRIES) };
            self.index.list(&term, listing, &mut found)?;
            let mut entries = found.iter().copied();
            for _ in 0..found.len().max(1) {
                let version = if newest_first { high } else { low };
                // An index that was made after the damage does not have the event.
                let Some((_, at)) = entries.next().filter(|entry| entry.0 == version) else {
                    return damaged(version, left);
                };
                match self.record(at, &mut buffer) {
                    Ok(Record::Event(event)) if at < self.end => {
                        left -= 1;
                        if visit(event).is_break() {
                            return Ok(stream);
                        }
                    }
                    Ok(_) => {}
                    Err(Fault::Damaged { .. }) => return damaged(version, left),
                    Err(Fault::Log(error)) => return Err(error.into()),
                }
                match newest_first {
                    true => high = version - 1,
                    false => low = version + 1,
                }
            }
        }
        Ok(stream)
    }

    /// As [`Store::read`](crate::Store::read).
    pub fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        if after >= self.last {
            return Ok(after);
        }
        let mut page = Page { view: self, filter, left: limit, looked: 0, visit };
        match filter.query.finds_all() {
            true => page.scan(after),
            false => page.find(after),
        }
    }

    /// As [`Store::streams`](crate::Store::streams).
    pub fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError> {
        let (prefix, mut last) = (term(b's', prefix), term(b's', after));
        let (mut streams, mut looked) = (Vec::new(), 0);
        'page: while streams.len() < limit && looked < LOOKED_MAX {
            let wanted = (limit - streams.len()).min(ENTRIES);
            let terms = self.index.terms(&prefix, &last, wanted)?;
            let is_last = terms.len() < wanted;
            for term in terms {
                let name = String::from_utf8_lossy(&term[1..]).into_owned();
                match self.stream(&name) {
                    Ok(stream) => streams.extend(stream.has_events().then_some((name, stream))),
                    // The next page names it.
                    Err(ReadError::DamagedState { .. }) if looked > 0 => break 'page,
                    Err(error) => return Err(error),
                }
                (last, looked) = (term, looked + 1);
            }
            if is_last {
                return Ok(Streams { streams, next: None });
            }
        }
        if self.index.terms(&prefix, &last, 1)?.is_empty() {
            return Ok(Streams { streams, next: None });
        }
        let next = String::from_utf8(last.split_off(1)).ok();
        Ok(Streams { streams, next })
    }

    /// As [`Store::position_before`](crate::Store::position_before).
    pub fn position_before(&self, at_ms: u64) -> Result<Position, ReadError> {
        let (mut low, mut high) = (0, self.last);
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            match self.first_from(middle)? {
                Some((position, found)) if found < at_ms => low = position,
                _ => high = middle - 1,
            }
        }
        Ok(low)
    }

    /// The first event from a position on that can be read, and its time.
    fn first_from(&self, position: Position) -> Result<Option<(Position, u64)>, ReadError> {
        let mut scan = self.scan(position).map_err(|fault| self.unread(fault))?;
        loop {
            match scan.next_frame() {
                Ok(None) => return Ok(None),
                Ok(Some(frame)) => match crate::record::read(frame.payload) {
                    Some(
                        Record::Event(Recorded { position: found, at_ms, .. })
                        | Record::Deleted { position: found, at_ms, .. },
                    ) if found >= position => return Ok(Some((found, at_ms))),
                    _ => {}
                },
                Err(Fault::Damaged { .. }) => {}
                Err(Fault::Log(error)) => return Err(error.into()),
            }
        }
    }
}

/// A page that is being read.
struct Page<'p, 'v, 'f> {
    view: &'p View<'p>,
    filter: &'p Filter,
    left: usize,
    looked: usize,
    visit: &'v mut Visit<'f>,
}

impl Page<'_, '_, '_> {
    /// Shows an event to the reader, if it passes. Break if the page ends with it.
    fn show(&mut self, event: Recorded<'_>) -> ControlFlow<()> {
        self.looked += 1;
        let is_wanted = event.stream.starts_with(&self.filter.prefix) && !self.view.is_cut(&event);
        if is_wanted {
            self.left = self.left.saturating_sub(1);
            (self.visit)(event)?;
        }
        match self.left == 0 || self.looked >= LOOKED_MAX {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    /// Reads all events in the order of the journal.
    fn scan(&mut self, after: Position) -> Result<Position, ReadError> {
        let mut scan = self.view.scan(after + 1).map_err(|fault| self.view.unread(fault))?;
        let (mut last, mut is_damaged) = (after, false);
        loop {
            let record = match scan.next_frame() {
                Ok(None) if is_damaged && last < self.view.last => {
                    return Err(ReadError::Damaged { after: last, next: None });
                }
                Ok(None) => return Ok(self.view.last),
                Ok(Some(frame)) => crate::record::read(frame.payload),
                Err(Fault::Damaged { .. }) => None,
                Err(Fault::Log(error)) => return Err(error.into()),
            };
            let position = match &record {
                Some(Record::Event(Recorded { position, .. })) => *position,
                Some(Record::Deleted { position, .. }) => *position,
                Some(_) => continue,
                None => {
                    is_damaged = true;
                    continue;
                }
            };
            if position <= last {
                // Before the page, or prepared only.
                is_damaged &= position == 0;
                continue;
            }
            if is_damaged && position > last + 1 {
                return match last > after {
                    // The next page begins with it.
                    true => Ok(last),
                    false => Err(ReadError::Damaged { after, next: Some(position) }),
                };
            }
            (last, is_damaged) = (position, false);
            if let Some(Record::Event(event)) = record
                && self.show(event).is_break()
            {
                return Ok(last);
            }
        }
    }

    /// Reads the events that the query finds in the index.
    fn find(&mut self, after: Position) -> Result<Position, ReadError> {
        let view = self.view;
        let mut matches = Matches::up(&self.filter.query, after + 1, view.last);
        let (mut last, mut buffer) = (after, Vec::new());
        while let Some((position, at)) =
            matches.next(view.index).map_err(|fault| view.unread(fault))?
        {
            match view.record(at, &mut buffer) {
                Ok(Record::Event(event)) => {
                    last = position;
                    if self.show(event).is_break() {
                        return Ok(last);
                    }
                }
                Ok(_) => last = position,
                Err(Fault::Damaged { .. }) if last > after => return Ok(position - 1),
                Err(fault) => return Err(view.unread_event(fault, position)),
            }
        }
        Ok(view.last)
    }
}
