//! Reads records, and checks that none is missing or damaged.

use std::{path::Path, sync::Arc};

use rusqlite::{Connection, Row, params};

use super::{fault::fault, from_sql, recent::Added, to_sql};
use crate::log::{Entry, LogError, Position};

/// Stored with a record, to detect whether it was changed.
pub(super) fn checksum(body: &str) -> u32 {
    crc32fast::hash(body.as_bytes())
}

/// A page of a stream as the database has it.
#[derive(Default)]
pub(super) struct Page {
    last: Last,
    pub entries: Vec<Entry>,
}

impl Page {
    /// The page of [`Log::page`](crate::Log::page). `recent` are records of the stream that the
    /// database may lack, in order.
    pub fn with(self, recent: &[Added<'_>], after: Option<&Entry>, limit: usize) -> Vec<Entry> {
        let Self { last, mut entries } = self;
        let missing = recent.iter().filter(|added| added.position > last.position);
        for (version, &Added { position, at_ms, is_snapshot, body }) in
            (last.version + 1..).zip(missing)
        {
            if is_snapshot && after.is_none() {
                entries.clear();
            }
            if entries.len() < limit && after.is_none_or(|after| after.position < position) {
                entries.push(Entry { position, version, at_ms, body: body.into() });
            }
        }
        entries
    }
}

/// The last record of a stream in the database.
#[derive(Clone, Copy, Default)]
struct Last {
    position: Position,
    version: u64,
}

/// Reads a page from the database.
pub(super) fn stored_page(
    connection: &Connection,
    file: &Path,
    stream: &str,
    after: Option<&Entry>,
    limit: usize,
) -> Result<Page, LogError> {
    let read = || {
        // One statement, so that the stream and its records come from the same snapshot.
        let mut statement = connection.prepare_cached(
            "SELECT position, version, at_ms, body, crc, first_position, last_position, last_version
             FROM stream LEFT JOIN record
                 ON record.stream = stream.id AND position >= max(first_position, ?2)
             WHERE name = ?1 ORDER BY position LIMIT ?3",
        )?;
        let from = after.map_or(0, |entry| entry.position + 1);
        let row = params![stream, to_sql(from), to_sql(limit as u64)];
        let rows = statement.query_map(row, |row| {
            let last = Last { position: from_sql(row.get(6)?), version: from_sql(row.get(7)?) };
            // Without a position, the row contains only the stream.
            let is_record = row.get::<_, Option<i64>>(0)?.is_some();
            let stored = if is_record { Some(stored(row)?) } else { None };
            Ok((from_sql(row.get(5)?), last, stored))
        })?;
        rows.collect::<rusqlite::Result<Vec<_>>>()
    };
    let rows = read().map_err(|error| match error.sqlite_error() {
        Some(_) => fault("read", file)(error),
        // A row does not hold what was written to it, such as text that is not UTF-8.
        None => LogError::DamagedStream {
            file: file.into(),
            what: format!("a record of stream `{stream}` is not as it was written ({error})"),
        },
    })?;
    let Some(&(first, last, _)) = rows.first() else {
        return Ok(Page::default());
    };
    let records = rows.into_iter().filter_map(|(.., stored)| stored);
    let records: Result<Vec<_>, _> = records.map(|stored| checked(file, stream, stored)).collect();
    let records = records?;
    let in_order = records.windows(2).all(|pair| pair[0].version + 1 == pair[1].version);
    let begins = match (after, records.first()) {
        (Some(before), Some(next)) => before.version + 1 == next.version,
        (Some(_), None) => true,
        (None, next) => next.is_some_and(|next| next.position == first),
    };
    // The page before may have ended with a record that the database lacks.
    let ends = records.last().or(after).is_some_and(|end| end.position >= last.position);
    if in_order && begins && (records.len() == limit || ends) {
        return Ok(Page { last, entries: records });
    }
    Err(LogError::DamagedStream {
        file: file.into(),
        what: format!(
            "of stream `{stream}` not all records from {first} to {} are there",
            last.position
        ),
    })
}

/// See [`Log::tail`](crate::Log::tail).
pub(super) fn tail(
    connection: &Connection,
    file: &Path,
    after: Position,
    limit: usize,
) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
    let read = || {
        let mut statement = connection.prepare_cached(
            "SELECT position, version, at_ms, body, crc, name
             FROM record JOIN stream ON stream.id = record.stream
             WHERE position > ?1 ORDER BY position LIMIT ?2",
        )?;
        let row = [to_sql(after), to_sql(limit as u64)];
        let rows = statement.query_map(row, |row| Ok((row.get(5)?, stored(row)?)))?;
        rows.collect::<rusqlite::Result<Vec<(Arc<str>, Stored)>>>()
    };
    let rows = read().map_err(fault("read", file))?.into_iter();
    rows.map(|(name, stored)| {
        let entry = checked(file, &name, stored)?;
        Ok((name, entry))
    })
    .collect()
}

/// A record, and its checksum if it has one.
type Stored = (Entry, Option<u32>);

/// Reads the first five columns of a row.
fn stored(row: &Row<'_>) -> rusqlite::Result<Stored> {
    let (position, version) = (from_sql(row.get(0)?), from_sql(row.get(1)?));
    let entry = Entry { position, version, at_ms: from_sql(row.get(2)?), body: row.get(3)? };
    Ok((entry, row.get(4)?))
}

fn checked(file: &Path, stream: &str, (entry, crc): Stored) -> Result<Entry, LogError> {
    if crc.is_none_or(|crc| crc == checksum(&entry.body)) {
        return Ok(entry);
    }
    let Entry { position, version, .. } = entry;
    Err(LogError::DamagedStream {
        file: file.into(),
        what: format!(
            "the record at position {position}, version {version} of stream `{stream}`, is not as \
             it was written"
        ),
    })
}
