//! Finished streams in generations: their results, the work of their reads, and their format.

use std::{collections::BTreeMap, fmt::Debug, iter, ops::ControlFlow, time::Duration};

use handfast_core::{id::Cluster, machine::Summary};
use handfast_log::{Change, ListQuery, Log as _, NodeLog, by_name::NameQuery, transfer::LogItem};
use handfast_storage::{LogName, Memory, Storage as _};

use super::bed::{Bed, batch, change, count, open, run};
use crate::link::Wait;

/// With this retention, each millisecond has a generation of its own.
const SHORT_RETENTION: Duration = Duration::from_millis(28);
const NAMES: usize = 24;

/// Numbers below a bound, the same in each run.
fn numbers(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    }
}

fn name(number: usize) -> String {
    format!("{}-{number}", ["ann", "bob", "cy"][number % 3])
}

/// Mostly a change that finishes its stream. A few make the stream too large for a bundle.
fn random_change(number: usize, below: &mut impl FnMut(usize) -> usize) -> Change {
    let size = if below(25) == 0 { 9_000 } else { 3 };
    let count = 1 + below(3) * below(6);
    let mut record = |_| (0..size).map(|_| format!("{:03x}", below(4_096))).collect::<String>();
    let records = (0..count).map(&mut record).collect();
    let label = format!("!{number} !#{}=customer !#north=shop", below(4));
    let summary = Summary { state: ["committed", "aborted"][below(2)], label };
    let open = below(3) == 0;
    let stream = name(number).into();
    Change { stream, records, snapshot: below(8) == 0, open, kept: false, summary }
}

/// All that can be read of a log.
fn observe(log: &mut dyn NodeLog, choice: usize) -> BTreeMap<String, String> {
    let mut seen = BTreeMap::new();
    let mut note = |what: &str, value: &dyn Debug| seen.insert(what.into(), format!("{value:?}"));
    let reader = log.reader();
    for number in 0..NAMES {
        let first = log.page(&name(number), None, 2).unwrap();
        let rest = first.last().map(|last| log.page(&name(number), Some(last), 999).unwrap());
        note(&name(number), &(first, rest, reader.marked(&format!("!{number}")).unwrap()));
    }
    let last = log.last_position();
    note("tail", &log.tail(last.saturating_sub(30), 7).unwrap());
    let all = ListQuery { limit: 99, ..ListQuery::default() };
    let older = ListQuery { before: Some(last.saturating_sub(20)), limit: 3, ..all.clone() };
    let aborted = ListQuery { states: vec!["aborted".into()], ..all.clone() };
    let of_bob = ListQuery { prefix: Some("bob".into()), ..all.clone() };
    let words = [format!("!#{}=customer", choice % 4), "!#north=shop".into()];
    for query in [&all, &older, &aborted, &of_bob] {
        let labelled = reader.list_labelled(query, &words).unwrap().lines;
        let scanned = reader.scan(query).unwrap().map(|page| page.lines);
        let listed = reader.list(query).unwrap().lines;
        assert!(scanned.is_none_or(|lines| lines == listed));
        note(&format!("{query:?}"), &(listed, labelled));
    }
    let filter = &ListQuery { limit: 5, ..aborted };
    let by_name = reader.list_by_name(NameQuery { filter, below: Some("cy"), since_ms: 0 });
    note("by name", &by_name.unwrap().lines);
    note("found", &reader.find_labelled(&format!("!#{}", choice % 4), 4).unwrap());
    note("prefix", &reader.has_prefix(&name(choice % NAMES)).unwrap());
    let mut export = reader.export().unwrap();
    let items = iter::from_fn(|| export.next().unwrap());
    let of_streams = items.filter(|item| matches!(item, LogItem::Stream(_) | LogItem::Record(_)));
    let mut exported: Vec<_> = of_streams.map(|item| format!("{item:?}")).collect();
    exported.sort();
    note("export", &exported);
    seen
}

#[test]
fn streams_that_finish_and_reopen_in_any_generation_read_as_in_memory() {
    let bed = Bed::new();
    let memory = Memory::of_cluster(Cluster::new("shop").unwrap()).open();
    let mut model = memory.take_log(LogName::Transactions).unwrap();
    let mut log = open(&bed.take());
    let mut below = numbers(1);
    for step in 0..120 {
        if step % 40 == 0 {
            log = open(&bed.take());
            log.aged(Duration::ZERO, SHORT_RETENTION).unwrap();
        }
        let chosen: Vec<_> = (0..NAMES).filter(|_| below(8) == 0).collect();
        let changes = batch(chosen.into_iter().map(|number| random_change(number, &mut below)));
        log.read_ahead(vec![name(below(NAMES)).into()]);
        let now_ms = below(100) as u64;
        assert_eq!(log.append(&changes, now_ms).unwrap(), model.append(&changes, now_ms).unwrap());
        if below(10) == 0 {
            let old = log.last_position().saturating_sub(80);
            assert_eq!(log.prune(old, 99).unwrap(), model.prune(old, 99).unwrap());
        }
        if step % 10 == 9 {
            let expected = observe(&mut *model, step / 10);
            for (what, seen) in observe(&mut *log, step / 10) {
                assert!(seen == expected[&what], "{what} after step {step}");
            }
        }
    }
    assert!(count(&bed.0, "SELECT count(DISTINCT generation) FROM {s}.finished") > 3);
    assert!(count(&bed.0, "SELECT count(*) FROM {s}.stream WHERE NOT is_open") > 0);
    log.prune(u64::MAX, 99).unwrap();
    let left = "SELECT (SELECT count(*) FROM {s}.finished) \
        + (SELECT count(*) FROM {s}.finished_label) \
        + (SELECT count(*) FROM {s}.record WHERE stream NOT IN (SELECT id FROM {s}.stream))";
    assert_eq!(count(&bed.0, left), 0);
}

#[test]
fn an_append_finds_exactly_the_absent_ones_of_any_announced_names() {
    const ANNOUNCED: [&str; 5] = ["a", "finished", "missing", "open", "z"];
    let bed = Bed::new();
    let stored = [Change { open: false, ..change("finished") }, change("open")];
    open(&bed.take()).append(&batch(stored), 1).unwrap();
    for choice in 1..1 << ANNOUNCED.len() {
        let chosen = ANNOUNCED.into_iter().enumerate().filter(|(bit, _)| choice >> bit & 1 == 1);
        let names: Vec<_> = chosen.map(|(_, name)| name).collect();
        let mut log = open(&bed.take());
        log.read_ahead(names.iter().map(|&name| name.into()).collect());
        log.confirm().unwrap();
        for name in &names {
            let exists = ["finished", "open"].contains(name);
            assert_eq!(log.needs_round_trip(name), exists, "{name} of {names:?}");
        }
    }
}

#[test]
fn only_small_streams_move_and_all_keep_their_records() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    let mut below = numbers(2);
    let mut text = |size| (0..size).map(|_| char::from(b'#' + below(90) as u8)).collect::<String>();
    let short = |count| (0..count).map(|number: usize| number.to_string()).collect::<Vec<_>>();
    // The name, the records of an earlier change and of the last one, and whether the stream moves.
    let cases = [
        ("256 earlier records", short(256), short(20), true),
        ("257 earlier records", short(257), short(1), false),
        ("nearly too large", vec![text(8_000)], vec![text(8_000)], true),
        ("too large together", vec![text(9_000)], vec![text(9_000)], false),
        ("a large earlier record", vec![text(40_000)], short(1), false),
        ("large last records", short(1), vec![text(20_000), text(20_000)], false),
    ];
    let opening = cases.iter().map(|case| Change { records: case.1.clone(), ..change(case.0) });
    log.append(&batch(opening), 1).unwrap();
    let finishing =
        cases.iter().map(|case| Change { records: case.2.clone(), open: false, ..change(case.0) });
    log.append(&batch(finishing), 2).unwrap();
    for (name, earlier, last, moves) in cases {
        let read: Vec<_> = log.read(name).unwrap().into_iter().map(|entry| entry.body).collect();
        assert!(read == [earlier, last].concat(), "{name}");
        let moved = format!("SELECT count(*) FROM {{s}}.finished WHERE name = '{name}'");
        assert_eq!(count(&bed.0, &moved), i64::from(moves), "{name}");
    }
    let snapshot = Change { snapshot: true, open: false, ..change("257 earlier records") };
    log.append(&batch([snapshot]), 3).unwrap();
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.finished"), 3, "the snapshot is small");
}

#[test]
fn plans_that_were_made_for_empty_tables_read_little_of_full_ones() {
    const CALLS: [&str; 14] = [
        "pages(1::smallint, '{n1, n2, n3, n4, new}', 0, 9)",
        "pages(1::smallint, '{n77, new}', 0, 9)",
        "existing(1::smallint, '{n1, n2, n999, new}')",
        "marked(1::smallint, '!n77')",
        "tail(1::smallint, 2999, 9)",
        "list(1::smallint, 2000, 9, 999, false, '{}', ' ', ' ', '')",
        "list(1::smallint, 9999, 9, 999, false, '{}', ' ', ' ', 'n777')",
        "list_labelled('{!#north=shop}', 2000, 9, 999, false, '{}', ' ', ' ', '')",
        "find_labelled('!#n777=', 9)",
        "any_name(1::smallint, 'n', 'o')",
        "end_of_walk(1::smallint, '', 'o', 9)",
        "list_by_name(1::smallint, '', 'o', 9, 0, false, '{}', ' ', ' ')",
        "old_finished(1::smallint, ~0::bit(256), 2000, 9999, 9)",
        "remove_finished(1::smallint, NULL, '{5}')",
    ];
    let bed = Bed::new();
    let mut link = bed.0.link();
    let wait = Wait::up_to(Duration::from_secs(60));
    run(&bed.0, "VACUUM ANALYZE {s}.stream, {s}.finished, {s}.finished_label");
    // From its sixth call on, a function may keep its plan.
    for call in CALLS.repeat(6) {
        link.script(&format!("SELECT FROM {{s}}.{call}"), wait).unwrap();
    }
    let mut log = open(&bed.take());
    log.aged(Duration::ZERO, SHORT_RETENTION).unwrap();
    let finished = |number| {
        let label = format!("!n{number} !#n{number}=customer !#north=shop");
        let summary = Summary { state: "committed", label };
        Change { open: false, summary, ..change(&format!("n{number}")) }
    };
    for now_ms in 0..10 {
        log.append(&batch((300 * now_ms..).take(300).map(finished)), now_ms).unwrap();
    }
    let rows_read = "(SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class \
        WHERE relnamespace = '{s}'::regnamespace)";
    for call in CALLS {
        let sql = format!("SELECT {rows_read}, (SELECT count(*) FROM {{s}}.{call}), {rows_read}");
        let row = link.query(&sql, &[], wait).unwrap().remove(0);
        let [before, found, after] = [0, 1, 2].map(|column| row.get::<_, i64>(column));
        assert!(found > 0 && (1..100).contains(&(after - before)), "{call}: {}", after - before);
    }
}

#[test]
fn marks_are_visited_in_both_tables() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    let marked = |name: &str, open| {
        let summary = Summary { state: "working", label: format!("!{name}") };
        Change { open, summary, ..change(name) }
    };
    log.append(&batch([marked("a", false), marked("b", true), marked("c", false)]), 1).unwrap();
    let mut seen = Vec::new();
    let visit = &mut |name: &str, mark: &str| {
        seen.push(format!("{name}{mark}"));
        ControlFlow::Continue(())
    };
    assert!(log.reader().visit_marks(visit).unwrap());
    assert_eq!(seen, ["c!c", "b!b", "a!a"]);
}

#[test]
fn the_sample_of_a_finished_run_opens() {
    let bed = Bed::new();
    run(&bed.0, concat!(include_str!("format-1.sql"), include_str!("finished.sql")));
    let mut log = open(&bed.take());
    let entries = log.read("order-3").unwrap();
    let read = entries.iter().map(|it| (it.version, it.position, it.at_ms, it.body.as_str()));
    assert_eq!(
        Vec::from_iter(read),
        [
            (1, 105, 2_000, "{}"),
            (2, 106, 3_000, r#"{"kind":"done","branch":1}"#),
            (3, 107, 3_000, r#"{"kind":"done","branch":2}"#),
            (4, 108, 4_000, r#"{"kind":"decided","decision":"commit"}"#),
            (5, 111, 4_000, r#"{"kind":"finished"}"#),
        ]
    );
    assert_eq!(log.reader().marked("!old").unwrap().as_deref(), Some("order-3"));
    assert_eq!(log.reader().find_labelled("!#ann=", 9).unwrap()[0].name, "order-3");
    assert_eq!(log.prune(111, 9).unwrap(), 2);
}
