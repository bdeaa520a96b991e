//! Pages through the log in the order of gids, so that a run which changes meanwhile is still
//! reached once. Bulk commands use this order, and so does the `recheck` that completes a list in
//! the order of changes.

use std::fmt;

use handfast_core::{id::check_name, transaction::Known};
use handfast_log::{Line, ListQuery, LogError, LogReader};
use handfast_node_base::platform::{
    list_scans::{LogSelection, Scans},
    scope::Scope,
};

use crate::model::{known_from, parse_run};

/// No gid has it.
const SEPARATOR: char = '~';

/// The lines of a page, and the cursor of the next one.
pub(super) type LinesAndCursor<C> = (Vec<Line>, Option<C>);

/// The place after a page, as `TIME~NAME`. Both parts may be empty.
#[derive(Clone, Default)]
pub(super) struct GidCursor {
    /// Only the transactions that existed at this time, and have changed since.
    pub(super) recheck_ms: Option<u64>,
    /// The last gid that was looked at. If the token may not see it, the mark of its run.
    below: Option<String>,
}

impl GidCursor {
    pub(super) fn recheck_from(at_ms: u64) -> Self {
        Self { recheck_ms: Some(at_ms), below: None }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (time, below) = text.split_once(SEPARATOR)?;
        let recheck_ms = if time.is_empty() { None } else { Some(time.parse().ok()?) };
        let is_valid = match below.strip_prefix('!') {
            Some(run) => parse_run(run).is_some(),
            None => below.is_empty() || check_name(below).is_ok(),
        };
        is_valid.then(|| Self { recheck_ms, below: (!below.is_empty()).then(|| below.into()) })
    }

    /// The lines after this cursor that pass `is_wanted`, and the next cursor. `None` if the log
    /// has forgotten the run whose mark is in this cursor.
    pub(super) fn read(
        &self,
        (reader, scans): (&dyn LogReader, &Scans),
        (query, selection): (&ListQuery, &LogSelection),
        scope: &Scope,
        is_wanted: impl Fn(&Line) -> bool,
    ) -> Result<Option<LinesAndCursor<Self>>, LogError> {
        let mut below = self.below.clone();
        if let Some(mark) = below.take_if(|name| name.starts_with('!')) {
            let Some(gid) = reader.marked(&mark)? else { return Ok(None) };
            below = Some(gid);
        }
        let since_ms = self.recheck_ms.map(|at_ms| at_ms.saturating_sub(scans.lateness_ms()));
        let selection =
            LogSelection { since_ms: selection.since_ms.max(since_ms), ..selection.clone() };
        loop {
            let page = scans.page_by_name(reader, query, &selection, below.as_deref())?;
            let mut lines = Vec::new();
            for line in page.lines.into_iter().filter(&is_wanted) {
                if self.has_existed(reader, &line, scans.lateness_ms())? {
                    lines.push(line);
                }
            }
            let Some(last) = page.next else { return Ok(Some((lines, None))) };
            // The cursor must not show the gid of another team.
            let shown = match lines.last() {
                _ if scope.is_all() => Some(last.clone()),
                Some(line) => Some(line.name.clone()),
                None => known_from(&reader.stream(&last)?).map(|known| Known::mark(known.run)),
            };
            if shown.is_some() {
                return Ok(Some((lines, Some(Self { recheck_ms: self.recheck_ms, below: shown }))));
            }
            below = Some(last);
        }
    }

    /// A recheck leaves out what has begun after its list, as the list's own pages do.
    fn has_existed(
        &self,
        reader: &dyn LogReader,
        line: &Line,
        lateness_ms: u64,
    ) -> Result<bool, LogError> {
        let Some(at_ms) = self.recheck_ms else { return Ok(true) };
        // With several writers, the last change is not always the one with the latest time.
        let latest_ms = at_ms.saturating_add(lateness_ms);
        Ok(line.changed_at_ms <= latest_ms
            || reader.stream(&line.name)?.first().is_some_and(|first| first.at_ms <= latest_ms))
    }
}

impl fmt::Display for GidCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.recheck_ms.iter().try_for_each(|at_ms| write!(f, "{at_ms}"))?;
        write!(f, "{SEPARATOR}{}", self.below.as_deref().unwrap_or_default())
    }
}
