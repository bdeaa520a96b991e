//! Lists in the order of names. A stream keeps its name when it changes, so paging in this order
//! reaches each stream once, while the order of changes lets a busy stream jump over the cursor.

use crate::{
    log::LogError,
    node_log::LogReader,
    sqlite::{Line, ListQuery},
};

/// The query for one page, in descending order of the names.
#[derive(Clone, Copy, Debug)]
pub struct NameQuery<'a> {
    /// Its `before` must be `None`.
    pub filter: &'a ListQuery,
    /// Only names that come before this one: the `next` of the previous page.
    pub below: Option<&'a str>,
    /// Only streams that last changed at or after this time.
    pub since_ms: u64,
}

/// A page in descending order of the names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamePage {
    /// There may be fewer than requested, or none, though more pages follow.
    pub lines: Vec<Line>,
    /// The last name that was looked at; `None` if this is the last page.
    pub next: Option<String>,
}

impl NameQuery<'_> {
    /// The least name that the query can find, and a name above all that it can find.
    pub fn bounds(&self) -> (&str, String) {
        let prefix = self.filter.prefix.as_deref().unwrap_or_default();
        let beyond = format!("{prefix}\u{10ffff}");
        (prefix, self.below.filter(|below| **below < *beyond).map_or(beyond, String::from))
    }

    /// The page of these lines, which are all that fit the filter, in any order.
    pub fn page_of_all(&self, mut lines: Vec<Line>) -> NamePage {
        let is_below = |line: &Line| self.below.is_none_or(|below| *line.name < *below);
        lines.retain(|line| is_below(line) && line.changed_at_ms >= self.since_ms);
        lines.sort_unstable_by(|one, other| other.name.cmp(&one.name));
        let has_more = lines.len() > self.filter.limit;
        lines.truncate(self.filter.limit);
        NamePage { next: lines.last().filter(|_| has_more).map(|line| line.name.clone()), lines }
    }

    /// The page of the lines that a walk has found. `lowest` is the name at which the walk was to
    /// stop, if more names follow.
    pub fn page_of_walk(&self, lines: Vec<Line>, lowest: Option<String>) -> NamePage {
        let last = lines.last().filter(|_| lines.len() >= self.filter.limit);
        NamePage { next: last.map(|line| line.name.clone()).or(lowest), lines }
    }
}

/// For an engine without an index of names: reads the whole list for each page.
pub(crate) fn from_whole_list<R: LogReader + ?Sized>(
    reader: &R,
    query: NameQuery<'_>,
) -> Result<NamePage, LogError> {
    let mut rest = ListQuery { limit: usize::MAX, ..query.filter.clone() };
    let mut lines = Vec::new();
    loop {
        let page = reader.list(&rest)?;
        lines.extend(page.lines);
        if page.next.is_none() {
            return Ok(query.page_of_all(lines));
        }
        rest.before = page.next;
    }
}
