//! The log's suite, its stored format, and large logs.

use std::{iter, rc::Rc, time::Duration};

use handfast_log::{
    Change, Entry, ListQuery, Log as _, LogError, NodeLog,
    conformance::{Disk, node_conformance},
    sqlite::{AcceptedLoss, WALK_MAX},
    transfer::{Gap, Import, LogItem},
};
use handfast_storage::LogName;

use super::bed::{Bed, append, batch, change, count, open, run, versions};
use crate::log;

/// A store that the suite has for a while. Making a new one takes longer than most checks.
struct Lent(Rc<Bed>);

impl Disk for Lent {
    fn open(&self) -> Result<Box<dyn NodeLog>, LogError> {
        self.0.open()
    }

    fn import(&self) -> Result<Box<dyn Import<LogItem>>, LogError> {
        self.0.import()
    }
}

#[test]
fn the_log_passes_the_suite() {
    let mut beds: Vec<Rc<Bed>> = Vec::new();
    node_conformance(&mut || {
        if beds.iter().all(|bed| Rc::strong_count(bed) > 1) {
            beds.push(Rc::new(Bed::new()));
        }
        let bed = beds.iter().find(|bed| Rc::strong_count(bed) == 1).unwrap();
        let tables =
            ["record", "stream", "finished", "finished_label", "age", "held", "batch", "partition"];
        let empty = tables.map(|table| format!("DELETE FROM {{s}}.{table}; ")).concat();
        run(&bed.0, &(empty + "UPDATE {s}.meta SET epoch_floor = 0; SELECT {s}.add_partitions()"));
        Box::new(Lent(Rc::clone(bed)))
    });
}

#[test]
fn the_sample_of_format_1_opens() {
    let bed = Bed::new();
    run(&bed.0, include_str!("format-1.sql"));
    let mut log = open(&bed.take());
    assert_eq!((log.epoch(), log.id(), log.secret().unwrap()), (8, u64::MAX, [b's'; 32]));
    assert_eq!(log.accepted_loss(), Some(AcceptedLoss { epoch: 5, position: 100 }));
    assert_eq!(log.open_before().unwrap(), Duration::from_secs(9));
    assert_eq!(log.held().unwrap(), ["order-1"]);
    assert_eq!(log.open_streams().unwrap(), ["order-1".into()]);
    assert_eq!(log.reader().marked("!run").unwrap().as_deref(), Some("order-1"));
    let last = Entry { position: 104, version: 4, at_ms: 2_000, body: "{\"b\":2}".into() };
    assert_eq!(log.read("order-1").unwrap()[1], last);
    assert_eq!(log.aged(Duration::ZERO, Duration::from_secs(5)).unwrap(), 102);
    assert_eq!(log.prune(102, 10).unwrap(), 1);
    assert_eq!(append(&mut *log, "123456789").unwrap(), 105);
    // The check value of CRC-32 is 0xCBF43926.
    assert_eq!(
        count(&bed.0, "SELECT slot::bigint FROM {s}.stream WHERE name = '123456789'"),
        0x3926
    );
}

#[test]
fn the_logs_of_a_store_do_not_mix() {
    let bed = Bed::new();
    let tenure = bed.take();
    let (mut one, mut other) = (open(&tenure), log::open(&tenure, LogName::Locks).unwrap());
    let mut closed = Change { open: false, snapshot: true, ..change("a") };
    closed.summary.label = "!mark".into();
    append(&mut *one, "a").unwrap();
    other.append(&batch([closed]), 1).unwrap();
    assert_eq!(
        (one.reader().marked("!mark").unwrap(), other.open_streams().unwrap()),
        (None, vec![])
    );
    assert_eq!((one.prune(9, 9).unwrap(), other.prune(9, 9).unwrap()), (0, 1));
    assert_eq!(versions(&mut *one, "a"), [1]);
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.record"), 1);
}

#[test]
fn a_missing_record_damages_only_its_stream() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    for stream in ["first", "middle", "last", "whole"].repeat(3) {
        append(&mut *log, stream).unwrap();
    }
    run(&bed.0, "DELETE FROM {s}.record WHERE position IN (1, 6, 11)");
    let names = ["first", "middle", "last", "whole"].map(Into::into);
    let pages = log.first_pages(&names, 10).unwrap();
    assert!(pages[..3].iter().all(|page| matches!(page, Err(LogError::DamagedStream { .. }))));
    assert_eq!(pages[3].as_ref().unwrap().len(), 3);
    let mut export = log.reader().export().unwrap();
    let error = iter::from_fn(|| export.next().transpose()).find_map(Result::err).unwrap();
    assert!(error.to_string().contains("the log of transactions in the store"), "{error}");
}

#[test]
fn a_large_log_is_listed_in_bounded_pages_and_moves_whole() {
    let (bed, to) = (Bed::new(), Bed::new());
    let mut log = open(&bed.take());
    let closed = |number| Change { open: false, ..change(&format!("n{number}")) };
    append(&mut *log, "rare").unwrap();
    log.append(&batch((0..WALK_MAX).map(closed)), 1).unwrap();
    let reader = log.reader();
    let list = |query: ListQuery| reader.list(&ListQuery { limit: 5, ..query }).unwrap();
    let failed = ListQuery { states: vec!["failed".into()], ..ListQuery::default() };
    let page = list(failed.clone());
    assert_eq!((page.lines, page.next), (vec![], Some(2)));
    assert_eq!(list(ListQuery { before: page.next, ..failed }).next, None);
    let old = ListQuery { prefix: Some("n1".into()), before: Some(4), limit: 5, ..<_>::default() };
    let scanned = reader.scan(&old).unwrap().unwrap();
    assert_eq!((&*scanned.lines[0].name, scanned.lines.len(), scanned.next), ("n1", 1, None));
    let page = list(ListQuery { prefix: Some("r".into()), ..ListQuery::default() });
    assert_eq!((&*page.lines[0].name, page.next), ("rare", None));

    let mut export = reader.export().unwrap();
    let mut items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    let mut import = to.import().unwrap();
    items.iter().for_each(|item| import.add(item.clone()).unwrap());
    import.finish(Gap::None).unwrap();
    let mut export = to.open().unwrap().reader().export().unwrap();
    let mut moved: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    for items in [&mut items, &mut moved] {
        items.retain(|item| !matches!(item, LogItem::Head(_)));
        // Each stream is followed by its one record, and streams come in no particular order.
        items.as_chunks_mut::<2>().0.sort_by_key(|[_, record]| match record {
            LogItem::Record(entry) => entry.position,
            other => panic!("{other:?}"),
        });
    }
    assert!(items.len() as u64 == 2 * WALK_MAX + 2 && moved == items);
}

#[test]
fn an_import_refuses_a_position_twice_and_leaves_a_log_that_does_not_open() {
    let (bed, to) = (Bed::new(), Bed::new());
    let mut log = open(&bed.take());
    append(&mut *log, "a").unwrap();
    let mut export = log.reader().export().unwrap();
    let items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    let mut import = to.import().unwrap();
    for mut item in items.iter().chain(&items[1..]).cloned().enumerate() {
        if let (3, LogItem::Stream(head)) = &mut item {
            head.name = "b".into();
        }
        import.add(item.1).unwrap();
    }
    assert!(import.finish(Gap::None).unwrap_err().to_string().contains("position 1 twice"));
    assert!(to.open().map(drop).unwrap_err().to_string().contains("is not finished"));
}

#[test]
fn an_idle_log_does_not_grow() {
    let (bed, hour) = (Bed::new(), Duration::from_secs(3_600));
    let mut log = open(&bed.take());
    append(&mut *log, "a").unwrap();
    for _ in 0..10 {
        assert_eq!(log.aged(hour, 20 * hour).unwrap(), 0);
    }
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.age"), 1);
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.batch WHERE partition = 1"), 2);
    assert_eq!(log.aged(11 * hour, 20 * hour).unwrap(), 1);
}

#[test]
fn each_mark_is_visited_once_across_pages() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    log.append(&batch((0..17_000).map(|number| change(&format!("n{number}")))), 1).unwrap();
    run(&bed.0, "UPDATE {s}.stream SET mark = nullif(name, 'n7')");
    let mut seen = Vec::new();
    let is_whole = log.reader().visit_marks(&mut |name, mark| {
        assert_eq!(name, mark);
        seen.push(name.to_owned());
        std::ops::ControlFlow::Continue(())
    });
    assert!(is_whole.unwrap());
    assert_eq!(seen.len(), 16_999);
    assert_eq!(seen.iter().collect::<std::collections::BTreeSet<_>>().len(), 16_999);
}

#[test]
fn more_open_streams_than_a_page_are_each_visited_once() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    let one = |number| Change { open: number != 7, ..change(&format!("n{number}")) };
    log.append(&batch((0..17_000).map(one)), 1).unwrap();
    let mut names = Vec::new();
    log.visit_open(&mut |line| names.push(line.name.into())).unwrap();
    names.sort();
    assert!(names.len() == 16_999 && log.open_streams().unwrap() == names);
}
