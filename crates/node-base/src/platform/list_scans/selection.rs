//! Filters a list of the log's streams by labels, and by the time of the last change. The log has
//! no index on time. But time rises with the position, so a range of times is a range of positions,
//! whose upper end a binary search finds without reading the whole log. The list of transactions
//! uses this for its filters.

use handfast_log::{Line, ListQuery, LogError, LogReader, Page, Position};

use super::{Scans, WALKS_MAX};

/// With several writers, the times of neighbouring positions may be out of order by this much.
pub(super) const DISORDER_MS: u64 = 2_000;
/// Most reads for one page, besides those of single lines.
const READS_MAX: usize = 20;
/// The lines of a read that follows one whose lines were all outside of the range.
const SKIPPING_LIMIT: usize = 1_000;
/// The binary search ends at this distance, because one read covers the rest.
const NEAR_POSITIONS: u64 = 32;

/// The filters of a list that a [`ListQuery`] lacks.
#[derive(Clone, Debug, Default)]
pub struct LogSelection {
    /// The words of labels. A line must have all of them.
    pub words: Vec<String>,
    /// Only lines that last changed at or after this time.
    pub since_ms: Option<u64>,
    /// Only lines that last changed before this time.
    pub until_ms: Option<u64>,
}

impl LogSelection {
    pub(super) fn is_in_range(&self, line: &Line) -> bool {
        self.since_ms.is_none_or(|since_ms| line.changed_at_ms >= since_ms)
            && self.until_ms.is_none_or(|until_ms| line.changed_at_ms < until_ms)
    }
}

impl Scans {
    /// A page of the lines that fit both filters. It may be short although more follow.
    pub fn selected_page(
        &self,
        reader: &dyn LogReader,
        query: &ListQuery,
        selection: &LogSelection,
    ) -> Result<Page, LogError> {
        let words = &selection.words;
        if words.is_empty() && selection.since_ms.is_none() && selection.until_ms.is_none() {
            return self.page(reader, query);
        }
        let margin_ms = if self.has_many_writers { DISORDER_MS } else { 0 };
        let oldest_ms = selection.since_ms.unwrap_or(0).saturating_sub(margin_ms);
        let mut rest = query.clone();
        if let Some(until_ms) = selection.until_ms {
            rest.before = cursor_at(reader, query.before, until_ms.saturating_add(margin_ms))?;
        }
        let mut lines = Vec::new();
        // A few walks often reach the range's start, and cost less than a scan of the whole log.
        let mut walks_left = if words.is_empty() && oldest_ms > 0 { WALKS_MAX } else { 0 };
        for _ in 0..READS_MAX {
            let page = match words.is_empty() && walks_left == 0 {
                true => self.page(reader, &rest)?,
                false => reader.list_labelled(&rest, words)?,
            };
            let is_short = page.lines.len() < rest.limit;
            let is_last = page.lines.last().is_some_and(|line| line.changed_at_ms < oldest_ms)
                || is_short && is_older_below(reader, page.next, oldest_ms)?;
            rest.before = page.next.filter(|_| !is_last);
            if !is_short && !page.lines.iter().any(|line| selection.is_in_range(line)) {
                rest.limit = rest.limit.max(SKIPPING_LIMIT);
            }
            lines.extend(page.lines.into_iter().filter(|line| selection.is_in_range(line)));
            if rest.before.is_none() || lines.len() >= query.limit || is_short && walks_left == 0 {
                break;
            }
            walks_left -= usize::from(is_short);
        }
        if lines.len() > query.limit {
            lines.truncate(query.limit);
            rest.before = lines.last().map(|line| line.last_position);
        }
        Ok(Page { lines, next: rest.before })
    }
}

/// Moves the cursor `before` past nearly all lines that changed at or after `until_ms`.
fn cursor_at(
    reader: &dyn LogReader,
    before: Option<Position>,
    until_ms: u64,
) -> Result<Option<Position>, LogError> {
    let too_new = |before, lowest| -> Result<Option<Position>, LogError> {
        let line = newest_line(reader, before, lowest)?;
        Ok(line.filter(|line| line.changed_at_ms >= until_ms).map(|line| line.last_position))
    };
    // The lines from `high` on are too new, and those below `low` are not.
    let Some(mut high) = too_new(before, 0)? else { return Ok(before) };
    let mut low = 0;
    while high.saturating_sub(low) > NEAR_POSITIONS {
        let middle = low + (high - low) / 2;
        match too_new(Some(middle), low)? {
            Some(position) => high = position,
            None => low = middle,
        }
    }
    Ok(Some(high))
}

/// Whether the first line below the cursor is known to have changed before `oldest_ms`.
pub(super) fn is_older_below(
    reader: &dyn LogReader,
    cursor: Option<Position>,
    oldest_ms: u64,
) -> Result<bool, LogError> {
    let Some(position) = cursor.filter(|_| oldest_ms > 0) else { return Ok(false) };
    Ok(newest_line(reader, cursor, position)?.is_some_and(|line| line.changed_at_ms < oldest_ms))
}

/// The first line below a cursor. After an empty page it reads on, but not below `lowest`.
pub(super) fn newest_line(
    reader: &dyn LogReader,
    mut before: Option<Position>,
    lowest: Position,
) -> Result<Option<Line>, LogError> {
    loop {
        let mut page = reader.list(&ListQuery { before, limit: 1, ..ListQuery::default() })?;
        if !page.lines.is_empty() || page.next.is_none_or(|next| next <= lowest) {
            return Ok(page.lines.pop());
        }
        before = page.next;
    }
}
