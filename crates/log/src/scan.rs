//! Lists of what is rare or old, and the limits of reads that look at a whole log.

use std::{ops::ControlFlow, time::Duration};

use parking_lot::{Mutex, MutexGuard};

use crate::{ListQuery, LogError, LogReader, Page};

/// Most streams that one scan looks at.
pub const SCAN_MAX: u64 = 2_000_000;

/// How long a scan waits for the one before it.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Takes the name and the mark of a stream, and says whether it wants more.
pub type VisitMark<'v> = &'v mut dyn FnMut(&str, &str) -> ControlFlow<()>;

/// Lets one scan run at a time, so that viewers cannot take the processors from the writers.
#[derive(Debug, Default)]
pub struct OneAtATime(Mutex<()>);

impl OneAtATime {
    /// The permit for a scan; `None` if others keep it for too long. Blocks.
    pub fn enter(&self) -> Option<MutexGuard<'_, ()>> {
        self.0.try_lock_for(WAIT_MAX)
    }
}

/// As [`LogReader::list`], but fills a short page from the rest of the log, if that can be scanned.
///
/// # Errors
/// The log could not be read.
pub fn full_page(reader: &dyn LogReader, query: &ListQuery) -> Result<Page, LogError> {
    let mut page = reader.list(query)?;
    let limit = query.limit.saturating_sub(page.lines.len());
    if limit > 0
        && page.next.is_some()
        && let Some(rest) = reader.scan(&ListQuery { before: page.next, limit, ..query.clone() })?
    {
        page.lines.extend(rest.lines);
        page.next = rest.next;
    }
    Ok(page)
}
