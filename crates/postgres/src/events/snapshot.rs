//! Reads all rows of a store in one transaction, a page at a time.

use std::collections::VecDeque;

use handfast_events::tables::{BranchRow, Row};
use handfast_log::{LogError, transfer::Export};

use super::{
    Layout,
    params::Params,
    rows::{EVENT_BYTES, STREAM, event_columns, up_to_bytes},
};
use crate::reader::{self, Reader};

/// Most rows of a page, and the bytes at which it ends.
const PAGE: (i64, i64) = (2_000, 4 << 20);
/// Up to so many rows of a table are counted. Beyond that, its statistics say how many it has.
const COUNTED_MAX: i64 = 10_000;

/// The table that is being read, with the last key that was returned. No name is empty.
enum Next {
    Events(i64),
    Streams(String),
    Tokens(String),
    Branches(String),
    Nothing,
}

pub(super) struct Snapshot {
    frozen: reader::Snapshot,
    layout: Layout,
    estimate: u64,
    next: Next,
    page: VecDeque<Row>,
}

impl Snapshot {
    pub(super) fn begin(reader: &Reader, layout: Layout) -> Result<Self, LogError> {
        let Layout { store, event, .. } = &layout;
        let count = |table: &str| {
            format!("(SELECT count(*) FROM (SELECT FROM {table} LIMIT {COUNTED_MAX}) few)")
        };
        let named = ["token", "branch"]
            .map(|name| count(&format!("{{s}}.event_{name} WHERE store = {store}")));
        let sql = format!(
            "SELECT greatest({}, reltuples::int8) + {} AS estimate
            FROM pg_class WHERE oid = '{event}'::regclass",
            count(event),
            named.join(" + "),
        );
        let mut frozen = reader.snapshot()?;
        let estimate = frozen.query(&sql, &[])?.pop();
        let estimate = estimate.map_or(Ok(0), |row| layout.number(&row, "estimate"))?;
        Ok(Self { frozen, layout, estimate, next: Next::Events(0), page: VecDeque::new() })
    }

    /// The query for the next page; `None` after the last table.
    fn query(&self, params: &mut Params<'_>) -> Option<String> {
        let (Layout { store, event, .. }, (rows, bytes)) = (&self.layout, PAGE);
        let mut named = |columns: &str, table: &str, after: &str| {
            format!(
                "SELECT {columns} FROM {{s}}.{table} WHERE store = {store} AND name > {}
                ORDER BY name LIMIT (SELECT {rows})",
                params.bytes(after)
            )
        };
        Some(match &self.next {
            Next::Streams(after) => named(STREAM, "event_stream", after),
            Next::Tokens(after) => named("name, token", "event_token", after),
            Next::Branches(after) => {
                let rows = named("name, is_prepared, state", "event_branch", after);
                up_to_bytes(&rows, "name", "length(state)", &bytes.to_string())
            }
            Next::Events(after) => {
                let rows = format!(
                    "SELECT {} FROM {event} WHERE position > {}
                    ORDER BY position LIMIT (SELECT {rows})",
                    event_columns(true),
                    params.add(*after),
                );
                up_to_bytes(&rows, "position", EVENT_BYTES, &bytes.to_string())
            }
            Next::Nothing => return None,
        })
    }

    fn row(&self, row: &tokio_postgres::Row) -> Result<Row, LogError> {
        let layout = &self.layout;
        Ok(match self.next {
            Next::Events(_) => Row::Event(layout.event(row)?),
            Next::Streams(_) => Row::Stream(layout.stream(row)?),
            Next::Tokens(_) => Row::Token(layout.text(row, "name")?, layout.number(row, "token")?),
            Next::Branches(_) | Next::Nothing => Row::Branch(BranchRow {
                name: layout.text(row, "name")?,
                is_prepared: layout.get(row, "is_prepared")?,
                state: layout.get(row, "state")?,
            }),
        })
    }
}

impl Export<Row> for Snapshot {
    fn estimate(&self) -> u64 {
        self.estimate
    }

    fn next(&mut self) -> Result<Option<Row>, LogError> {
        while self.page.is_empty() {
            let mut params = Params::new();
            let Some(sql) = self.query(&mut params) else { break };
            let rows = self.frozen.query(&sql, &params.args())?;
            self.page = rows.iter().map(|row| self.row(row)).collect::<Result<_, _>>()?;
            self.next = match (self.page.back(), &self.next) {
                (Some(Row::Event(row)), _) => Next::Events(row.position.cast_signed()),
                (Some(Row::Stream(row)), _) => Next::Streams(row.name.clone()),
                (Some(Row::Token(name, _)), _) => Next::Tokens(name.clone()),
                (Some(Row::Branch(row)), _) => Next::Branches(row.name.clone()),
                (None, Next::Events(_)) => Next::Streams(String::new()),
                (None, Next::Streams(_)) => Next::Tokens(String::new()),
                (None, Next::Tokens(_)) => Next::Branches(String::new()),
                (None, _) => Next::Nothing,
            };
        }
        Ok(self.page.pop_front())
    }
}
