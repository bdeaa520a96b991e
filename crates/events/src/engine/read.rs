//! Pages for readers.

use std::ops::ControlFlow;

use super::{
    budget::record_work,
    matches::{Match, Matches},
    terms::term,
    view::View,
};
use crate::{
    index::Listing,
    journal::{Address, Fault},
    query::Filter,
    record::Record,
    store::{From, Position, ReadError, Recorded, Stream, Streams, Visit},
};

/// Most streams that are looked at for one page.
const LOOKED_MAX: usize = 20_000;
/// Most [work](super::budget) for one page of events: 20,000 short ones, or a million that are
/// deleted. So a filter that few pass does not make a page long.
const PAGE_WORK: u64 = 10_000_000;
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
        let mut page = Page { view: self, filter, left: limit, work: 0, visit };
        match filter.query.finds_all() {
            true => page.scan(after),
            false => page.find(after),
        }
    }

    /// As [`Engine::read_backwards`](crate::Engine::read_backwards).
    pub fn read_backwards(
        &self,
        (after, before): (Position, Position),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        let (low, end) = (after.saturating_add(1), before.min(self.last + 1));
        if end <= low {
            return Ok(before.min(low));
        }
        let mut page = Page { view: self, filter, left: limit, work: 0, visit };
        match filter.query.finds_all() {
            true => page.scan_backwards(low, end),
            false => page.find_backwards(low, end),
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

    /// As [`Store::position_before`](crate::Store::position_before), which is at least `low`.
    pub fn position_before(&self, at_ms: u64, low: Position) -> Result<Position, ReadError> {
        let (mut low, mut high) = (low, self.last);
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
    pub fn first_from(&self, position: Position) -> Result<Option<(Position, u64)>, ReadError> {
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
    work: u64,
    visit: &'v mut Visit<'f>,
}

impl Page<'_, '_, '_> {
    /// Shows an event to the reader, if it passes. Break if the page ends with it.
    fn show(&mut self, event: Recorded<'_>) -> ControlFlow<()> {
        self.work += 500 + (event.data.len() + event.metadata.len()) as u64 / 8;
        let is_wanted = event.stream.starts_with(&self.filter.prefix) && !self.view.is_cut(&event);
        if is_wanted {
            self.left = self.left.saturating_sub(1);
            (self.visit)(event)?;
        }
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn is_full(&self) -> bool {
        self.left == 0 || self.work >= PAGE_WORK
    }

    /// Shows the event at an address, unless it is deleted. Break if the page ends with it.
    fn show_at(&mut self, at: Address, buffer: &mut Vec<u8>) -> Result<ControlFlow<()>, Fault> {
        if let Record::Event(event) = self.view.record(at, buffer)? {
            return Ok(self.show(event));
        }
        self.work += record_work(buffer.len());
        Ok(if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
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
                Ok(Some(frame)) => {
                    self.work += frame.payload.len() as u64 / 128;
                    crate::record::read(frame.payload)
                }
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
            self.work += 10;
            let ends = match record {
                Some(Record::Event(event)) => self.show(event).is_break(),
                _ => self.is_full(),
            };
            if ends {
                return Ok(last);
            }
        }
    }

    /// Reads the events that the query finds in the index.
    fn find(&mut self, after: Position) -> Result<Position, ReadError> {
        let view = self.view;
        let mut matches = Matches::up(&self.filter.query, after + 1, view.last);
        let (mut last, mut buffer) = (after, Vec::new());
        while let Some(found) = matches.next(view.index).map_err(|fault| view.unread(fault))? {
            self.work += matches.take_work();
            let (position, at) = match found {
                Match::Event(entry) => entry,
                Match::Paused(next) if self.is_full() => return Ok(next - 1),
                Match::Paused(_) => continue,
            };
            match self.show_at(at, &mut buffer) {
                Ok(ControlFlow::Break(())) => return Ok(position),
                Ok(ControlFlow::Continue(())) => last = position,
                Err(Fault::Damaged { .. }) if last > after => return Ok(position - 1),
                Err(fault) => return Err(view.unread_event(fault, position)),
            }
        }
        Ok(view.last)
    }

    /// As [`Page::find`], from before `end` down to `low`.
    fn find_backwards(&mut self, low: Position, end: Position) -> Result<Position, ReadError> {
        let view = self.view;
        let mut matches = Matches::down(&self.filter.query, low, end - 1);
        let (mut last, mut buffer) = (end, Vec::new());
        while let Some(found) = matches.next(view.index).map_err(|fault| view.unread(fault))? {
            self.work += matches.take_work();
            let (position, at) = match found {
                Match::Event(entry) => entry,
                Match::Paused(next) if self.is_full() => return Ok(next + 1),
                Match::Paused(_) => continue,
            };
            match self.show_at(at, &mut buffer) {
                Ok(ControlFlow::Break(())) => return Ok(position),
                Ok(ControlFlow::Continue(())) => last = position,
                Err(Fault::Damaged { .. }) if last < end => return Ok(position + 1),
                Err(fault) => return Err(view.unread_event(fault, position)),
            }
        }
        Ok(low)
    }

    /// As [`Page::scan`], from before `end` down to `low`. Frames can only be read forwards, so
    /// this goes back by a few kilobytes at a time.
    fn scan_backwards(&mut self, low: Position, end: Position) -> Result<Position, ReadError> {
        let (view, mut last, mut buffer) = (self.view, end, Vec::new());
        while last > low && (last == end || !self.is_full()) {
            let (from, events) = self.part_before(last)?;
            for (position, at) in events.into_iter().rev().take_while(|event| event.0 >= low) {
                let shown = at.map(|at| self.show_at(at, &mut buffer));
                match shown {
                    Ok(Ok(ControlFlow::Break(()))) => return Ok(position),
                    Ok(Ok(ControlFlow::Continue(()))) => {}
                    Ok(Err(Fault::Log(error))) => return Err(error.into()),
                    // The next page names the damage.
                    _ if position + 1 < end => return Ok(position + 1),
                    Ok(Err(fault)) => return Err(view.unread_event(fault, position)),
                    Err(after) => {
                        let next = Some(end).filter(|next| *next <= view.last);
                        return Err(ReadError::Damaged { after, next });
                    }
                }
            }
            last = from;
        }
        Ok(last.max(low))
    }

    /// The events of a few kilobytes before a position, and the position at which they begin.
    fn part_before(&mut self, end: Position) -> Result<(Position, Vec<Located>), ReadError> {
        let view = self.view;
        let (from, mut scan) = view.scan_from(end - 1).map_err(|fault| view.unread(fault))?;
        let (mut events, mut last, mut is_damaged) = (Vec::new(), from - 1, false);
        while last + 1 < end {
            let (position, at) = match scan.next_frame() {
                Ok(None) => (end, None),
                Ok(Some(frame)) => {
                    self.work += 10 + frame.payload.len() as u64 / 128;
                    match crate::record::read(frame.payload) {
                        Some(Record::Event(event)) => (event.position, Some(frame.at)),
                        Some(Record::Deleted { position, .. }) => (position, None),
                        other => {
                            is_damaged |= other.is_none();
                            continue;
                        }
                    }
                }
                Err(Fault::Damaged { .. }) => {
                    is_damaged = true;
                    continue;
                }
                Err(Fault::Log(error)) => return Err(error.into()),
            };
            // Otherwise it was only prepared.
            if position > last {
                if is_damaged && position > last + 1 {
                    events.push((position.min(end) - 1, Err(last)));
                }
                events.extend(at.filter(|_| position < end).map(|at| (position, Ok(at))));
                (last, is_damaged) = (position, false);
            }
        }
        Ok((from, events))
    }
}

/// The position of an event and its address; or of the last one of damaged events, and the position
/// before them.
type Located = (Position, Result<Address, Position>);
