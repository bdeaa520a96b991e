//! Makes an event of a row.

use handfast_client::wire::{NewEvent, RawJson};
use indexmap::IndexMap;

use super::import::time;
use crate::args::Import;

/// Values stay as they were written, so numbers keep their digits.
type Row = IndexMap<String, RawJson>;

/// The event for a row, which is a JSON object. `stream` is a pattern.
pub fn event(import: &Import, stream: &str, row: &str) -> Result<NewEvent, String> {
    let mut row: Row = handfast_saga::request(row).map_err(|error| error.why)?;
    let fill = |pattern: &str| fill(pattern, &row, &import.personal);
    let tags = import.tags.iter().map(|tag| fill(tag)).collect::<Result<_, _>>()?;
    let (stream, subject) = (fill(stream)?, fill(import.subject.as_deref().unwrap_or(stream))?);
    let time = import.times.time.as_deref().map(|column| own_time(column, &row, import));
    let time = time.transpose()?.flatten();
    let mut personal = Row::new();
    for column in import.personal.iter().map(|column| column.trim()) {
        // With a mistake in its name, the column would be stored in clear.
        let value = row.shift_remove(column).ok_or_else(|| missing(column, row.keys()))?;
        personal.insert(column.into(), value);
    }
    let mut event = NewEvent::new(stream, import.event_type.as_deref().unwrap_or_default(), &row);
    if !personal.is_empty() {
        event = event.and_then(|event| event.personal(subject, &personal));
    }
    Ok(NewEvent { tags, time, ..event.map_err(|error| error.to_string())? })
}

/// The time in a column; `None` if it is null.
fn own_time(column: &str, row: &Row, import: &Import) -> Result<Option<String>, String> {
    if import.personal.iter().any(|personal| personal.trim() == column) {
        return Err(format!("`{column}` is personal, and a time could never be forgotten"));
    }
    let value = row.get(column).ok_or_else(|| missing(column, row.keys()))?;
    let text = value.read::<String>().unwrap_or_else(|_| value.text().into());
    let time = (!value.is_null()).then(|| time::read(&text, &import.times));
    time.transpose().map_err(|why| format!("`{column}`: {why}"))
}

/// The columns that a pattern names.
pub fn columns(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0))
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
        let value = row.get(column).ok_or_else(|| missing(column, row.keys()))?;
        if value.is_null() || value.text().starts_with(['{', '[']) {
            return Err(format!("`{column}` is not a text or a number, so it cannot be in a name"));
        }
        filled += before;
        filled +=
            &in_name(value).map_err(|why| format!("`{column}` is {}, {why}", value.text()))?;
        rest = after;
    }
    Ok(filled + rest)
}

/// A value as part of a name. pandas and spreadsheets write the id 1 as `1.0`.
fn in_name(value: &RawJson) -> Result<String, &'static str> {
    const ROUNDED: &str = "which may have lost digits: export the column as text or whole numbers";
    /// Floating-point numbers have all whole numbers of so many digits.
    const DIGITS_KEPT: usize = 15;
    let text = value.text();
    if !text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        return Ok(value.read().unwrap_or_else(|_| text.into()));
    }
    match text.split_once('.') {
        _ if text.contains(['e', 'E']) => Err(ROUNDED),
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => {
            if whole.len() > DIGITS_KEPT { Err(ROUNDED) } else { Ok(whole.into()) }
        }
        _ => Ok(text.into()),
    }
}

pub fn missing<'a>(column: &str, columns: impl Iterator<Item = &'a String>) -> String {
    let columns: Vec<&str> = columns.map(String::as_str).collect();
    format!("there is no column `{column}`; there are: {}", columns.join(", "))
}
