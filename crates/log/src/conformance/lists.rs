//! The read side.

use std::collections::BTreeMap;

use super::{Check, Fresh, append, append_at, labelled, open, opened, read, reopen};
use crate::{
    by_name::NameQuery,
    log::{Change, Log},
    node_log::{LogReader, NodeLog},
    sqlite::{Line, ListQuery},
};

pub(super) const CHECKS: &[Check] = &[
    lists_show_the_last_changed_first,
    pages_by_name_miss_no_stream_that_changes,
    open_streams_are_counted,
    a_reader_follows_every_change,
];

fn fill(log: &mut Box<dyn NodeLog>) {
    append(log, [labelled("a%", "working", "!m1 at:x at:y", true)]);
    append(log, [labelled("ab", "working", "at:x", true), labelled("b", "done", "at:xx", false)]);
    append(log, [labelled("A", "failed", "!m2 cat:x", true), labelled("a_", "done", "", false)]);
    append_at(log, [labelled("ab", "done", "at:x other", false)], 7_000);
}

/// The lines of all pages.
pub(super) fn lines(reader: &dyn LogReader, query: &ListQuery) -> Vec<Line> {
    let (mut query, mut lines) = (query.clone(), Vec::new());
    loop {
        let page = reader.list(&query).expect("list");
        assert!(page.lines.len() <= query.limit, "{query:?}");
        lines.extend(page.lines);
        let Some(next) = page.next else { return lines };
        assert!(query.before.is_none_or(|before| next < before), "no progress: {query:?}");
        query.before = Some(next);
    }
}

fn lists_show_the_last_changed_first(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    fill(&mut log);
    let (reader, text) = (log.reader(), |text: &str| Some(text.to_owned()));
    let all = || ListQuery { limit: 10, ..ListQuery::default() };
    let cases: [(ListQuery, &[&str]); 9] = [
        (all(), &["ab", "a_", "A", "b", "a%"]),
        (ListQuery { open_only: true, ..all() }, &["A", "a%"]),
        (ListQuery { states: vec!["failed".into(), "working".into()], ..all() }, &["A", "a%"]),
        (ListQuery { label: text("at:x"), ..all() }, &["ab", "a%"]),
        (ListQuery { starts: text("at:x"), ..all() }, &["ab", "b", "a%"]),
        (ListQuery { prefix: text("a"), ..all() }, &["ab", "a_", "a%"]),
        (ListQuery { prefix: text("a%"), ..all() }, &["a%"]),
        (ListQuery { prefix: text("a"), open_only: true, ..all() }, &["a%"]),
        (ListQuery { label: text("at:_"), ..all() }, &[]),
    ];
    for (query, expected) in cases {
        for limit in [1, 2, 10] {
            let query = ListQuery { limit, ..query.clone() };
            let names: Vec<_> = lines(&*reader, &query).into_iter().map(|it| it.name).collect();
            assert_eq!(names, expected, "{query:?}");
            let mut by_name = expected.to_vec();
            by_name.sort_unstable_by(|one, other| other.cmp(one));
            assert_eq!(names_by_name(&*reader, &query, 0, || ()), by_name, "{query:?}");
            if let Some(page) = reader.scan(&query).expect("scan") {
                let listed = reader.list(&query).expect("list");
                assert_eq!(page, listed, "{query:?}");
                let query = ListQuery { before: page.next, ..query };
                assert_eq!(reader.scan(&query).expect("scan"), reader.list(&query).ok());
            }
        }
    }
    let (name, state, label) = ("ab".into(), "done".into(), "at:x other".into());
    let last = Line { name, state, label, open: false, changed_at_ms: 7_000, last_position: 6 };
    assert_eq!(lines(&*reader, &all())[0], last);
}

/// The names of all pages in the order of names. `between` runs after each page.
fn names_by_name(
    reader: &dyn LogReader,
    filter: &ListQuery,
    since_ms: u64,
    mut between: impl FnMut(),
) -> Vec<String> {
    let mut names = Vec::new();
    let mut below = None;
    loop {
        let query = NameQuery { filter, below: below.as_deref(), since_ms };
        let page = reader.list_by_name(query).expect("list by name");
        assert!(page.lines.len() <= filter.limit, "{query:?}");
        names.extend(page.lines.into_iter().map(|line| line.name));
        if page.next.is_none() {
            return names;
        }
        below = page.next;
        between();
    }
}

fn pages_by_name_miss_no_stream_that_changes(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    fill(&mut log);
    let reader = log.reader();
    let query = ListQuery { limit: 1, ..ListQuery::default() };
    assert_eq!(names_by_name(&*reader, &query, 7_000, || ()), ["ab"]);
    let change_both_ends = || {
        append(&mut log, [labelled("A", "failed", "!m2", true), labelled("b", "done", "", false)]);
    };
    assert_eq!(names_by_name(&*reader, &query, 0, change_both_ends), ["b", "ab", "a_", "a%", "A"]);
}

fn open_streams_are_counted(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    fill(&mut log);
    append(&mut log, [labelled("c", "working", "at:y", true)]);
    let log = reopen(&*disk, log);
    let expected = BTreeMap::from([("x".to_owned(), 1), ("y".to_owned(), 2)]);
    assert_eq!(log.reader().count_open("at:").expect("count"), expected);
    assert_eq!(log.reader().count_open("none:").expect("count"), BTreeMap::new());
}

fn a_reader_follows_every_change(fresh: &mut Fresh<'_>) {
    let disk = fresh();
    let mut log = open(&*disk);
    let reader = log.reader();
    let marked = |mark| reader.marked(mark).expect("marked");
    assert_eq!((marked("!m1"), reader.stream("a%").expect("stream")), (None, vec![]));
    fill(&mut log);
    assert_eq!((marked("!m1"), marked("!m")), (Some("a%".into()), None));
    append(&mut log, [Change { snapshot: true, ..opened("b", 2) }]);
    append(&mut log, [opened("b", 1), labelled("a%", "done", "!m1", false)]);
    let stream = reader.stream("b").expect("stream");
    assert_eq!((stream.len(), marked("!m1")), (2, Some("a%".into())));
    assert_eq!(stream, read(&mut log, "b"));
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 3);
    assert_eq!((marked("!m1"), marked("!m2")), (None, Some("A".into())));
    assert_eq!(lines(&*reader, &ListQuery { limit: 10, ..ListQuery::default() }).len(), 2);
}
