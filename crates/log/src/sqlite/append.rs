//! Writes the rows of batches.
//!
//! Most of the time is spent here, so each stream's row is written once for all batches, and one
//! statement inserts many rows. A short transaction begins and ends within them: its row is never
//! updated, and never in the index of open streams.

use std::collections::HashMap;

use rusqlite::{Connection, OptionalExtension, Row, ToSql, params};

use super::{
    labels,
    names::Names,
    records::checksum,
    to_sql,
    written::{Changed, Written},
};

/// The row of a stream, and its last version.
#[derive(Clone, Copy, Debug)]
struct Place {
    id: i64,
    last_version: i64,
    /// Whether the index of labels had the stream before the batches.
    was_indexed: bool,
}

/// A row of `stream` after the batches.
struct Stream<'a> {
    place: Place,
    is_new: bool,
    /// That of its first change, since it never changes.
    mark: Option<&'a str>,
    /// The position of its first record if it is new, or of its last snapshot.
    first_position: Option<i64>,
    has_snapshot: bool,
    last_position: i64,
    changed_at_ms: i64,
    last: &'a Changed<'a>,
}

/// A row of `record`.
struct Record<'a> {
    position: i64,
    place: Place,
    at_ms: i64,
    body: &'a str,
    crc: u32,
}

/// `OR FAIL`, because after an error the whole transaction is rolled back. Otherwise SQLite copies
/// each page that a statement changes, to be able to undo that statement alone.
pub(super) const INSERT_STREAMS: &str = "INSERT OR FAIL INTO stream (id, name, state, label, open,
    first_position, last_position, last_version, changed_at_ms, mark, kept)";
pub(super) const INSERT_RECORDS: &str =
    "INSERT OR FAIL INTO record (position, stream, version, at_ms, format, body, crc)";
/// The format version that wrote a record.
pub(super) const FORMAT: i64 = 2;
/// How many rows one statement inserts: the first of these numbers for which enough are left.
const ROWS: [usize; 3] = [32, 4, 1];

const LAST_ID: &str = "SELECT ifnull(max(id), 0) FROM stream";
const FIND_STREAM: &str =
    "SELECT id, last_version, iif(open, 0, instr(label, ' !#')) FROM stream WHERE name = ?1";
const UPDATE_STREAM: &str = "
    UPDATE stream SET state = ?2, label = ?3, open = ?4,
        first_position = ifnull(?5, first_position),
        last_position = ?6, last_version = ?7, changed_at_ms = ?8, kept = ?9
    WHERE id = ?1";
const CUT_RECORDS: &str = "DELETE FROM record WHERE stream = ?1 AND position < ?2";

/// Writes the batches within a transaction of `connection`.
pub(super) fn write(
    connection: &Connection,
    names: &Names,
    batches: &[Written<'_>],
) -> rusqlite::Result<()> {
    let (streams, records) = rows(connection, names, batches)?;
    let (new, old): (Vec<_>, Vec<_>) = streams.iter().partition(|stream| stream.is_new);
    insert(connection, INSERT_STREAMS, "(?,?,?,?,?,?,?,?,?,?,?)", &new, |stream| {
        let Stream { place, mark, first_position, last_position, changed_at_ms, .. } = stream;
        let Changed { stream: name, state, label, open, kept, .. } = stream.last;
        let (first, last, version) = (first_position, last_position, &place.last_version);
        [&place.id, name, state, label, open, first, last, version, changed_at_ms, mark, kept]
    })?;
    old.into_iter().try_for_each(|stream| stream.update(connection))?;
    let row = format!("(?,?,?,?,{FORMAT},?,?)");
    insert(connection, INSERT_RECORDS, &row, &records, |record| {
        let Record { position, place, at_ms, body, crc } = record;
        [position, &place.id, &place.last_version, at_ms, body, crc]
    })?;
    for stream in streams.iter().filter(|stream| stream.has_snapshot) {
        connection
            .prepare_cached(CUT_RECORDS)?
            .execute((stream.place.id, stream.first_position))?;
    }
    let mut words = Vec::new();
    for stream in streams.iter().filter(|stream| !stream.last.open) {
        words.extend(labels::words(stream.last.label).map(|word| (word, stream.last_position)));
    }
    labels::add(connection, words)
}

/// The rows that the batches change.
fn rows<'a>(
    connection: &Connection,
    names: &Names,
    batches: &'a [Written<'a>],
) -> rusqlite::Result<(Vec<Stream<'a>>, Vec<Record<'a>>)> {
    let count = batches.iter().map(|batch| batch.changes.len()).sum();
    let (mut streams, mut records) = (Vec::with_capacity(count), Vec::with_capacity(count));
    let mut by_name = HashMap::with_capacity(count);
    let mut last_id = connection.prepare_cached(LAST_ID)?.query_row([], |row| row.get(0))?;
    for batch in batches {
        let (mut position, at_ms) = (to_sql(batch.head.first) - 1, to_sql(batch.head.at_ms));
        for change in &batch.changes {
            let index = *by_name.entry(change.stream).or_insert(streams.len());
            if index == streams.len() {
                let found = find(connection, names, change.stream)?;
                let place = found.unwrap_or_else(|| {
                    names.add(change.stream.as_bytes());
                    last_id += 1;
                    Place { id: last_id, last_version: 0, was_indexed: false }
                });
                streams.push(Stream::before(change, place, found.is_none(), position + 1));
            }
            let stream: &mut Stream<'_> = &mut streams[index];
            for body in &change.records {
                position += 1;
                stream.place.last_version += 1;
                let (place, crc) = (stream.place, checksum(body));
                records.push(Record { position, place, at_ms, body, crc });
            }
            if change.snapshot {
                (stream.first_position, stream.has_snapshot) = (Some(position), true);
            }
            (stream.last_position, stream.changed_at_ms, stream.last) = (position, at_ms, change);
        }
    }
    Ok((streams, records))
}

fn find(connection: &Connection, names: &Names, name: &str) -> rusqlite::Result<Option<Place>> {
    if !names.may_have(name) {
        return Ok(None);
    }
    let place = |row: &Row<'_>| {
        Ok(Place { id: row.get(0)?, last_version: row.get(1)?, was_indexed: row.get(2)? })
    };
    connection.prepare_cached(FIND_STREAM)?.query_row([name], place).optional()
}

impl<'a> Stream<'a> {
    /// A stream before its first change, which begins at position `first`.
    fn before(change: &'a Changed<'a>, place: Place, is_new: bool, first: i64) -> Self {
        Self {
            place,
            is_new,
            mark: change.mark,
            first_position: is_new.then_some(first),
            has_snapshot: false,
            last_position: 0,
            changed_at_ms: 0,
            last: change,
        }
    }

    fn update(&self, connection: &Connection) -> rusqlite::Result<()> {
        if self.place.was_indexed {
            labels::remove(connection, self.place.id)?;
        }
        let updated = connection.prepare_cached(UPDATE_STREAM)?.execute(params![
            self.place.id,
            self.last.state,
            self.last.label,
            self.last.open,
            self.first_position,
            self.last_position,
            self.place.last_version,
            self.changed_at_ms,
            self.last.kept,
        ])?;
        if updated == 1 { Ok(()) } else { Err(rusqlite::Error::QueryReturnedNoRows) }
    }
}

/// Inserts rows, [`ROWS`] at a time. `row` is the SQL of one, with `N` parameters.
fn insert<T, const N: usize>(
    connection: &Connection,
    into: &str,
    row: &str,
    rows: &[T],
    values: impl Fn(&T) -> [&dyn ToSql; N],
) -> rusqlite::Result<()> {
    let mut left = rows;
    for count in ROWS {
        let (rows, rest) = left.split_at(left.len() / count * count);
        left = rest;
        if rows.is_empty() {
            continue;
        }
        let sql = format!("{into} VALUES {}", vec![row; count].join(","));
        let mut statement = connection.prepare_cached(&sql)?;
        for rows in rows.chunks(count) {
            for (index, value) in (1..).zip(rows.iter().flat_map(&values)) {
                statement.raw_bind_parameter::<usize, _>(index, value)?;
            }
            statement.raw_execute()?;
        }
    }
    Ok(())
}
