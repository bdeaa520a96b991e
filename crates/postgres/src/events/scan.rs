//! Finds events: by a filter, by their stream, and by their time.

use std::ops::RangeInclusive;

use handfast_events::{
    query::{Filter, Query},
    store::{Position, Version},
    tables::{EventPage, EventRow, EventScan, PageSize},
};
use handfast_log::LogError;

use super::{
    Layout,
    params::Params,
    rows::{EVENT_BYTES, end_of, event_columns, up_to_bytes},
};
use crate::{args::capped, reader::Reader};

/// Most events that are looked at for a page without a query.
const EVENTS_MAX: usize = 20_000;
/// About how many entries of `event_term` are read for a page: in all, and for one term.
const ENTRIES_MAX: (usize, usize) = (32_000, 2_000);
/// How many entries of a term are read for the first page of a check, which mostly is its last.
const ENTRIES_OF_CHECK: usize = 64;

/// The words of SQL that depend on the direction.
struct Way {
    order: &'static str,
    reverse: &'static str,
    nearest: &'static str,
    is_within: &'static str,
}

const UP: Way = Way { order: "ASC", reverse: "DESC", nearest: "min", is_within: "<=" };
const DOWN: Way = Way { order: "DESC", reverse: "ASC", nearest: "max", is_within: ">=" };

/// A scan's range and condition, as SQL.
struct Scan {
    way: Way,
    from: String,
    to: String,
    passes: String,
    columns: String,
    rows: String,
}

impl Scan {
    fn range(&self) -> String {
        match self.way.order == UP.order {
            true => format!("position BETWEEN {} AND {}", self.from, self.to),
            false => format!("position BETWEEN {} AND {}", self.to, self.from),
        }
    }
}

pub(super) fn events(
    reader: &Reader,
    layout: &Layout,
    asked: &EventScan<'_>,
) -> Result<EventPage, LogError> {
    let (mut params, size) = (Params::new(), asked.size);
    let (low, high) = (*asked.positions.start(), *asked.positions.end());
    let (way, from, to) = if asked.is_down { (DOWN, high, low) } else { (UP, low, high) };
    let order = format!("position {}", way.order);
    let scan = Scan {
        way,
        from: params.add(capped(from)),
        to: params.add(capped(to)),
        passes: passes(asked.filter, &mut params),
        columns: event_columns(asked.needs_data),
        rows: params.add(capped(size.rows)),
    };
    let found = match asked.filter.query.finds_all() {
        true => by_position(layout, &scan),
        false => by_terms(layout, &scan, asked, &mut params),
    };
    let most = params.add(capped(size.bytes));
    let page = up_to_bytes("SELECT * FROM passed", &order, EVENT_BYTES, &most);
    // A full page reaches only to its last row.
    let sql = format!(
        "WITH {found}
        SELECT page.*, CASE
            WHEN (SELECT count(*) < {rows} AND coalesce(sum({EVENT_BYTES}), 0) < {most} FROM passed)
            THEN (SELECT reach FROM horizon)
        END AS reach
        FROM (SELECT) one LEFT JOIN ({page}) page ON true ORDER BY {order}",
        rows = scan.rows,
    );
    let mut page = EventPage::default();
    for row in &reader.read(&sql, &params.args())? {
        let position: Option<i64> = layout.get(row, "position")?;
        let reach: Option<i64> = layout.get(row, "reach")?;
        page.rows.extend(position.map(|_| layout.event(row)).transpose()?);
        page.looked = reach.or(position).unwrap_or_default().cast_unsigned();
    }
    Ok(page)
}

/// The condition on a row of events.
fn passes(filter: &Filter, params: &mut Params<'_>) -> String {
    let stream = match filter.prefix.as_str() {
        "" => "stream IS NOT NULL".into(),
        prefix => {
            format!(
                "stream >= {} AND stream < {}",
                params.bytes(prefix),
                params.bytes(end_of(prefix))
            )
        }
    };
    if filter.query.finds_all() {
        return stream;
    }
    let items = filter.query.items.iter().map(|item| {
        let tags = format!("tags @> {}", params.names(&item.tags));
        match item.types.is_empty() {
            true => tags,
            false => format!("type = ANY({}) AND {tags}", params.names(&item.types)),
        }
    });
    format!("{stream} AND ({})", items.collect::<Vec<_>>().join(" OR "))
}

/// Defines `passed`, the first events that pass, and `horizon`, how far the search goes at most.
fn by_position(layout: &Layout, scan: &Scan) -> String {
    let (Scan { to, passes, columns, rows, .. }, event) = (scan, &layout.event);
    let (range, order) = (scan.range(), scan.way.order);
    let near = |columns: &str| {
        format!("SELECT {columns} FROM {event} WHERE {range} ORDER BY position {order}")
    };
    format!(
        "horizon AS (
            SELECT coalesce(({} OFFSET (SELECT {EVENTS_MAX} - 1) LIMIT 1), {to}) AS reach
        ), passed AS (
            SELECT {columns} FROM ({} LIMIT (SELECT {EVENTS_MAX})) near
            WHERE {passes} ORDER BY position {order} LIMIT {rows}
        )",
        near("position"),
        near("*"),
    )
}

/// As [`by_position`]. An item has *needs*: each of its tags, and one of its types. The beginning
/// of every term's list is read, and each item takes its candidates from the need that gets
/// farthest with that. So the rarest tag leads, and no statistics are needed to know which it is.
fn by_terms(
    layout: &Layout,
    scan: &Scan,
    asked: &EventScan<'_>,
    params: &mut Params<'_>,
) -> String {
    let (Scan { to, passes, columns, rows, .. }, event) = (scan, &layout.event);
    let (range, Way { order, reverse, nearest, is_within }) = (scan.range(), &scan.way);
    let terms = terms(&asked.filter.query);
    let entries = params.add(capped(entries(asked, &terms)));
    let items = params.numbers(terms.iter().map(|term| term.item));
    let needs = params.numbers(terms.iter().map(|term| term.need));
    let names = params.names(terms.iter().map(|term| &term.name));
    format!(
        "list AS MATERIALIZED (
            SELECT item, need, ARRAY(
                SELECT position FROM {event}_term WHERE term = name AND {range}
                ORDER BY position {order} LIMIT (SELECT {entries})
            ) AS positions
            FROM unnest({items}, {needs}, {names}) AS wanted (item, need, name)
        ), leader AS (
            SELECT DISTINCT ON (item) item, need,
                {nearest}(coalesce(positions[{entries}], {to})) AS reach
            FROM list GROUP BY item, need
            ORDER BY item, reach {reverse}, sum(cardinality(positions))
        ), horizon AS (
            SELECT {nearest}(reach) AS reach FROM leader
        ), candidate AS (
            SELECT DISTINCT place FROM list JOIN leader USING (item, need), unnest(positions) place
            WHERE place {is_within} (SELECT reach FROM horizon) ORDER BY place {order}
        ), passed AS (
            SELECT {columns} FROM candidate, LATERAL (
                SELECT * FROM {event} WHERE position = place OFFSET 0
            ) found
            WHERE {passes} ORDER BY place {order} LIMIT {rows}
        )"
    )
}

/// A type or a tag in a query.
struct Term {
    item: u64,
    /// 0 for the types of its item, and from 1 on for each tag.
    need: u64,
    name: String,
}

fn terms(query: &Query) -> Vec<Term> {
    let mut terms = Vec::new();
    for (item, wanted) in (0..).zip(&query.items) {
        let types = wanted.types.iter().map(|name| (0, format!("t{name}")));
        let tags = (1..).zip(&wanted.tags).map(|(need, name)| (need, format!("g{name}")));
        terms.extend(types.chain(tags).map(|(need, name)| Term { item, need, name }));
    }
    terms
}

/// How many entries of each term's list are read.
fn entries(asked: &EventScan<'_>, terms: &[Term]) -> usize {
    let most = (ENTRIES_MAX.0 / terms.len().max(1)).clamp(1, ENTRIES_MAX.1);
    let has_one_need = |pair: &[Term]| pair[0].item != pair[1].item || pair[0].need == pair[1].need;
    if asked.filter.prefix.is_empty() && terms.windows(2).all(has_one_need) {
        // Every candidate passes.
        most.min(asked.size.rows)
    } else if asked.size.rows == 1 && !asked.needs_data {
        most.min(ENTRIES_OF_CHECK)
    } else {
        most
    }
}

pub(super) fn stream(
    reader: &Reader,
    layout: &Layout,
    name: &str,
    (versions, is_down): (RangeInclusive<Version>, bool),
    size: PageSize,
) -> Result<Vec<EventRow>, LogError> {
    let mut params = Params::new();
    let order = if is_down { "version DESC" } else { "version" };
    let rows = format!(
        "SELECT {} FROM {} WHERE stream = {} AND version BETWEEN {} AND {}
        ORDER BY {order} LIMIT (SELECT {})",
        event_columns(true),
        layout.event,
        params.bytes(name),
        params.add(capped(*versions.start())),
        params.add(capped(*versions.end())),
        params.add(capped(size.rows)),
    );
    let sql = up_to_bytes(&rows, order, EVENT_BYTES, &params.add(capped(size.bytes)));
    reader.read(&sql, &params.args())?.iter().map(|row| layout.event(row)).collect()
}

/// A binary search in the primary key, so that no append pays for an index of times.
pub(super) fn last_before(
    reader: &Reader,
    layout: &Layout,
    at_ms: u64,
    positions: &RangeInclusive<Position>,
) -> Result<Option<Position>, LogError> {
    let (event, mut params) = (&layout.event, Params::new());
    let low = params.add(capped(*positions.start()));
    let high = params.add(capped(*positions.end()));
    // With the highest bit flipped, signed numbers are ordered as the unsigned ones were.
    let (bit, time) = (params.add(i64::MIN), params.add(at_ms.cast_signed() ^ i64::MIN));
    let sql = format!(
        "WITH RECURSIVE search (low, high, best) AS (
            SELECT {low}, {high}, NULL::int8
            UNION ALL
            SELECT CASE WHEN is_before THEN position + 1 ELSE low END,
                CASE WHEN is_before THEN high ELSE middle - 1 END,
                CASE WHEN is_before THEN position ELSE best END
            FROM search CROSS JOIN LATERAL (SELECT low + (high - low) / 2 AS middle) half
            LEFT JOIN LATERAL (
                SELECT position, (at_ms # {bit}) < {time} AS is_before FROM {event}
                WHERE position BETWEEN middle AND high ORDER BY position LIMIT 1
            ) probe ON true
            WHERE low <= high
        ) SELECT max(best) AS best FROM search"
    );
    let best =
        reader.read(&sql, &params.args())?.pop().map(|row| layout.get::<Option<i64>>(&row, "best"));
    Ok(best.transpose()?.flatten().map(i64::cast_unsigned))
}
