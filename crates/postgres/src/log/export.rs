//! The export of a log: one snapshot, read through a cursor.

use std::collections::VecDeque;

use handfast_log::{
    LogError,
    transfer::{AgeNote, Export, Gap, LogItem, Order, StreamHead},
};
use tokio_postgres::Row;

use super::rows::{self, Rows, number};
use crate::{
    args::arg,
    reader::{Reader, Snapshot},
    schema::LogLayout,
};

/// About so many bytes are fetched at once, as far as the rows before tell.
const FETCH_BYTES: usize = 2 << 20;
const FETCH_ROWS_MAX: usize = 1_000;

/// The loops are nested, so nothing is sorted. [`Order`] checks the result.
const CURSOR: &str = "DECLARE records NO SCROLL CURSOR FOR \
    SELECT s.name, s.state, s.label, s.mark, s.is_open, s.is_kept, s.first_position, \
        s.last_position, s.last_version, s.changed_at_ms, r.position, r.version, r.at_ms, r.body \
    FROM {s}.stream s LEFT JOIN LATERAL ( \
        SELECT * FROM {s}.record r WHERE r.stream = s.id ORDER BY r.version OFFSET 0 \
    ) AS r ON true WHERE s.kind = $1";
/// The rest of the cursor, in a store that has this table.
const FINISHED: &str = " UNION ALL SELECT name, state, label, mark, false, false, first_position, \
        last_position, last_version, changed_at_ms, last_position, last_version, changed_at_ms, \
        bundle FROM {s}.finished WHERE kind + 0 = $1";
/// From the statistics, since counting would take as long as a good part of the export.
const ESTIMATE: &str = "SELECT coalesce(sum(greatest(c.reltuples, 0) \
        * CASE c.relname WHEN 'finished' THEN 4 ELSE 1 END), 0)::bigint \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE n.nspname = $1 AND c.relname IN ('stream', 'record', 'finished')";

/// The last position and the last epoch of all shares, and their time of keys. A restore goes on
/// from there.
const OF_SHARES: &str = "SELECT {s}.last_position($1), coalesce(max(epoch), 0), \
    CASE $1 WHEN 3 THEN greatest({s}.time_of_keys(), 0) ELSE 0 END FROM {s}.share";

pub(super) struct Exporting {
    /// `None` once all rows are fetched.
    snapshot: Option<Snapshot>,
    rows: Rows,
    items: VecDeque<LogItem>,
    order: Order,
    /// The name of the stream in the last row.
    stream: Option<Vec<u8>>,
    fetch_rows: usize,
    estimate: u64,
    has_failed: bool,
}

impl Exporting {
    pub(super) fn begin(reader: &Reader, kind: i16, rows: Rows) -> Result<Self, LogError> {
        let (mut snapshot, args) = (reader.snapshot()?, [arg(&kind)]);
        let mut head =
            rows.head(&snapshot.query(rows::HEAD, &args)?, reader.tenure().epoch().number)?;
        let mut later_ms = 0;
        if reader.has_others() {
            for row in snapshot.query(OF_SHARES, &args)? {
                head.last_position = head.last_position.max(number(&row, 0));
                head.epoch = head.epoch.max(number(&row, 1).try_into().unwrap_or(u32::MAX));
                later_ms = number(&row, 2).saturating_sub(head.open_ms);
                head.open_ms += later_ms;
            }
        }
        let (ages, held) = (snapshot.query(rows::AGES, &args)?, snapshot.query(rows::HELD, &args)?);
        let schema = &reader.tenure().database().settings().schema;
        let all = snapshot.query(ESTIMATE, &[arg(schema)])?.first().map_or(0, |row| number(row, 0));
        let of_streams = all.min(head.last_position.saturating_mul(2));
        let mut items = VecDeque::from([LogItem::Head(head)]);
        // The notes stay as old as they are.
        let later = |note: AgeNote| AgeNote { open_ms: note.open_ms + later_ms, ..note };
        items.extend(ages.iter().map(rows::age).map(later).map(LogItem::Age));
        items.extend(rows.names(&held)?.into_iter().map(LogItem::Held));
        let layout = LogLayout::ask(|sql| snapshot.query(sql, &[]))?;
        let has_finished = layout >= LogLayout::Generations;
        snapshot.query(&[CURSOR, if has_finished { FINISHED } else { "" }].concat(), &args)?;
        Ok(Self {
            snapshot: Some(snapshot),
            rows,
            estimate: items.len() as u64 + of_streams,
            items,
            order: Order::default(),
            stream: None,
            fetch_rows: 16,
            has_failed: false,
        })
    }

    fn take(&mut self) -> Result<Option<LogItem>, LogError> {
        if self.items.is_empty() {
            self.fetch()?;
        }
        let item = self.items.pop_front();
        item.iter()
            .try_for_each(|item| self.order.check(item))
            .map_err(|error| self.unfit(error))?;
        Ok(item)
    }

    fn fetch(&mut self) -> Result<(), LogError> {
        let Some(snapshot) = &mut self.snapshot else { return Ok(()) };
        let rows = snapshot.query(&format!("FETCH {} FROM records", self.fetch_rows), &[])?;
        if rows.is_empty() {
            // A pooler closes the server's connection if a client leaves inside a transaction.
            snapshot.query("COMMIT", &[])?;
            self.snapshot = None;
            let finished = std::mem::take(&mut self.order).finish(Gap::None);
            return finished.map(drop).map_err(|error| self.unfit(error));
        }
        let row_bytes = 1 + rows.iter().map(Row::raw_size_bytes).sum::<usize>() / rows.len();
        self.fetch_rows = (FETCH_BYTES / row_bytes).clamp(1, FETCH_ROWS_MAX.min(2 * rows.len()));
        for row in &rows {
            let name: &[u8] = row.get(0);
            if self.stream.as_deref() != Some(name) {
                self.stream = Some(name.into());
                self.items.push_back(LogItem::Stream(self.stream_head(row)?));
            }
            if row.get::<_, Option<i64>>(10).is_some() {
                self.items.extend(self.rows.entries(row, 10)?.into_iter().map(LogItem::Record));
            }
        }
        Ok(())
    }

    fn stream_head(&self, row: &Row) -> Result<StreamHead, LogError> {
        let text = |column| self.rows.text(row, column).map(String::from);
        Ok(StreamHead {
            name: text(0)?,
            state: text(1)?,
            label: text(2)?,
            mark: row.get::<_, Option<&[u8]>>(3).map(|_| text(3)).transpose()?,
            open: row.get(4),
            kept: row.get(5),
            first_position: number(row, 6),
            last_position: number(row, 7),
            last_version: number(row, 8),
            changed_at_ms: number(row, 9),
        })
    }

    /// The fault is the store's, not that of a file.
    fn unfit(&self, error: LogError) -> LogError {
        match error {
            LogError::Unusable { cause, .. } => self.rows.damaged(cause),
            other => other,
        }
    }
}

impl Export<LogItem> for Exporting {
    fn estimate(&self) -> u64 {
        self.estimate
    }

    fn next(&mut self) -> Result<Option<LogItem>, LogError> {
        if self.has_failed {
            return Err(LogError::Broken);
        }
        self.take().inspect_err(|_| self.has_failed = true)
    }
}
