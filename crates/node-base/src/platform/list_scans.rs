//! Full pages of lists whose filter matches little, without a scan of the log at every poll.
//!
//! A stream that changes moves to the top of a list. So below the place where a scan began, no
//! stream can begin to match: what the scan found can only go away. With several writers that is
//! true only after a while, so their scans are repeated.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use handfast_log::{Line, ListQuery, LogError, LogReader, Page, Position};
use handfast_runtime::now_ms;
use parking_lot::Mutex;

mod selection;

pub use selection::LogSelection;

/// Most queries that are remembered, each with at most a page.
const KEPT_MAX: usize = 16;
/// Most short pages that are read to get down to what is remembered.
const WALKS_MAX: usize = 4;
/// How long no scan is tried after one that the storage did not answer.
const PAUSE_MS: u64 = 60_000;

/// With several writers, a record may become visible after one with a higher position. Counts and
/// remembered scans allow this much time for that.
pub const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// What the last scans of one log found.
#[derive(Default)]
pub struct Scans {
    /// The last used first.
    kept: Mutex<VecDeque<Seen>>,
    failed_at_ms: Mutex<Option<u64>>,
    has_many_writers: bool,
}

/// All that matched from below `top` down to the end of `page`.
#[derive(Clone)]
struct Seen {
    /// The query without its limit.
    filter: ListQuery,
    top: Position,
    page: Page,
    /// When the oldest part of it was read.
    since: Instant,
}

impl Scans {
    pub fn new(has_many_writers: bool) -> Self {
        Self { has_many_writers, ..Self::default() }
    }

    /// A page that is short only if it is the last one, or if the storage does not answer the scan.
    pub fn page(&self, reader: &dyn LogReader, query: &ListQuery) -> Result<Page, LogError> {
        let mut page = reader.list(query)?;
        let Some(top) = rest(query, &page).and(page.next) else { return Ok(page) };
        let (first, filter) = (page.lines.len(), ListQuery { limit: 0, ..query.clone() });
        let seen = self.kept.lock().iter().find(|seen| seen.filter == filter).cloned();
        let seen = seen.filter(|it| !self.has_many_writers || it.since.elapsed() < SETTLED_AFTER);
        let since = seen.as_ref().map_or_else(Instant::now, |seen| seen.since);
        if let Some(seen) = seen {
            for _ in 0..WALKS_MAX {
                let above = rest(query, &page).filter(|rest| rest.before > Some(seen.top));
                let Some(above) = above else { break };
                extend(&mut page, reader.list(&above)?);
            }
            if let Some(known) = rest(query, &page).and_then(|rest| seen.answer(reader, &rest)) {
                extend(&mut page, known);
            }
        }
        if let Some(rest) = rest(query, &page) {
            let Some(found) = self.scan(reader, &rest)? else { return Ok(page) };
            extend(&mut page, found);
        }
        let below = Page { lines: page.lines[first..].to_vec(), next: page.next };
        let mut kept = self.kept.lock();
        kept.retain(|seen| seen.filter != filter);
        kept.truncate(KEPT_MAX - 1);
        kept.push_front(Seen { filter, top, page: below, since });
        Ok(page)
    }

    fn scan(&self, reader: &dyn LogReader, query: &ListQuery) -> Result<Option<Page>, LogError> {
        if self.failed_at_ms.lock().is_some_and(|at| now_ms().abs_diff(at) < PAUSE_MS) {
            return Ok(None);
        }
        match reader.scan(query) {
            Err(LogError::Unavailable { .. }) => {
                *self.failed_at_ms.lock() = Some(now_ms());
                Ok(None)
            }
            found => found,
        }
    }

    /// Whether other nodes write to this log, too.
    pub fn has_many_writers(&self) -> bool {
        self.has_many_writers
    }
}

impl Seen {
    /// The page for `rest`, if that begins in what was seen, and none of its lines has changed.
    fn answer(self, reader: &dyn LogReader, rest: &ListQuery) -> Option<Page> {
        let Page { mut lines, mut next } = self.page;
        let before = rest.before.filter(|at| *at <= self.top && Some(*at) > next)?;
        lines.retain(|line| line.last_position < before);
        lines.truncate(rest.limit);
        if lines.len() == rest.limit {
            next = lines.last().map(|line| line.last_position);
        }
        let is_as_seen = |line: &Line| {
            let last = reader.stream(&line.name).ok().and_then(|mut entries| entries.pop());
            last.is_some_and(|last| last.position == line.last_position)
        };
        lines.iter().all(is_as_seen).then_some(Page { lines, next })
    }
}

/// The query for what a short page lacks.
fn rest(query: &ListQuery, page: &Page) -> Option<ListQuery> {
    let limit = query.limit.saturating_sub(page.lines.len());
    (limit > 0 && page.next.is_some()).then(|| ListQuery {
        before: page.next,
        limit,
        ..query.clone()
    })
}

fn extend(page: &mut Page, more: Page) {
    page.lines.extend(more.lines);
    page.next = more.next;
}

#[cfg(test)]
mod tests;
