//! Tables in memory, for tests and for nodes that need not remember anything.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Bound, RangeInclusive},
    sync::Arc,
};

use handfast_log::{
    LogError,
    transfer::{Export, Gap, Import},
};
use parking_lot::{RwLock, RwLockReadGuard};

use super::{
    BranchRow, Changes, EventPage, EventRow, EventScan, Head, Keys, Loaded, PageSize, Row, Start,
    StreamRow, TableImport, TableStore, Tables, lists::Lists, transfer::not_empty,
};
use crate::{
    NodeStore,
    conformance::Home,
    store::{Position, Version},
    transfer::EventItem,
};

const LOCATION: &str = "the event store in memory";
/// Most events that are looked at for one page.
const LOOKED_MAX: usize = 20_000;

/// Tables in memory. Clones are the same tables, which last as long as any clone or store.
#[derive(Clone, Default)]
pub struct MemoryTables(Arc<RwLock<Content>>);

#[derive(Default)]
struct Content {
    /// The number of the only opening that may use them.
    owner: u64,
    head: Option<Head>,
    /// A snapshot shares them. A write during its life copies the maps once, but not the events.
    rows: Arc<Rows>,
    lists: Lists,
    /// By stream, the positions of the events that are not erased.
    versions: BTreeMap<String, BTreeMap<Version, Position>>,
    ids: BTreeSet<(u64, Position)>,
    event_bytes: usize,
}

#[derive(Clone, Default)]
struct Rows {
    /// In the order of their positions.
    events: Vec<Arc<EventRow>>,
    streams: BTreeMap<String, StreamRow>,
    tokens: BTreeMap<String, u64>,
    branches: BTreeMap<String, Arc<BranchRow>>,
}

impl MemoryTables {
    /// Opens the store. One that was opened before is deposed.
    ///
    /// # Panics
    /// If no thread can be started.
    pub fn open(&self) -> Arc<TableStore> {
        loop {
            match TableStore::open(self.take_over()) {
                Ok(store) => return Arc::new(store),
                // Another opening came in between.
                Err(LogError::Deposed { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Fills the tables, which must never have been written. They get everything when the import
    /// finishes, and nothing before.
    pub fn import(&self) -> Box<dyn Import<EventItem>> {
        let filled = Self::default();
        let import = TableImport::new(filled.take_over());
        Box::new(MemoryImport { import, filled, target: self.clone() })
    }

    /// The tables for a new owner, who deposes the one before.
    pub fn take_over(&self) -> impl Tables + use<> {
        let mut content = self.0.write();
        content.owner += 1;
        Opening { tables: self.clone(), number: content.owner }
    }
}

impl Home for MemoryTables {
    fn open(&self) -> Result<Arc<dyn NodeStore>, LogError> {
        Ok(self.open())
    }

    fn import(&self) -> Result<Box<dyn Import<EventItem>>, LogError> {
        Ok(self.import())
    }
}

impl std::fmt::Debug for MemoryTables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryTables").finish_non_exhaustive()
    }
}

struct MemoryImport {
    import: TableImport,
    filled: MemoryTables,
    target: MemoryTables,
}

impl Import<EventItem> for MemoryImport {
    fn add(&mut self, item: EventItem) -> Result<(), LogError> {
        self.import.add(item)
    }

    fn finish(self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        Box::new(self.import).finish(gap)?;
        let mut target = self.target.0.write();
        if target.head.is_some() {
            return Err(not_empty(LOCATION.into()));
        }
        *target = Content { owner: target.owner + 1, ..std::mem::take(&mut self.filled.0.write()) };
        Ok(())
    }
}

struct Opening {
    tables: MemoryTables,
    number: u64,
}

impl Opening {
    fn content(&self) -> Result<RwLockReadGuard<'_, Content>, LogError> {
        let content = self.tables.0.read();
        self.check(&content).map(|()| content)
    }

    fn check(&self, content: &Content) -> Result<(), LogError> {
        match content.owner == self.number {
            true => Ok(()),
            false => Err(LogError::Deposed { location: LOCATION.into() }),
        }
    }
}

impl Rows {
    /// The index of the first event from a position on.
    fn index(&self, position: Position) -> usize {
        self.events.partition_point(|row| row.position < position)
    }

    /// An event that is there.
    fn event(&self, position: Position) -> &EventRow {
        &self.events[self.index(position)]
    }

    fn range(&self, positions: &RangeInclusive<Position>) -> &[Arc<EventRow>] {
        &self.events[self.index(*positions.start())..self.index(positions.end() + 1)]
    }
}

impl Content {
    fn insert(&mut self, row: &EventRow) {
        if let Some(event) = &row.event {
            self.lists.add(row.position, event);
            let versions = self.versions.entry(event.stream.clone()).or_default();
            versions.insert(row.version, row.position);
        }
        self.ids.extend(row.id_hash.map(|hash| (hash, row.position)));
        self.event_bytes += row.bytes();
        Arc::make_mut(&mut self.rows).events.push(Arc::new(row.clone()));
    }

    fn erase(&mut self, stream: &str, version: Version) {
        let Some(versions) = self.versions.get_mut(stream) else { return };
        let Some(position) = versions.remove(&version) else { return };
        if versions.is_empty() {
            self.versions.remove(stream);
        }
        let index = self.rows.index(position);
        let row = Arc::make_mut(&mut Arc::make_mut(&mut self.rows).events[index]);
        self.event_bytes -= row.bytes();
        if let Some(event) = row.erase() {
            self.lists.remove(position, &event);
        }
        self.event_bytes += row.bytes();
    }
}

/// Adds a row to a page that has so many bytes. True if the page is full then.
fn fill(page: &mut Vec<EventRow>, bytes: &mut usize, row: &EventRow, size: PageSize) -> bool {
    page.push(row.clone());
    *bytes += row.data_bytes();
    page.len() >= size.rows || *bytes >= size.bytes
}

fn directed<'a, T>(
    items: impl DoubleEndedIterator<Item = T> + 'a,
    is_down: bool,
) -> Box<dyn Iterator<Item = T> + 'a> {
    if is_down { Box::new(items.rev()) } else { Box::new(items) }
}

impl Tables for Opening {
    fn location(&self) -> String {
        LOCATION.into()
    }

    fn start(&self) -> Result<Start, LogError> {
        let content = self.content()?;
        let prepared = content.rows.branches.values().filter(|row| row.is_prepared);
        let erasing = content.rows.streams.values().filter(|row| row.erased < row.state.first);
        Ok(Start {
            head: content.head.clone(),
            prepared: prepared.map(|row| row.name.clone()).collect(),
            erasing: erasing.cloned().collect(),
        })
    }

    fn load(&self, keys: &Keys) -> Result<Loaded, LogError> {
        let content = self.content()?;
        let rows = &content.rows;
        let with_hash = |hash: &u64| content.ids.range((*hash, 0)..=(*hash, Position::MAX));
        let ids = keys.id_hashes.iter().flat_map(with_hash);
        let token = |lock: &String| Some((lock.clone(), *rows.tokens.get(lock)?));
        let branch = |name| rows.branches.get(name).map(|row| BranchRow::clone(row));
        Ok(Loaded {
            streams: keys
                .streams
                .iter()
                .filter_map(|name| rows.streams.get(name))
                .cloned()
                .collect(),
            ids: ids.filter_map(|(_, position)| rows.event(*position).id_row()).collect(),
            tokens: keys.locks.iter().filter_map(token).collect(),
            branches: keys.branches.iter().filter_map(branch).collect(),
        })
    }

    fn write(&self, changes: &Changes) -> Result<(), LogError> {
        let mut content = self.tables.0.write();
        self.check(&content)?;
        if changes.is_empty() {
            return Ok(());
        }
        content.head.clone_from(&changes.head);
        changes.events.iter().for_each(|row| content.insert(row));
        for (stream, versions) in &changes.erase {
            versions.clone().for_each(|version| content.erase(stream, version));
        }
        let rows = Arc::make_mut(&mut content.rows);
        rows.streams.extend(changes.streams.iter().map(|row| (row.name.clone(), row.clone())));
        rows.tokens.extend(changes.tokens.iter().cloned());
        let branches = changes.branches.iter();
        rows.branches.extend(branches.map(|row| (row.name.clone(), Arc::new(row.clone()))));
        Ok(())
    }

    fn events(&self, scan: &EventScan<'_>) -> Result<EventPage, LogError> {
        let content = self.content()?;
        let EventScan { positions, is_down, filter, size, .. } = scan;
        let candidates = match filter.query.finds_all() {
            true => directed(content.rows.range(positions).iter().map(|row| &**row), *is_down),
            false => {
                let found = content.lists.candidates(&filter.query, positions.clone(), *is_down);
                Box::new(found.map(|position| content.rows.event(position)))
            }
        };
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (count, row) in (1..).zip(candidates) {
            let passes = row.event.as_ref().is_some_and(|event| {
                event.stream.starts_with(&filter.prefix)
                    && filter.query.finds(&event.event_type, &event.tags)
            });
            if (passes && fill(&mut rows, &mut bytes, row, *size)) || count == LOOKED_MAX {
                return Ok(EventPage { rows, looked: row.position });
            }
        }
        Ok(EventPage { rows, looked: if *is_down { *positions.start() } else { *positions.end() } })
    }

    fn stream_events(
        &self,
        stream: &str,
        versions: RangeInclusive<Version>,
        is_down: bool,
        size: PageSize,
    ) -> Result<Vec<EventRow>, LogError> {
        let content = self.content()?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let Some(all) = content.versions.get(stream) else { return Ok(rows) };
        for (_, position) in directed(all.range(versions), is_down) {
            if fill(&mut rows, &mut bytes, content.rows.event(*position), size) {
                break;
            }
        }
        Ok(rows)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<StreamRow>, LogError> {
        let content = self.content()?;
        let from = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let rows = content.rows.streams.range::<str, _>((from, Bound::Unbounded));
        let rows = rows.map(|(_, row)| row).take_while(|row| row.name.starts_with(prefix));
        Ok(rows.take(limit).cloned().collect())
    }

    fn last_before(
        &self,
        at_ms: u64,
        positions: RangeInclusive<Position>,
    ) -> Result<Option<Position>, LogError> {
        let content = self.content()?;
        let rows = content.rows.range(&positions);
        Ok(rows[..rows.partition_point(|row| row.at_ms < at_ms)].last().map(|row| row.position))
    }

    fn snapshot(&self) -> Result<Box<dyn Export<Row>>, LogError> {
        let rows = Arc::clone(&self.content()?.rows);
        Ok(Box::new(Snapshot { rows, events: 0, after: Default::default() }))
    }

    fn bytes(&self) -> u64 {
        self.tables.0.read().event_bytes as u64
    }
}

struct Snapshot {
    rows: Arc<Rows>,
    /// How many events were returned.
    events: usize,
    /// The last stream, lock and branch that were returned. No name is empty.
    after: [String; 3],
}

impl Export<Row> for Snapshot {
    fn estimate(&self) -> u64 {
        let Rows { events, streams, tokens, branches } = &*self.rows;
        (events.len() + streams.len() + tokens.len() + branches.len()) as u64
    }

    fn next(&mut self) -> Result<Option<Row>, LogError> {
        if let Some(row) = self.rows.events.get(self.events) {
            self.events += 1;
            return Ok(Some(Row::Event(EventRow::clone(row))));
        }
        let [stream, lock, branch] = &mut self.after;
        Ok((step(&self.rows.streams, stream).map(Row::Stream))
            .or_else(|| step(&self.rows.tokens, lock).map(|token| Row::Token(lock.clone(), token)))
            .or_else(|| step(&self.rows.branches, branch).map(|row| Row::Branch((*row).clone()))))
    }
}

/// The row after a name, which becomes that row's name.
fn step<T: Clone>(rows: &BTreeMap<String, T>, after: &mut String) -> Option<T> {
    let range = (Bound::Excluded(after.as_str()), Bound::Unbounded);
    let (name, row) = rows.range::<str, _>(range).next()?;
    after.clone_from(name);
    Some(row.clone())
}
