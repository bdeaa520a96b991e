//! The states in which no node may run on a store.

use handfast_log::LogError;
use handfast_storage::Moved;

use crate::{
    database::Database,
    schema::{self, Meta},
    trouble::Trouble,
};

pub(super) const LIVE: &str = "live";
const IMPORTING: &str = "importing";
const MOVED: &str = "moved";

/// Refuses every state but [`LIVE`].
pub(super) fn check(
    database: &Database,
    state: &str,
    detail: Option<&[u8]>,
) -> Result<(), LogError> {
    let schema = &database.settings().schema;
    Err(match (state, moved(state, detail)) {
        (LIVE, _) => return Ok(()),
        (_, Some(moved)) => moved.refusal(
            database.location().into(),
            &format!("run `SELECT {schema}.undo_move()` in this database"),
        ),
        (IMPORTING, _) => database.error(Trouble::refused(
            "a restore into it is not finished",
            "Wait for `handfast restore`, or run it again.",
        )),
        _ => {
            let what = String::from_utf8_lossy(detail.unwrap_or_default());
            database.error(schema::lost(&what, schema))
        }
    })
}

pub(super) fn moved(state: &str, detail: Option<&[u8]>) -> Option<Moved> {
    serde_json::from_slice(detail.filter(|_| state == MOVED)?).ok()
}

/// The row of `meta`, if a node or a restore has made a store there. Changes nothing.
pub(super) fn existing(database: &Database) -> Result<Option<Meta>, LogError> {
    // An administrator's schema has no identity yet.
    let sql = "SELECT FROM {s}.meta WHERE cluster IS NOT NULL";
    if !schema::exists(database)? || database.query(sql, &[])?.is_empty() {
        return Ok(None);
    }
    schema::read_meta(database).map(Some)
}
