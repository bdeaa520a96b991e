//! Tests that cached scans and ranges of time give the same pages as a full scan would. They also
//! count the scans, since avoiding them is the purpose of the cache.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use handfast_core::{id::Cluster, machine::Summary};
use handfast_log::{
    Batch, Change, Entry, Log as _, NodeLog,
    memory::MemoryDisk,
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
            changed_at_ms: *at,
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

/// A log with a finished run for each time, named by its index. Every third has the word `!#a=b`.
fn log_of(times: &[u64]) -> impl NodeLog + use<> {
    let mut log = MemoryDisk::new(Cluster::new("shop").unwrap()).open();
    for (index, at_ms) in times.iter().enumerate() {
        let label = format!("!{index} {}", if index % 3 == 0 { "!#a=b" } else { "other" });
        let mut batch = Batch::default();
        batch.push(Change {
            stream: index.to_string().into(),
            records: vec!["{}".into(); 1 + index % 4],
            snapshot: false,
            open: false,
            kept: false,
            summary: Summary { state: "committed", label },
        });
        log.append(&batch, *at_ms).unwrap();
    }
    log
}

/// The indexes of the runs on all pages, of which only the last may be short.
fn selected(scans: &Scans, log: &dyn NodeLog, selection: &LogSelection) -> Vec<usize> {
    let mut query = ListQuery { limit: 7, ..ListQuery::default() };
    let mut indexes = Vec::new();
    loop {
        let page = scans.selected_page(&*log.reader(), &query, selection).unwrap();
        indexes.extend(page.lines.iter().map(|line| line.name.parse::<usize>().unwrap()));
        if page.next.is_none() {
            return indexes;
        }
        assert_eq!(page.lines.len(), query.limit);
        query.before = page.next;
    }
}

#[test]
fn a_time_range_has_exactly_its_lines_also_if_writers_are_out_of_order() {
    for disorder_ms in [0, 300] {
        let times = Vec::from_iter((0..600).map(|at| at / 2 * 50 + at % 7 * disorder_ms));
        let log = log_of(&times);
        let scans = Scans::new(disorder_ms > 0);
        let bounds = [None, Some(0), Some(3_000), Some(3_001), Some(9_000), Some(u64::MAX)];
        for (since_ms, until_ms) in bounds.into_iter().flat_map(|it| bounds.map(|to| (it, to))) {
            for (words, step) in [(vec![], 1), (vec!["!#a=b".to_owned()], 3)] {
                let range = since_ms.unwrap_or(0)..until_ms.unwrap_or(u64::MAX);
                let all = (0..times.len()).step_by(step).rev();
                let expected = Vec::from_iter(all.filter(|at| range.contains(&times[*at])));
                let selection = LogSelection { words, since_ms, until_ms };
                assert_eq!(selected(&scans, &log, &selection), expected, "{selection:?}");
            }
        }
    }
}

#[test]
fn a_time_range_is_found_across_empty_pages_without_a_scan() {
    let streams = [("a", 5), ("b", 480), ("c", 500), ("d", 515), ("e", 900)].into();
    let log = Rare { streams, end: 1_000, ..Rare::default() };
    let selection = LogSelection { words: vec![], since_ms: Some(490), until_ms: Some(515) };
    let query = ListQuery { limit: 9, ..ListQuery::default() };
    let page = Scans::default().selected_page(&log, &query, &selection).unwrap();
    assert_eq!(Vec::from_iter(page.lines.iter().map(|line| &*line.name)), ["c"]);
    assert_eq!((page.next, log.scans.load(Relaxed)), (None, 0));
}
