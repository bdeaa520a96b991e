//! The index of labels. It is derived from the words in a stream's row.
//!
//! It has only streams that are not open, so a run writes to it once, at its end. Open streams are
//! found through their own index.

use std::cmp::Reverse;

use handfast_core::labels::MARK;
use rusqlite::{Connection, OptionalExtension, named_params, params};

use super::{
    from_sql,
    reader::{Line, ListQuery, Page, WALK_MAX, beyond, select, select_with},
    to_sql,
};

/// A word is counted up to this number, to find the rarest one.
const COUNT_MAX: i64 = 1_000;

/// SQL that is true if the stream has every word in the JSON list `:words`.
const HAS_WORDS: &str = "NOT EXISTS (SELECT 1 FROM json_each(:words)
    WHERE NOT instr(label || ' ', ' ' || value || ' '))";

/// The words of labels in a stream's row. Its first word is its mark.
pub(super) fn words(label: &str) -> impl Iterator<Item = &str> {
    // Most rows have none, and the search for one byte is the quickest test.
    let label = if label.contains('#') { label } else { "" };
    label.split(' ').skip(1).filter(|word| word.starts_with(MARK))
}

/// Adds words, each with the last position of its stream.
pub(super) fn add(connection: &Connection, mut rows: Vec<(&str, i64)>) -> rusqlite::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    // In the order of the index, neighbours share their pages.
    rows.sort_unstable();
    let mut insert =
        connection.prepare_cached("INSERT OR IGNORE INTO stream_label VALUES (?, ?)")?;
    rows.into_iter().try_for_each(|row| insert.execute(row).map(drop))
}

/// Removes the words of a stream, before its row is changed or deleted.
pub(super) fn remove(connection: &Connection, stream_id: i64) -> rusqlite::Result<()> {
    let (label, position): (String, i64) = connection
        .prepare_cached("SELECT label, last_position FROM stream WHERE id = ?")?
        .query_row([stream_id], |row| Ok((row.get(0)?, row.get(1)?)))?;
    let mut delete =
        connection.prepare_cached("DELETE FROM stream_label WHERE word = ? AND position = ?")?;
    words(&label).try_for_each(|word| delete.execute((word, position)).map(drop))
}

/// See [`LogReader::list_labelled`](crate::LogReader::list_labelled). `words` is not empty.
pub(super) fn page(
    connection: &Connection,
    query: &ListQuery,
    words: &[String],
) -> rusqlite::Result<Page> {
    let _moment = connection.unchecked_transaction()?;
    let word = rarest(connection, words)?;
    let words = serde_json::Value::from(words).to_string();
    let source = format!("stream WHERE open = 1 AND instr(label, :word) AND {HAS_WORDS} AND");
    let parameters = named_params! { ":word": word, ":words": words };
    let mut lines = select_with(connection, query, &source, "last_position", parameters)?;
    let mut next = None;
    if !query.open_only {
        next = end_of_walk(connection, query, word)?;
        let lowest = next.unwrap_or(0);
        lines.retain(|line| line.last_position >= lowest);
        lines.extend(closed_lines(connection, query, word, &words, lowest)?);
    }
    keep_newest(&mut lines, query.limit);
    if lines.len() == query.limit {
        next = lines.last().map(|line| line.last_position);
    }
    Ok(Page { lines, next })
}

/// See [`LogReader::find_labelled`](crate::LogReader::find_labelled).
pub(super) fn find(
    connection: &Connection,
    word_prefix: &str,
    limit: usize,
) -> rusqlite::Result<Vec<Line>> {
    let _moment = connection.unchecked_transaction()?;
    let query = ListQuery { starts: Some(word_prefix.into()), limit, ..ListQuery::default() };
    let mut lines = select(connection, &query, "stream WHERE open = 1 AND", "last_position")?;
    let sql = "SELECT max(word) FROM stream_label WHERE word >= ? AND word < ?";
    let mut previous_word = connection.prepare_cached(sql)?;
    let mut word = beyond(word_prefix);
    while let Some(found) = previous_word.query_row([word_prefix, &word], |row| row.get(0))? {
        word = found;
        lines.extend(closed_lines(connection, &query, &word, "[]", 0)?);
        keep_newest(&mut lines, limit);
    }
    Ok(lines)
}

fn rarest<'a>(connection: &Connection, words: &'a [String]) -> rusqlite::Result<&'a str> {
    let sql = "SELECT count(*) FROM (SELECT 1 FROM stream_label WHERE word = ? LIMIT ?)";
    let mut statement = connection.prepare_cached(sql)?;
    let mut rarest = (i64::MAX, "");
    for word in words {
        let count = statement.query_row(params![word, COUNT_MAX], |row| row.get(0))?;
        rarest = rarest.min((count, word.as_str()));
    }
    Ok(rarest.1)
}

/// The lowest position that one page looks at; `None` if it can look at all that have the word.
fn end_of_walk(
    connection: &Connection,
    query: &ListQuery,
    word: &str,
) -> rusqlite::Result<Option<u64>> {
    let sql = "SELECT position FROM stream_label WHERE word = ? AND position < ?
        ORDER BY position DESC LIMIT 1 OFFSET ?";
    let parameters = params![word, to_sql(query.before.unwrap_or(u64::MAX)), to_sql(WALK_MAX - 1)];
    connection.prepare_cached(sql)?.query_row(parameters, |row| row.get(0).map(from_sql)).optional()
}

/// Walks down the index of `word` to the position `lowest`. `words` is for [`HAS_WORDS`].
fn closed_lines(
    connection: &Connection,
    query: &ListQuery,
    word: &str,
    words: &str,
    lowest: u64,
) -> rusqlite::Result<Vec<Line>> {
    // `CROSS JOIN` fixes the order of the tables.
    let source = format!(
        "stream_label AS entry CROSS JOIN record ON record.position = entry.position
         CROSS JOIN stream ON stream.id = record.stream
         WHERE word = :word AND entry.position >= :lowest AND entry.position < :before
         AND {HAS_WORDS} AND"
    );
    let parameters = named_params! { ":word": word, ":words": words, ":lowest": to_sql(lowest) };
    select_with(connection, query, &source, "entry.position", parameters)
}

fn keep_newest(lines: &mut Vec<Line>, limit: usize) {
    lines.sort_unstable_by_key(|line| Reverse(line.last_position));
    lines.dedup_by_key(|line| line.last_position);
    lines.truncate(limit);
}
