//! Pages through the log's streams in the order of their names, which no change disturbs.
//!
//! No index has a filter's streams in that order. If they are few, one read finds them all, and
//! they are sorted here. Otherwise the index of all names is walked.

use handfast_log::{
    Line, ListQuery, LogError, LogReader,
    by_name::{NamePage, NameQuery},
};

use super::{
    LogSelection, SETTLED_AFTER, Scans,
    selection::{DISORDER_MS, is_older_below, newest_line},
};

/// Most streams that are sorted for each page.
const FEW: usize = 2_000;
/// Most walks for one page.
const WALKS_MAX: usize = 20;

impl Scans {
    /// A page of the lines that fit both filters, with names that come before `below`. It may be
    /// short although more follow.
    pub fn page_by_name(
        &self,
        reader: &dyn LogReader,
        filter: &ListQuery,
        selection: &LogSelection,
        below: Option<&str>,
    ) -> Result<NamePage, LogError> {
        let since_ms = selection.since_ms.unwrap_or(0);
        if let Some(mut all) = self.all_if_few(reader, filter, selection)? {
            all.retain(|line| selection.is_in_range(line));
            return Ok(NameQuery { filter, below, since_ms }.page_of_all(all));
        }
        let label = selection.words.first().or(filter.label.as_ref()).cloned();
        let walk = ListQuery { label, ..filter.clone() };
        let has_word = |line: &Line, wanted: &String| line.label.split(' ').any(|it| it == wanted);
        let fits = |line: &Line| {
            selection.words.iter().chain(&filter.label).all(|word| has_word(line, word))
                && selection.is_in_range(line)
        };
        let mut found = NamePage { lines: Vec::new(), next: below.map(String::from) };
        for _ in 0..WALKS_MAX {
            let query = NameQuery { filter: &walk, below: found.next.as_deref(), since_ms };
            let page = reader.list_by_name(query)?;
            found.lines.extend(page.lines.into_iter().filter(fits));
            found.next = page.next;
            if found.next.is_none() || found.lines.len() >= filter.limit {
                break;
            }
        }
        if found.lines.len() > filter.limit {
            found.lines.truncate(filter.limit);
            found.next = found.lines.last().map(|line| line.name.clone());
        }
        Ok(found)
    }

    /// All lines that fit, and perhaps older ones. They come from one read, so that none can move
    /// past it; `None` if one read does not find them all.
    fn all_if_few(
        &self,
        reader: &dyn LogReader,
        filter: &ListQuery,
        selection: &LogSelection,
    ) -> Result<Option<Vec<Line>>, LogError> {
        let margin_ms = if self.has_many_writers { DISORDER_MS } else { 0 };
        let oldest_ms = selection.since_ms.unwrap_or(0).saturating_sub(margin_ms);
        let query = ListQuery { limit: FEW, ..filter.clone() };
        let page = match selection.words.is_empty() {
            true => reader.list(&query)?,
            false => reader.list_labelled(&query, &selection.words)?,
        };
        let is_whole = page.next.is_none() || is_older_below(reader, page.next, oldest_ms)?;
        Ok(is_whole.then_some(page.lines))
    }

    /// The time of the log's last change.
    pub fn last_change_ms(&self, reader: &dyn LogReader) -> Result<u64, LogError> {
        Ok(newest_line(reader, None, 0)?.map_or(0, |line| line.changed_at_ms))
    }

    /// How much earlier than the log's last change a record can be dated that appears after it.
    pub fn lateness_ms(&self) -> u64 {
        if self.has_many_writers { SETTLED_AFTER.as_millis() as u64 } else { 0 }
    }
}
