//! Makes an event of a row.

use handfast_client::wire::{NewEvent, RawJson};
use indexmap::IndexMap;

use crate::args::Import;

/// Values stay as they were written, so numbers keep their digits.
type Row = IndexMap<String, RawJson>;

/// The event for a row, which is a JSON object. `stream` is a pattern.
pub fn event(import: &Import, stream: &str, row: &str) -> Result<NewEvent, String> {
    let mut row: Row = handfast_saga::request(row).map_err(|error| error.why)?;
    let fill = |pattern: &str| fill(pattern, &row, &import.personal);
    let tags = import.tags.iter().map(|tag| fill(tag)).collect::<Result<_, _>>()?;
    let (stream, subject) = (fill(stream)?, fill(import.subject.as_deref().unwrap_or(stream))?);
    let mut personal = Row::new();
    for column in import.personal.iter().map(|column| column.trim()) {
        // With a mistake in its name, the column would be stored in clear.
        let value = row.shift_remove(column).ok_or_else(|| missing(column, &row))?;
        personal.insert(column.into(), value);
    }
    let mut event = NewEvent::new(stream, import.event_type.as_deref().unwrap_or_default(), &row);
    if !personal.is_empty() {
        event = event.and_then(|event| event.personal(subject, &personal));
    }
    Ok(NewEvent { tags, ..event.map_err(|error| error.to_string())? })
}

/// Replaces each `{column}` by its value.
fn fill(pattern: &str, row: &Row, personal: &[String]) -> Result<String, String> {
    let (mut filled, mut rest) = (String::new(), pattern);
    while let Some((before, after)) = rest.split_once('{') {
        let (column, after) =
            after.split_once('}').ok_or_else(|| format!("`{pattern}` lacks a `}}`"))?;
        if personal.iter().any(|personal| personal.trim() == column) {
            return Err(format!("`{column}` is personal, and a name could never be forgotten"));
        }
        let value = row.get(column).ok_or_else(|| missing(column, row))?;
        if value.is_null() || value.text().starts_with(['{', '[']) {
            return Err(format!("`{column}` is not a text or a number, so it cannot be in a name"));
        }
        filled += before;
        filled += &value.read::<String>().unwrap_or_else(|_| value.text().into());
        rest = after;
    }
    Ok(filled + rest)
}

fn missing(column: &str, row: &Row) -> String {
    let columns: Vec<&str> = row.keys().map(String::as_str).collect();
    format!("there is no column `{column}`; there are: {}", columns.join(", "))
}
