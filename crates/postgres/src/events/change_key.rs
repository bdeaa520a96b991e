//! Encrypts the keys of subjects with a new outer key.
//!
//! The new key's id is recorded before its first use, and the old one's is removed after its last.
//! Each row says which key it needs. So after a crash, an owner with both keys goes on, and one
//! that lacks either is refused.

use handfast_log::LogError;

use super::{Layout, params::Params, rows::up_to_bytes};
use crate::{
    args::arg,
    outer_key::{self, OuterKey, OuterKeys},
    writer::Writer,
};

/// Most rows that one append encrypts, and the bytes at which it ends.
const PAGE: (usize, usize) = (1_000, 4 << 20);

/// Checks the keys. When it returns, nothing in the tables needs another key than the present one.
pub(super) fn settle(
    writer: &mut Writer,
    layout: &Layout,
    keys: &OuterKeys,
) -> Result<(), LogError> {
    let needed = keys.check(&writer.read(outer_key::NEEDED, &[])?, writer.tenure().database())?;
    let Some(key) = keys.present().filter(|key| needed != [(key.id(), true)]) else {
        return Ok(());
    };
    writer.append("set_outer_key", &[arg(&key.id()), arg(&false)])?;
    let mut after = 0;
    while let Some(last) = encrypt_page(writer, layout, (key, keys), after)? {
        after = last;
    }
    writer.append("set_outer_key", &[arg(&key.id()), arg(&true)])?;
    if needed.iter().any(|(id, _)| *id != key.id()) {
        tracing::info!(
            key = outer_key::shown(key.id()),
            "the keys of all subjects are encrypted with the new outer key"
        );
    }
    Ok(())
}

/// Encrypts the rows after a position with `key`. Returns the last position that it has looked at,
/// or `None` at the end.
fn encrypt_page(
    writer: &mut Writer,
    layout: &Layout,
    (key, all): (&OuterKey, &OuterKeys),
    after: i64,
) -> Result<Option<i64>, LogError> {
    let Layout { store, event, .. } = layout;
    let rows = format!(
        "SELECT position, stream, key_id, coalesce(data, '') AS data, coalesce(version < (
            SELECT first FROM {{s}}.event_stream WHERE store = {store} AND name = stream
        ), false) AS is_cut
        FROM {event} WHERE position > $1 ORDER BY position LIMIT (SELECT {})",
        PAGE.0,
    );
    let sql = up_to_bytes(&rows, "position", "length(data)", &PAGE.1.to_string());
    let (rows, mut changed) = (writer.read(&sql, &[arg(&after)])?, Vec::new());
    for row in &rows {
        let position = layout.number(row, "position")?;
        let is_empty = layout.get::<&[u8]>(row, "data")?.is_empty();
        if is_empty || layout.get::<Option<i64>>(row, "key_id")? == Some(key.id()) {
            continue;
        }
        // A key that is forgotten, and waits to be erased, must not outlive the old outer key.
        changed.push(match layout.get(row, "is_cut")? {
            true => (position, None, Vec::new()),
            false => {
                let (stream, data) = (layout.get(row, "stream")?, layout.data(row, &all.0)?);
                (position, Some(key.id()), key.seal(position, stream, &data))
            }
        });
    }
    if !changed.is_empty() {
        let mut params = Params::new();
        params.numbers(changed.iter().map(|row| row.0));
        params.list(changed.iter().map(|row| row.1));
        params.list(changed.iter().map(|row| row.2.as_slice()));
        writer.append("encrypt_subjects", &params.args())?;
    }
    rows.last().map(|row| layout.get(row, "position")).transpose()
}
