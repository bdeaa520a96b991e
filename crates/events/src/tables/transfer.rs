//! Turns rows into the [items](EventItem) of an export, and items into rows.

use std::{collections::BTreeMap, sync::Arc};

use handfast_log::{
    LogError,
    transfer::{Export, Gap, Import},
};

use super::{
    BranchRow, Changes, EventRow, Head, Keys, Row, StreamRow, Tables,
    read::{Cuts, Shared, unusable},
    rows::Branch,
};
use crate::{
    limits::NAME_BYTES_MAX,
    store::{Receipt, Stream},
    transfer::{DeletedId, EventItem, Order},
};

/// About how many bytes an import writes at once.
const IMPORT_BYTES: usize = 4 << 20;

/// The items of a snapshot.
pub struct TableExport {
    head: Option<EventItem>,
    rows: Box<dyn Export<Row>>,
    cuts: Arc<Cuts>,
    shared: Arc<Shared>,
}

impl TableExport {
    /// The caller keeps the writer from writing.
    pub fn new(shared: &Arc<Shared>) -> Result<Self, LogError> {
        let rows = shared.ask(|tables| tables.snapshot())?;
        let published = shared.published.lock();
        let Head { position: last, at_ms, .. } = published.head;
        let (head, cuts) = (Some(EventItem::Head { last, at_ms }), Arc::clone(&published.cuts));
        Ok(Self { head, rows, cuts, shared: Arc::clone(shared) })
    }

    fn event_item(&self, mut row: EventRow) -> EventItem {
        if self.cuts.hide_row(&row) {
            row.erase();
        }
        let EventRow { position, version, at_ms, id_hash, content, event } = row;
        match event {
            Some(event) => EventItem::Event { position, version, at_ms, event },
            None if version == 0 => EventItem::Skipped { position, at_ms },
            None => {
                let id = id_hash.map(|hash| DeletedId { hash, content });
                EventItem::Deleted { position, version, at_ms, id }
            }
        }
    }

    fn branch_item(&self, row: BranchRow) -> Result<EventItem, LogError> {
        let (state, branch) = (row.read(), row.name);
        Ok(match state.ok_or_else(|| damaged_branch(&*self.shared.tables, &branch))? {
            Branch::Prepared(at_ms, append) => EventItem::Prepared { branch, at_ms, append },
            Branch::Ended(Some(Receipt { first, versions, .. })) => {
                EventItem::Committed { branch, first, versions }
            }
            Branch::Ended(None) => EventItem::RolledBack { branch },
        })
    }
}

impl Export<EventItem> for TableExport {
    fn estimate(&self) -> u64 {
        self.rows.estimate() + 1
    }

    fn next(&mut self) -> Result<Option<EventItem>, LogError> {
        if let Some(head) = self.head.take() {
            return Ok(Some(head));
        }
        while let Some(row) = self.rows.next()? {
            return Ok(Some(match row {
                Row::Event(row) => self.event_item(row),
                // Its events, or the lack of an item, say the same.
                Row::Stream(StreamRow {
                    state: Stream { first: 1, is_closed: false, .. }, ..
                })
                | Row::Token(_, 0) => continue,
                Row::Stream(StreamRow { name, state, .. }) => {
                    EventItem::Stream { name, first: state.first, is_closed: state.is_closed }
                }
                Row::Token(lock, token) => EventItem::Fence { lock, token },
                Row::Branch(row) => self.branch_item(row)?,
            }));
        }
        Ok(None)
    }
}

/// Fills tables that were never written with the items of an export, in writes of a few megabytes.
/// They do not open until it has finished.
pub struct TableImport {
    tables: Box<dyn Tables>,
    order: Order,
    head: Head,
    has_begun: bool,
    has_failed: bool,
    /// What is not written yet. A stream's state is still to be merged with its row.
    events: Vec<EventRow>,
    streams: BTreeMap<String, StreamRow>,
    tokens: BTreeMap<String, u64>,
    branches: BTreeMap<String, BranchRow>,
    bytes: usize,
}

impl TableImport {
    /// An import into tables of which the caller has become the owner. Its first item is refused if
    /// they are not empty.
    pub fn new(tables: impl Tables) -> Self {
        Self {
            tables: Box::new(tables),
            order: Order::default(),
            head: Head { is_importing: true, ..Head::default() },
            has_begun: false,
            has_failed: false,
            events: Vec::new(),
            streams: BTreeMap::new(),
            tokens: BTreeMap::new(),
            branches: BTreeMap::new(),
            bytes: 0,
        }
    }

    fn try_add(&mut self, item: EventItem) -> Result<(), LogError> {
        self.order.check(&item)?;
        if !std::mem::replace(&mut self.has_begun, true) {
            if self.tables.start()?.head.is_some() {
                return Err(not_empty(self.tables.location()));
            }
            // From now on the tables do not open, not even as empty ones.
            self.write()?;
        }
        self.collect(item);
        if self.bytes >= IMPORT_BYTES { self.write() } else { Ok(()) }
    }

    fn collect(&mut self, item: EventItem) {
        self.bytes += NAME_BYTES_MAX;
        match item {
            EventItem::Head { .. } => {}
            EventItem::Event { position, version, at_ms, event } => {
                self.stream(&event.stream).last = version;
                self.event(EventRow::new(event, position, version, at_ms));
            }
            EventItem::Deleted { position, version, at_ms, id } => {
                let (id_hash, content) =
                    id.map(|id| (Some(id.hash), id.content)).unwrap_or_default();
                self.event(EventRow { position, version, at_ms, id_hash, content, event: None });
            }
            EventItem::Skipped { position, at_ms } => {
                self.event(EventRow { position, at_ms, ..EventRow::default() });
            }
            EventItem::Stream { name, first, is_closed } => {
                merge(self.stream(&name), Stream { first, last: first - 1, is_closed });
            }
            EventItem::Fence { lock, token } => _ = self.tokens.insert(lock, token),
            EventItem::Prepared { branch, at_ms, append } => {
                self.branch(BranchRow::prepared(&branch, at_ms, &append));
            }
            EventItem::Committed { branch, first, versions } => {
                let receipt = Receipt { first, versions, is_repeated: true };
                self.branch(BranchRow::ended(&branch, Some(&receipt)));
            }
            EventItem::RolledBack { branch } => self.branch(BranchRow::ended(&branch, None)),
        }
    }

    fn stream(&mut self, name: &str) -> &mut Stream {
        &mut self.streams.entry(name.into()).or_insert_with(|| StreamRow::unused(name)).state
    }

    fn event(&mut self, row: EventRow) {
        if row.at_ms < self.head.at_ms {
            self.head.clock_resets.push((row.position, row.at_ms));
        }
        (self.head.position, self.head.at_ms) = (row.position, row.at_ms);
        self.bytes += row.bytes();
        self.events.push(row);
    }

    fn branch(&mut self, row: BranchRow) {
        self.bytes += row.state.len();
        self.branches.insert(row.name.clone(), row);
    }

    fn write(&mut self) -> Result<(), LogError> {
        if !self.streams.is_empty() {
            let keys = Keys { streams: self.streams.keys().cloned().collect(), ..Keys::default() };
            for row in self.tables.load(&keys)?.streams {
                merge(self.stream(&row.name), row.state);
            }
        }
        // No item has an event that is cut.
        let streams = std::mem::take(&mut self.streams).into_values();
        let streams = streams.map(|row| StreamRow { erased: row.state.first, ..row }).collect();
        self.bytes = 0;
        self.tables.write(&Changes {
            head: Some(self.head.clone()),
            events: std::mem::take(&mut self.events),
            streams,
            tokens: std::mem::take(&mut self.tokens).into_iter().collect(),
            branches: std::mem::take(&mut self.branches).into_values().collect(),
            erase: Vec::new(),
        })
    }
}

impl Import<EventItem> for TableImport {
    fn add(&mut self, item: EventItem) -> Result<(), LogError> {
        // Items were lost with the error, so the rest must not look complete.
        if self.has_failed {
            return Err(LogError::Broken);
        }
        self.try_add(item).inspect_err(|_| self.has_failed = true)
    }

    fn finish(mut self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        if self.has_failed {
            return Err(LogError::Broken);
        }
        if let Some(skipped) = self.order.finish(gap)? {
            self.collect(skipped);
        }
        self.head.is_importing = false;
        self.write()?;
        self.tables.close()
    }
}

/// Adds what another item says of a stream. Each of its parts only rises.
fn merge(stream: &mut Stream, other: Stream) {
    stream.first = stream.first.max(other.first);
    stream.last = stream.last.max(other.last);
    stream.is_closed |= other.is_closed;
}

/// Why an import is refused.
pub fn not_empty(location: String) -> LogError {
    let (cause, cure) = ("it is not empty".into(), "Import into a new event store.".into());
    LogError::Unusable { location, cause, cure }
}

/// The error for a branch whose row cannot be read.
pub fn damaged_branch(tables: &dyn Tables, branch: &str) -> LogError {
    let cause = format!("the state of branch `{branch}` is damaged");
    unusable(tables, &cause, "Restore the event store from a backup.")
}
