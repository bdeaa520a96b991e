//! Serves readers from the tables, as far as writes are acknowledged.

use std::{
    collections::{BTreeMap, HashMap},
    ops::{Range, RangeInclusive},
    sync::{Arc, OnceLock},
};

use handfast_log::LogError;
use parking_lot::{Condvar, Mutex};

use super::{EventPage, EventRow, EventScan, Head, Keys, PageSize, StreamRow, Tables};
use crate::{
    engine::{Budget, decide::Search},
    query::{Filter, Query},
    store::{From, Position, Stream, Streams, Version, Visit},
};

/// The largest page that is asked of the tables.
const PAGE: PageSize = PageSize { rows: 1_000, bytes: 4 << 20 };
/// Most pages of the tables for one page of a reader, if events or streams are passed over.
const PAGES_MAX: usize = 20;
/// The [work](Budget) of a page of a search: 25 for a quick one, 10,000 at most.
const PAGE_WORK: u64 = 10_000;

/// By stream, the versions that are cut and not yet erased.
#[derive(Clone, Debug, Default)]
pub struct Cuts(pub BTreeMap<String, Range<Version>>);

impl Cuts {
    /// Whether an event is cut.
    pub fn hide(&self, stream: &str, version: Version) -> bool {
        self.0.get(stream).is_some_and(|cut| version < cut.end)
    }

    pub fn hide_row(&self, row: &EventRow) -> bool {
        row.event.as_ref().is_none_or(|event| self.hide(&event.stream, row.version))
    }

    /// Takes note of a stream's row.
    pub fn set(&mut self, row: &StreamRow) {
        match row.erased < row.state.first {
            true => self.0.insert(row.name.clone(), row.erased..row.state.first),
            false => self.0.remove(&row.name),
        };
    }
}

/// What all threads use.
pub struct Shared {
    pub tables: Box<dyn Tables>,
    pub published: Mutex<Published>,
    pub is_changed: Condvar,
    /// Held from before a write until it is published, so that a snapshot is of neither half.
    pub writing: Mutex<()>,
    pub failure: OnceLock<Arc<LogError>>,
}

/// What is acknowledged.
#[derive(Default)]
pub struct Published {
    pub head: Head,
    pub cuts: Arc<Cuts>,
    /// The streams that the running write changes, as they were before it. The tables can show a
    /// write that is then lost in a fail-over, so readers take these instead.
    pub before_write: HashMap<String, Stream>,
    pub is_shut_down: bool,
}

impl Published {
    /// The acknowledged state of a stream whose row was read before this was locked.
    fn state(&self, row: &StreamRow) -> Stream {
        self.before_write.get(&row.name).copied().unwrap_or(row.state)
    }
}

impl Shared {
    pub fn failure(&self) -> Option<Arc<LogError>> {
        self.failure.get().map(Arc::clone)
    }

    /// Remembers the first failure.
    pub fn fail(&self, error: LogError) -> Arc<LogError> {
        Arc::clone(self.failure.get_or_init(|| Arc::new(error)))
    }

    /// Reads the tables. If they have another owner, the store ends.
    pub fn ask<T>(
        &self,
        read: impl FnOnce(&dyn Tables) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        read(&*self.tables).inspect_err(|error| {
            if let LogError::Deposed { location } = error {
                self.fail(LogError::Deposed { location: location.clone() });
            }
        })
    }

    /// The last position, and what is hidden.
    pub fn view(&self) -> (Position, Arc<Cuts>) {
        let published = self.published.lock();
        (published.head.position, Arc::clone(&published.cuts))
    }

    /// As [`Store::read_stream`](crate::Store::read_stream).
    pub fn read_stream(
        &self,
        name: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, LogError> {
        let keys = Keys { streams: vec![name.into()], ..Keys::default() };
        let row = match name.contains('\0') {
            true => None,
            false => self.ask(|tables| tables.load(&keys))?.streams.pop(),
        };
        let stream = self.published.lock().state(&row.unwrap_or_else(|| StreamRow::unused(name)));
        let (mut low, mut high, is_down) = match from {
            From::Up(version) => (version.max(stream.first), stream.last, false),
            From::Down(version) => (stream.first, version.min(stream.last), true),
        };
        let mut left = limit;
        while low <= high && left > 0 {
            let size = PageSize { rows: left.min(PAGE.rows), ..PAGE };
            let rows = self.ask(|tables| tables.stream_events(name, low..=high, is_down, size))?;
            let Some(last) = rows.last().map(|row| row.version) else { break };
            for event in rows.iter().filter_map(EventRow::recorded).take(left) {
                left -= 1;
                if visit(event).is_break() {
                    return Ok(stream);
                }
            }
            (low, high) = if is_down { (low, last - 1) } else { (last + 1, high) };
        }
        Ok(stream)
    }

    /// Shows a reader the events in a range, which is not empty and is acknowledged. Returns the
    /// last position that it has looked at.
    pub fn read(
        &self,
        (positions, is_down): (RangeInclusive<Position>, bool),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, LogError> {
        let (_, cuts) = self.view();
        let Some(filter) = &possible(filter) else {
            return Ok(if is_down { *positions.start() } else { *positions.end() });
        };
        let mut scan = EventScan { positions, is_down, filter, size: PAGE, needs_data: true };
        // The caller must get on, also with a limit of 0.
        let (mut left, mut looked) = (limit.max(1), 0);
        for _ in 0..PAGES_MAX {
            // Without the larger page, a reader of single events would creep through a cut.
            let wanted = if looked > 0 && !cuts.0.is_empty() { PAGE.rows } else { left };
            scan.size.rows = wanted.min(PAGE.rows);
            let page = self.next_page(&mut scan)?;
            let shown = page.rows.iter().filter(|row| !cuts.hide_row(row));
            for event in shown.filter_map(EventRow::recorded) {
                let position = event.position;
                left -= 1;
                if visit(event).is_break() || left == 0 {
                    return Ok(position);
                }
            }
            looked = page.looked;
            if scan.positions.is_empty() {
                break;
            }
        }
        Ok(looked)
    }

    /// The last event in a range that a query finds.
    pub fn find(
        &self,
        query: &Query,
        positions: RangeInclusive<Position>,
        cuts: &Cuts,
        budget: &mut Budget,
    ) -> Result<Search, LogError> {
        let filter = &Filter { prefix: String::new(), query: query.clone() };
        let size = PageSize { rows: 1, ..PAGE };
        let mut scan = EventScan { positions, is_down: true, filter, size, needs_data: false };
        while !scan.positions.is_empty() {
            if budget.is_used_up() {
                return Ok(Search::Unfinished);
            }
            budget.spend(PAGE_WORK);
            let page = self.next_page(&mut scan)?;
            if let Some(row) = page.rows.iter().find(|row| !cuts.hide_row(row)) {
                return Ok(Search::Ended(Some(row.position)));
            }
            scan.size = PAGE;
        }
        Ok(Search::Ended(None))
    }

    /// Reads a page, and moves the scan behind it.
    fn next_page(&self, scan: &mut EventScan<'_>) -> Result<EventPage, LogError> {
        let page = self.ask(|tables| tables.events(scan))?;
        if !scan.positions.contains(&page.looked) {
            let cause = format!("a read of {:?} has ended at {}", scan.positions, page.looked);
            return Err(unusable(&*self.tables, &cause, "Report this defect."));
        }
        scan.positions = match scan.is_down {
            true => *scan.positions.start()..=page.looked - 1,
            false => page.looked + 1..=*scan.positions.end(),
        };
        Ok(page)
    }

    /// As [`Store::streams`](crate::Store::streams).
    pub fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, LogError> {
        if prefix.contains('\0') {
            return Ok(Streams::default());
        }
        // No name has a NUL, so the same names follow the text before it.
        let mut after = after.split('\0').next().unwrap_or_default().to_owned();
        let mut streams = Vec::new();
        for page in 0..PAGES_MAX {
            // One more tells whether this is the end.
            let wanted = if page == 0 { limit.min(PAGE.rows) + 1 } else { PAGE.rows };
            let rows = self.ask(|tables| tables.streams(prefix, &after, wanted))?;
            let (is_last, published) = (rows.len() < wanted, self.published.lock());
            for row in rows {
                if streams.len() == limit {
                    return Ok(Streams { streams, next: Some(after) });
                }
                let state = published.state(&row);
                streams.extend(state.has_events().then(|| (row.name.clone(), state)));
                after = row.name;
            }
            if is_last {
                return Ok(Streams { streams, next: None });
            }
        }
        Ok(Streams { streams, next: Some(after) })
    }

    /// As [`Store::position_before`](crate::Store::position_before).
    pub fn position_before(&self, at_ms: u64) -> Result<Position, LogError> {
        let Head { position: last, clock_resets, .. } = self.published.lock().head.clone();
        // All events before a reset count as no newer than it.
        let low = clock_resets.iter().rfind(|reset| reset.1 < at_ms).map_or(0, |reset| reset.0);
        if low == last {
            return Ok(low);
        }
        Ok(self.ask(|tables| tables.last_before(at_ms, low + 1..=last))?.unwrap_or(low))
    }
}

/// The filter without names that have a NUL, which no event has and SQL does not take. `None` if
/// nothing can pass.
fn possible(filter: &Filter) -> Option<Filter> {
    let mut filter = filter.clone();
    let had_items = !filter.query.items.is_empty();
    filter.query.items.retain_mut(|item| {
        let had_types = !item.types.is_empty();
        item.types.retain(|name| !name.contains('\0'));
        had_types != item.types.is_empty() && !item.tags.iter().any(|name| name.contains('\0'))
    });
    (had_items != filter.query.items.is_empty() && !filter.prefix.contains('\0')).then_some(filter)
}

/// The error for tables that cannot be used as they are.
pub fn unusable(tables: &dyn Tables, cause: &str, cure: &str) -> LogError {
    LogError::Unusable { location: tables.location(), cause: cause.into(), cure: cure.into() }
}
