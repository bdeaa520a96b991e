use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use handfast_log::{
    Entry,
    transfer::{Export, LogItem},
};

use super::*;

/// A log whose short pages cover ten positions. Its streams are those that match.
#[derive(Default)]
struct Rare {
    streams: BTreeMap<&'static str, Position>,
    end: Position,
    is_slow: bool,
    scans: AtomicUsize,
}

impl Rare {
    fn walk(&self, query: &ListQuery, most: u64) -> Page {
        let before = query.before.unwrap_or(self.end);
        let seen = before.saturating_sub(most)..before;
        let found = self.streams.iter().filter(|(_, at)| seen.contains(at));
        let line = |(name, at): (&&str, &Position)| Line {
            name: (*name).into(),
            state: String::new(),
            label: String::new(),
            open: false,
            changed_at_ms: 0,
            last_position: *at,
        };
        let mut lines: Vec<_> = found.map(line).collect();
        lines.sort_by_key(|line| std::cmp::Reverse(line.last_position));
        lines.truncate(query.limit);
        let last = lines.get(query.limit - 1).map(|line| line.last_position);
        Page { lines, next: last.or(Some(seen.start).filter(|at| *at > 0)) }
    }
}

impl LogReader for Rare {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        Ok(self.walk(query, 10))
    }

    fn scan(&self, query: &ListQuery) -> Result<Option<Page>, LogError> {
        self.scans.fetch_add(1, Relaxed);
        if self.is_slow {
            return Err(LogError::Unavailable { location: "store".into(), cause: "slow".into() });
        }
        Ok(Some(self.walk(query, u64::MAX)))
    }

    fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError> {
        let entry = |&position| Entry { position, version: 1, at_ms: 0, body: String::new() };
        Ok(self.streams.get(name).map(entry).into_iter().collect())
    }

    fn count_open(&self, _: &str) -> Result<BTreeMap<String, u64>, LogError> {
        unreachable!()
    }

    fn marked(&self, _: &str) -> Result<Option<String>, LogError> {
        unreachable!()
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        unreachable!()
    }

    fn close(&self) {}
}

#[test]
fn a_repeated_list_is_right_and_scans_only_if_an_old_line_has_changed() {
    let scans = Scans::default();
    let check = |log: &Rare, limit, scanned| {
        let query = ListQuery { limit, ..ListQuery::default() };
        assert_eq!(scans.page(log, &query).unwrap(), log.walk(&query, u64::MAX));
        assert_eq!(log.scans.load(Relaxed), scanned);
    };
    let mut log = Rare { streams: [("a", 5), ("b", 50)].into(), end: 100, ..Rare::default() };
    check(&log, 9, 1);
    check(&log, 9, 1);
    log.streams.extend([("c", 95), ("d", 120)]);
    log.end = 125;
    check(&log, 9, 1);
    log.streams.insert("b", 124);
    check(&log, 9, 2);
    log.streams.remove("a");
    check(&log, 9, 3);
    check(&log, 3, 3);
    check(&log, 9, 4);
    log.end = 1_000;
    check(&log, 9, 5);
}

#[test]
fn a_scan_without_an_answer_gives_the_short_page_and_is_not_repeated() {
    let log = Rare { streams: [("a", 95)].into(), end: 100, is_slow: true, ..Rare::default() };
    let (scans, query) = (Scans::default(), ListQuery { limit: 9, ..ListQuery::default() });
    for _ in 0..2 {
        assert_eq!(scans.page(&log, &query).unwrap(), log.walk(&query, 10));
    }
    assert_eq!(log.scans.load(Relaxed), 1);
}
