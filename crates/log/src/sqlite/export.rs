//! Reads a whole log from one snapshot of the database.
//!
//! No append waits for it. But no checkpoint gets past the snapshot, so the write-ahead file and
//! the journal grow until the export ends.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_core::id::Cluster;
use parking_lot::Mutex;
use rusqlite::{Connection, OptionalExtension, Row};

use super::{
    fault::fault,
    from_sql, held,
    opening::{accepted_loss, meta},
    reader, records, tables,
};
use crate::{
    files::Files,
    log::{Entry, LogError},
    transfer::{AgeNote, Export, LogHead, LogItem, StreamHead},
};

/// Most records in memory.
const PAGE: usize = 64;

/// A connection within a transaction. `None` once the read side is closed.
pub(super) type Snapshot = Mutex<Option<Connection>>;

pub(super) struct Exporting {
    pub snapshot: Arc<Snapshot>,
    file: PathBuf,
    files: Files,
    estimate: u64,
    ready: VecDeque<LogItem>,
    /// The row of the last stream.
    stream_id: i64,
    /// The name of that stream and its last record so far, while it has more.
    rest: Option<(String, Entry)>,
    is_over: bool,
}

impl Exporting {
    /// Takes the snapshot.
    pub fn begin(file: PathBuf, files: Files) -> Result<Self, LogError> {
        let connection = reader::connect(&file).map_err(fault("open", &file))?;
        connection.execute_batch("BEGIN").map_err(fault("read", &file))?;
        let ready = beginning(&connection).map_err(fault("read", &file))?;
        files.check()?;
        let count = "SELECT (SELECT count(*) FROM stream) + (SELECT count(*) FROM record)";
        let count = connection.query_row(count, [], |row| row.get(0));
        let estimate = ready.len() as u64 + from_sql(count.map_err(fault("read", &file))?);
        let snapshot = Arc::new(Mutex::new(Some(connection)));
        let (stream_id, rest, is_over) = (0, None, false);
        Ok(Self { snapshot, file, files, estimate, ready, stream_id, rest, is_over })
    }

    /// Reads the next page of records, after their stream if it is the first page. After an error
    /// nothing has changed, so another call skips nothing.
    fn fill(&mut self) -> Result<(), LogError> {
        let mut snapshot = self.snapshot.lock();
        let connection = snapshot.as_ref().ok_or_else(|| closed(&self.file))?;
        let page = |name: &str, after| {
            records::stored_page(connection, &self.file, name, after, PAGE).map(|it| it.entries)
        };
        let (name, entries) = if let Some((name, last)) = &self.rest {
            (name.clone(), page(name, Some(last))?)
        } else if let Some((id, stream)) =
            next_stream(connection, self.stream_id).map_err(fault("read", &self.file))?
        {
            let read = (stream.name.clone(), page(&stream.name, None)?);
            self.stream_id = id;
            self.ready.push_back(LogItem::Stream(stream));
            read
        } else {
            self.files.check()?;
            (*snapshot, self.is_over) = (None, true);
            return Ok(());
        };
        self.rest = entries.get(PAGE - 1).map(|last| (name, last.clone()));
        self.ready.extend(entries.into_iter().map(LogItem::Record));
        Ok(())
    }
}

impl Export<LogItem> for Exporting {
    fn estimate(&self) -> u64 {
        self.estimate
    }

    fn next(&mut self) -> Result<Option<LogItem>, LogError> {
        while self.ready.is_empty() && !self.is_over {
            self.fill()?;
        }
        Ok(self.ready.pop_front())
    }
}

/// The error of an export whose log is closed.
pub(super) fn closed(file: &Path) -> LogError {
    LogError::Unavailable { location: file.display().to_string(), cause: "it was closed".into() }
}

/// The items before the streams.
fn beginning(connection: &Connection) -> rusqlite::Result<VecDeque<LogItem>> {
    let missing = || rusqlite::Error::QueryReturnedNoRows;
    let cluster = meta::<String>(connection, "cluster")?;
    let mut items = VecDeque::from([LogItem::Head(LogHead {
        cluster: cluster.and_then(|name| Cluster::new(&name).ok()).ok_or_else(missing)?,
        id: meta(connection, "id")?.map(i64::cast_unsigned).ok_or_else(missing)?,
        secret: meta(connection, "secret")?.ok_or_else(missing)?,
        epoch: meta(connection, "epoch")?.ok_or_else(missing)?,
        last_position: tables::last_position(connection)?,
        open_ms: meta(connection, "open_ms")?.map_or(0, from_sql),
        accepted_loss: accepted_loss(connection)?,
    })]);
    let mut notes = connection.prepare("SELECT open_ms, position FROM age ORDER BY open_ms")?;
    let mut notes = notes.query([])?;
    while let Some(row) = notes.next()? {
        let (open_ms, position) = (from_sql(row.get(0)?), from_sql(row.get(1)?));
        items.push_back(LogItem::Age(AgeNote { open_ms, position }));
    }
    items.extend(held(connection)?.into_iter().map(LogItem::Held));
    Ok(items)
}

fn next_stream(connection: &Connection, after: i64) -> rusqlite::Result<Option<(i64, StreamHead)>> {
    let sql = "SELECT id, name, state, label, mark, open, kept,
            first_position, last_position, last_version, changed_at_ms
        FROM stream WHERE id > ?1 ORDER BY id LIMIT 1";
    let stream = |row: &Row<'_>| {
        let stream = StreamHead {
            name: row.get(1)?,
            state: row.get(2)?,
            label: row.get(3)?,
            mark: row.get(4)?,
            open: row.get(5)?,
            kept: row.get(6)?,
            first_position: from_sql(row.get(7)?),
            last_position: from_sql(row.get(8)?),
            last_version: from_sql(row.get(9)?),
            changed_at_ms: from_sql(row.get(10)?),
        };
        Ok((row.get(0)?, stream))
    };
    connection.prepare_cached(sql)?.query_row([after], stream).optional()
}
