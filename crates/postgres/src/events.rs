//! The [`Tables`] of an event store. `schema/events.sql` has the format.
//!
//! A write is one call of a function in `schema/event_writes.sql`. A read is one statement, which
//! leaves the planner one plan to choose, because the statistics of a new table are wrong:
//!
//! * A lookup for each of several keys is a `LATERAL` subquery with `OFFSET 0` or a limit, which
//!   the planner cannot turn into a join.
//! * A limit is a subquery. Not knowing it, the planner reads in the order of the index, and never
//!   fetches all rows to sort them.

mod change_key;
mod load;
mod params;
mod rows;
mod scan;
mod snapshot;
#[cfg(test)]
mod tests;
mod write;

use std::{ops::RangeInclusive, sync::Once};

use handfast_events::{
    store::{Position, Version},
    tables::{
        Changes, EventPage, EventRow, EventScan, Keys, Loaded, PageSize, Row, Start, StreamRow,
        Tables,
    },
};
use handfast_log::{LogError, transfer::Export};
use handfast_storage::{Part, StoreName};
use parking_lot::Mutex;

use crate::{
    outer_key::{OuterKey, OuterKeys},
    reader::Reader,
    tenure::{PartitionId, Tenure},
    writer::Writer,
};

/// All tables of `schema/events.sql`.
pub(crate) const TABLES: [&str; 14] = [
    "event",
    "event_term",
    "schemas_event",
    "schemas_event_term",
    "retention_event",
    "retention_event_term",
    "subjects_event",
    "subjects_event_term",
    "event_head",
    "event_stream",
    "event_token",
    "event_branch",
    "outer_key",
    "document",
];

/// The tables of one event store, for one owner.
pub(crate) struct EventTables {
    /// With the number of the head's row, which is 0 if there is none.
    writer: Mutex<(Writer, i64)>,
    reader: Reader,
    layout: Layout,
    warning: Once,
}

/// Where the rows of one store are, and how they are encrypted.
#[derive(Clone)]
struct Layout {
    name: StoreName,
    location: String,
    /// The table of events, and the value of `store` in other tables, as SQL.
    event: String,
    store: String,
    /// Encrypts the data of events.
    key: Option<OuterKey>,
}

impl EventTables {
    /// Opens the tables. The keys of subjects are encrypted with the present outer key first, if
    /// they are not yet.
    pub(crate) fn open(tenure: &Tenure, name: StoreName) -> Result<Self, LogError> {
        let word = Part::Store(name).name();
        let mut layout = Layout {
            name,
            location: format!("the store `{word}` in {}", tenure.database().location()),
            event: match name {
                StoreName::Events => "{s}.event".into(),
                _ => format!("{{s}}.{word}_event"),
            },
            store: format!("'{word}'"),
            key: None,
        };
        let mut writer = Writer::open(tenure, PartitionId::of(Part::Store(name)))?;
        let head_number = load::head_number(&mut writer, &layout)?;
        if name == StoreName::Subjects {
            let keys = OuterKeys::read(tenure.database())?;
            change_key::settle(&mut writer, &layout, &keys)?;
            layout.key = keys.present().cloned();
        }
        if name != StoreName::Events {
            // It is seldom written, or never.
            writer.disconnect();
        }
        let (reader, writer) = (writer.reader(), Mutex::new((writer, head_number)));
        Ok(Self { writer, reader, layout, warning: Once::new() })
    }

    /// Whether anything was ever written.
    pub(crate) fn exists(&self) -> bool {
        self.writer.lock().1 > 0
    }

    fn warn_of_plain_keys(&self) {
        if self.layout.name == StoreName::Subjects && self.layout.key.is_none() {
            self.warning.call_once(|| {
                tracing::warn!(
                    "forgetting a subject is not final: its key stays in the files and backups of \
                     PostgreSQL, so new personal data is refused. Set `store.subjects_key_file`; \
                     see docs/reference/forgetting.md"
                );
            });
        }
    }
}

impl Tables for EventTables {
    fn location(&self) -> String {
        self.layout.location.clone()
    }

    fn start(&self) -> Result<Start, LogError> {
        load::start(&self.reader, &self.layout)
    }

    fn load(&self, keys: &Keys) -> Result<Loaded, LogError> {
        load::load(&self.reader, &self.layout, keys)
    }

    fn write(&self, changes: &Changes) -> Result<(), LogError> {
        if !changes.events.is_empty() {
            self.warn_of_plain_keys();
        }
        let (writer, head_number) = &mut *self.writer.lock();
        let Some(head) = &changes.head else { return writer.confirm() };
        let params = write::params(&self.layout, (head, *head_number + 1), changes);
        let function = format!("write_{}", Part::Store(self.layout.name).name());
        writer.append(&function, &params.args())?;
        *head_number += 1;
        Ok(())
    }

    fn events(&self, scan: &EventScan<'_>) -> Result<EventPage, LogError> {
        scan::events(&self.reader, &self.layout, scan)
    }

    fn stream_events(
        &self,
        stream: &str,
        versions: RangeInclusive<Version>,
        is_down: bool,
        size: PageSize,
    ) -> Result<Vec<EventRow>, LogError> {
        self.warn_of_plain_keys();
        scan::stream(&self.reader, &self.layout, stream, (versions, is_down), size)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<StreamRow>, LogError> {
        load::streams(&self.reader, &self.layout, prefix, after, limit)
    }

    fn last_before(
        &self,
        at_ms: u64,
        positions: RangeInclusive<Position>,
    ) -> Result<Option<Position>, LogError> {
        scan::last_before(&self.reader, &self.layout, at_ms, &positions)
    }

    fn snapshot(&self) -> Result<Box<dyn Export<Row>>, LogError> {
        Ok(Box::new(snapshot::Snapshot::begin(&self.reader, self.layout.clone())?))
    }

    fn bytes(&self) -> u64 {
        load::bytes(&self.reader, &self.layout).unwrap_or(0)
    }

    fn close(&self) -> Result<(), LogError> {
        self.writer.lock().0.disconnect();
        Ok(())
    }
}
