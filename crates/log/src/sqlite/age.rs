//! The age of records, measured by the time that the log was open.
//!
//! A clock may jump, by days if a machine starts with a wrong one. So the times in the records do
//! not decide what is removed. Instead the log counts how long it was open, and regularly notes the
//! position that it has reached.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params};

use super::{
    from_sql,
    opening::{meta, set_meta},
    to_sql,
};
use crate::log::Position;

/// How many notes are made during the retention time. Records are kept too long by one interval
/// between notes, which is a thousandth of it.
pub(crate) const NOTES: u128 = 1_000;

/// Adds the time that has passed since the last call, and returns the last position that is older
/// than `kept`; 0 if there is none.
pub(super) fn add(
    connection: &mut Connection,
    last: Position,
    passed: Duration,
    kept: Duration,
) -> rusqlite::Result<Position> {
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let add = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let open_ms = from_sql(meta(&add, "open_ms")?.unwrap_or(0)).saturating_add(ms(passed));
    set_meta(&add, "open_ms", to_sql(open_ms))?;
    let old_ms = open_ms.checked_sub(ms(kept)).map(to_sql);
    let old = "SELECT open_ms, position FROM age WHERE open_ms <= ?1 ORDER BY open_ms DESC LIMIT 1";
    let old = add.query_row(old, [old_ms], |row| Ok((row.get(0)?, row.get(1)?))).optional()?;
    let (noted_ms, position): (i64, i64) = old.unwrap_or_default();
    add.execute("DELETE FROM age WHERE open_ms < ?1", [noted_ms])?;
    let newest = "SELECT ifnull(max(open_ms), -1) FROM age";
    let newest: i64 = add.query_row(newest, [], |row| row.get(0))?;
    let apart = to_sql(u64::try_from(kept.as_millis() / NOTES).unwrap_or(u64::MAX));
    if newest < 0 || to_sql(open_ms) - newest > apart {
        let note = "INSERT OR REPLACE INTO age (open_ms, position) VALUES (?1, ?2)";
        add.execute(note, params![to_sql(open_ms), to_sql(last)])?;
    }
    add.commit()?;
    Ok(from_sql(position))
}
