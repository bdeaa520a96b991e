//! Fills the pages of lists whose filter matches few streams, without scanning the whole log at
//! every poll. The log's ordinary `list` reads a bounded range, and so may return a short page.
//! This module scans for the rest, and caches the result for the lists of transactions, keys and
//! flows.
//!
//! The cache is safe because a stream that changes moves to the top of a list: below the position
//! where a scan began, matches can go away, but none can appear. With several writers that is true
//! only after a while, so their scans are repeated.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use handfast_log::{Line, ListQuery, LogError, LogReader, Page, Position};
use handfast_runtime::now_ms;
use parking_lot::Mutex;

mod by_name;
mod selection;

pub use selection::LogSelection;

/// Most queries in the cache, each with at most a page.
const CACHED_SCANS_MAX: usize = 16;
/// Most short pages that are read to reach the cached range.
const WALKS_MAX: usize = 4;
/// How long no scan is tried after one that the storage did not answer.
const PAUSE_AFTER_FAILURE_MS: u64 = 60_000;

/// With several writers, a record may become visible after one with a higher position. Counts and
/// remembered scans allow this much time for that.
pub const SETTLED_AFTER: Duration = Duration::from_secs(10);

/// A cache of the latest scans of one log.
#[derive(Default)]
pub struct Scans {
    /// The most recently used scan comes first.
    cache: Mutex<VecDeque<CachedScan>>,
    failed_at_ms: Mutex<Option<u64>>,
    has_many_writers: bool,
}

/// All lines that matched from below the position `top` down to the end of `page`.
#[derive(Clone)]
struct CachedScan {
    /// The query without its limit.
    filter: ListQuery,
    top: Position,
    page: Page,
    /// When the oldest part of it was read.
    since: Instant,
}

impl Scans {
    /// `has_many_writers` tells whether other nodes write to the log too.
    pub fn new(has_many_writers: bool) -> Self {
        Self { has_many_writers, ..Self::default() }
    }

    /// A page that is short only if it is the last one, or if the storage does not answer the scan.
    pub fn page(&self, reader: &dyn LogReader, query: &ListQuery) -> Result<Page, LogError> {
        let mut page = reader.list(query)?;
        let Some(top) = remaining_query(query, &page).and(page.next) else { return Ok(page) };
        let first = page.lines.len();
        let filter = ListQuery { limit: 0, ..query.clone() };
        let cached = self.cache.lock().iter().find(|cached| cached.filter == filter).cloned();
        let cached =
            cached.filter(|it| !self.has_many_writers || it.since.elapsed() < SETTLED_AFTER);
        let since = cached.as_ref().map_or_else(Instant::now, |cached| cached.since);
        if let Some(cached) = cached {
            for _ in 0..WALKS_MAX {
                let above =
                    remaining_query(query, &page).filter(|rest| rest.before > Some(cached.top));
                let Some(above) = above else { break };
                extend(&mut page, reader.list(&above)?);
            }
            if let Some(known) =
                remaining_query(query, &page).and_then(|rest| cached.page_for(reader, &rest))
            {
                extend(&mut page, known);
            }
        }
        if let Some(rest) = remaining_query(query, &page) {
            let Some(found) = self.scan(reader, &rest)? else { return Ok(page) };
            extend(&mut page, found);
        }
        let below = Page { lines: page.lines[first..].to_vec(), next: page.next };
        let mut cache = self.cache.lock();
        cache.retain(|cached| cached.filter != filter);
        cache.truncate(CACHED_SCANS_MAX - 1);
        cache.push_front(CachedScan { filter, top, page: below, since });
        Ok(page)
    }

    fn scan(&self, reader: &dyn LogReader, query: &ListQuery) -> Result<Option<Page>, LogError> {
        if self.failed_at_ms.lock().is_some_and(|at| now_ms().abs_diff(at) < PAUSE_AFTER_FAILURE_MS)
        {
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

impl CachedScan {
    /// The page for the query `rest`, if it begins in the cached range and none of its lines has
    /// changed.
    fn page_for(self, reader: &dyn LogReader, rest: &ListQuery) -> Option<Page> {
        let Page { mut lines, mut next } = self.page;
        let before = rest.before.filter(|at| *at <= self.top && Some(*at) > next)?;
        lines.retain(|line| line.last_position < before);
        lines.truncate(rest.limit);
        if lines.len() == rest.limit {
            next = lines.last().map(|line| line.last_position);
        }
        let is_unchanged = |line: &Line| {
            let last = reader.stream(&line.name).ok().and_then(|mut entries| entries.pop());
            last.is_some_and(|last| last.position == line.last_position)
        };
        lines.iter().all(is_unchanged).then_some(Page { lines, next })
    }
}

/// The query for the lines that a short page lacks; `None` if the page is full or the last one.
fn remaining_query(query: &ListQuery, page: &Page) -> Option<ListQuery> {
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
