//! Reads that look at every stream. No index helps them: one would cost every append.

use std::ops::ControlFlow;

use rusqlite::{Connection, OptionalExtension as _, named_params, params};

use super::{
    reader::{ListQuery, Page, WALK_MAX, select, select_with},
    to_sql,
};
use crate::{
    by_name::{NamePage, NameQuery},
    scan::{SCAN_MAX, VisitMark},
};

/// See [`LogReader::scan`](crate::LogReader::scan).
pub(super) fn page(connection: &Connection, query: &ListQuery) -> rusqlite::Result<Option<Page>> {
    let _moment = connection.unchecked_transaction()?;
    if is_too_long(connection)? {
        return Ok(None);
    }
    // Sorting all that fit is slow if most do. The streams that began last are nearly the page, so
    // no line of it is older than the oldest of them.
    let source = if query.open_only { "stream WHERE open = 1 AND" } else { "stream WHERE" };
    let mut lines = select(connection, query, source, "id")?;
    let oldest = lines.iter().map(|line| line.last_position).min();
    if let Some(oldest) = oldest.filter(|_| lines.len() >= query.limit) {
        let newer = format!("{source} last_position >= {oldest} AND");
        lines = select(connection, query, &newer, "last_position")?;
    }
    lines.sort_unstable_by_key(|line| std::cmp::Reverse(line.last_position));
    let next = lines.last().filter(|_| lines.len() >= query.limit).map(|line| line.last_position);
    Ok(Some(Page { lines, next }))
}

/// A page in the order of names, which looks at [`WALK_MAX`] streams at most.
pub(super) fn page_by_name(
    connection: &Connection,
    query: NameQuery<'_>,
) -> rusqlite::Result<NamePage> {
    let (least, below) = query.bounds();
    let sql = "SELECT name FROM stream WHERE name >= ?1 AND name < ?2
        ORDER BY name DESC LIMIT 1 OFFSET ?3";
    let lowest: Option<String> = connection
        .prepare_cached(sql)?
        .query_row(params![least, below, to_sql(WALK_MAX - 1)], |row| row.get(0))
        .optional()?;
    let source = "stream WHERE name >= :lowest AND name < :below AND changed_at_ms >= :since
        AND (open = 1 OR NOT :open_only) AND";
    let parameters = named_params! {
        ":open_only": query.filter.open_only,
        ":lowest": lowest.as_deref().unwrap_or(least),
        ":below": below,
        ":since": to_sql(query.since_ms),
    };
    let lines = select_with(connection, query.filter, source, "name", parameters)?;
    Ok(query.page_of_walk(lines, lowest))
}

/// See [`LogReader::visit_marks`](crate::LogReader::visit_marks).
pub(super) fn marks(connection: &Connection, visit: VisitMark<'_>) -> rusqlite::Result<bool> {
    let sql = "SELECT name, mark FROM stream ORDER BY id DESC LIMIT ?1";
    let mut statement = connection.prepare_cached(sql)?;
    let (mut rows, mut seen) = (statement.query([to_sql(SCAN_MAX + 1)])?, 0);
    while let Some(row) = rows.next()? {
        seen += 1;
        if let Some(mark) = row.get_ref(1)?.as_str_or_null()?
            && visit(row.get_ref(0)?.as_str()?, mark) == ControlFlow::Break(())
        {
            return Ok(true);
        }
    }
    Ok(seen <= SCAN_MAX)
}

fn is_too_long(connection: &Connection) -> rusqlite::Result<bool> {
    // No id is used twice at a time, so their range mostly saves the count.
    let sql = "SELECT CASE
        WHEN ifnull((SELECT max(id) FROM stream) - (SELECT min(id) FROM stream), 0) < ?1 THEN 0
        ELSE EXISTS (SELECT name FROM stream ORDER BY name LIMIT 1 OFFSET ?1) END";
    connection.prepare_cached(sql)?.query_row([to_sql(SCAN_MAX)], |row| row.get(0))
}
