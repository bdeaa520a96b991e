//! Removes old streams.

use rusqlite::{Connection, TransactionBehavior};

use super::{from_sql, labels, opening::set_meta, tables::Tables, to_sql};
use crate::log::Position;

struct OldStream {
    id: i64,
    has_labels: bool,
}

/// See [`Log::prune`](crate::Log::prune). The tables must hold everything that was appended.
pub(super) fn prune(tables: &mut Tables, last: Position, limit: usize) -> rusqlite::Result<usize> {
    let prune = tables.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let (old, looked_to) = oldest(&prune, tables.pruned, last.min(tables.position), limit)?;
    for &OldStream { id, has_labels } in &old {
        if has_labels {
            labels::remove(&prune, id)?;
        }
        prune.prepare_cached("DELETE FROM record WHERE stream = ?1")?.execute([id])?;
        prune.prepare_cached("DELETE FROM stream WHERE id = ?1")?.execute([id])?;
    }
    let prunings = tables.prunings + u64::from(!old.is_empty());
    if !old.is_empty() {
        // The record with the highest position may be among those removed.
        set_meta(&prune, "last_position", to_sql(tables.position))?;
        set_meta(&prune, "prunings", to_sql(prunings))?;
    }
    if looked_to != tables.pruned {
        // Else each start would walk the records of all old streams that are still open.
        set_meta(&prune, "pruned_to", to_sql(looked_to))?;
    }
    prune.commit()?;
    (tables.prunings, tables.pruned) = (prunings, looked_to);
    Ok(old.len())
}

/// The oldest streams after `from` and up to `last` that may be removed, and the position up to
/// which it has looked. It walks the records, because a stream's last record shows when the stream
/// changed.
fn oldest(
    connection: &Connection,
    from: Position,
    last: Position,
    limit: usize,
) -> rusqlite::Result<(Vec<OldStream>, Position)> {
    let mut statement = connection.prepare_cached(
        "SELECT stream.id, stream.open OR stream.kept, record.position, instr(stream.label, ' !#')
         FROM record
         JOIN stream ON stream.id = record.stream AND stream.last_position = record.position
         WHERE record.position > ?1 AND record.position <= ?2 ORDER BY record.position",
    )?;
    let mut rows = statement.query([to_sql(from), to_sql(last)])?;
    let mut old = Vec::new();
    while let Some(row) = rows.next()? {
        if !row.get::<_, bool>(1)? {
            old.push(OldStream { id: row.get(0)?, has_labels: row.get(3)? });
        }
        if old.len() >= limit {
            return Ok((old, from_sql(row.get(2)?)));
        }
    }
    Ok((old, last.max(from)))
}
