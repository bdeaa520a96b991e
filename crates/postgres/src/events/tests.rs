//! The tables and the documents on a real server.

mod bed;
mod keys;

use std::{cell::RefCell, sync::Arc};

use handfast_events::{
    Store,
    conformance::{self, Home, conformance, node_conformance},
    query::{Filter, Item, Query},
    store::{Append, Command, Event, Position},
    tables::{
        Changes, EventRow, EventScan, Head, Keys, MemoryTables, PageSize, Row, StreamRow,
        TableStore, Tables, compare_with_engine,
    },
};
use handfast_log::{Documents, LogError};
use handfast_storage::{Collection, StoreName};

use self::bed::{Bed, run, take_over};
use super::EventTables;
use crate::documents::TableDocuments;

/// A call of the tables, and its error.
type Call<'a> = &'a dyn Fn(&EventTables) -> Option<LogError>;

fn homes(bed: &Arc<Bed>) -> impl FnMut() -> Box<dyn Home> {
    || Box::new(bed.place(StoreName::Events))
}

fn event(stream: &str, data: &[u8]) -> Event {
    Event { stream: stream.into(), event_type: "X".into(), data: data.into(), ..Event::default() }
}

fn append(store: &dyn Store, events: Vec<Event>) -> Position {
    store.carry_out(Command::Append(Append { events, ..Append::default() }), 1).unwrap().first
}

/// Writes the events from position 1 on, with their positions as their versions.
fn fill(tables: &dyn Tables, events: impl Iterator<Item = Event>) {
    let row = |(position, event)| EventRow {
        position,
        version: position,
        // Half of the times have their highest bit set.
        at_ms: (1 << 63) - 20 + position / 3,
        event: Some(event),
        ..EventRow::default()
    };
    let events: Vec<_> = (1..).zip(events).map(row).collect();
    let head = Head { position: events.len() as u64, ..Head::default() };
    tables.write(&Changes { head: Some(head), events, ..Changes::default() }).unwrap();
}

/// The positions on each page of a scan.
fn pages(tables: &dyn Tables, mut scan: EventScan<'_>) -> Vec<Vec<Position>> {
    let mut pages = Vec::new();
    while !scan.positions.is_empty() {
        let page = tables.events(&scan).unwrap();
        assert!(scan.positions.contains(&page.looked) && page.rows.len() <= scan.size.rows);
        scan.positions = match scan.is_down {
            true => *scan.positions.start()..=page.looked - 1,
            false => page.looked + 1..=*scan.positions.end(),
        };
        pages.push(page.rows.iter().map(|row| row.position).collect());
    }
    pages
}

fn filter(prefix: &str, items: &[(&[&str], &[&str])]) -> Filter {
    let texts = |names: &[&str]| names.iter().map(ToString::to_string).collect();
    let items = items.iter().map(|item| Item { types: texts(item.0), tags: texts(item.1) });
    Filter { prefix: prefix.into(), query: Query { items: items.collect() } }
}

#[test]
fn the_tables_conform() {
    let Some(bed) = Bed::new() else { return };
    let last = RefCell::new(bed.place(StoreName::Events));
    let open = || TableStore::open(last.borrow().tables()).unwrap();
    conformance(conformance::Engine {
        fresh: &mut || {
            last.replace(bed.place(StoreName::Events));
            open()
        },
        reopen: &mut |_deposed| open(),
    });
}

#[test]
fn the_tables_can_run_a_node() {
    let Some(bed) = Bed::new() else { return };
    node_conformance(&mut homes(&bed));
}

#[test]
fn the_tables_answer_as_the_engine_does() {
    let Some(bed) = Bed::new() else { return };
    compare_with_engine(&mut homes(&bed), tempfile::tempdir().unwrap().path(), 1, 45);
}

#[test]
fn long_scans_find_what_the_tables_in_memory_find() {
    const LAST: u64 = 21_000;
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    let (tables, model) = (place.tables(), MemoryTables::default().take_over());
    let nth = |n: u64| {
        let tags = [(n % 2 == 1, "odd"), (n % 5_000 == 1, "rare"), (n.is_multiple_of(2), "even")];
        Event {
            event_type: ["A", "B", "C"][n as usize % 3].into(),
            tags: tags.iter().filter(|tag| tag.0).map(|tag| tag.1.into()).collect(),
            ..event(if matches!(n, 1 | 1_000 | 20_000 | 20_001 | LAST) { "few" } else { "s" }, b"")
        }
    };
    fill(&tables, (1..=LAST).map(nth));
    fill(&model, (1..=LAST).map(nth));
    let cases = [
        (filter("f", &[]), 2),
        (filter("f", &[(&["A", "B"], &[])]), 7),
        (filter("", &[(&["A", "B", "C"], &["odd", "rare"])]), 1),
        (filter("", &[(&[], &["even", "odd"]), (&[], &["rare"])]), 6),
        (filter("", &[(&["A"], &["even"]), (&["B"], &["rare"])]), 6),
    ];
    for ((filter, most), is_down) in cases.iter().flat_map(|case| [(case, false), (case, true)]) {
        let size = PageSize { rows: 1_000, bytes: 1 };
        let scan = EventScan { positions: 1..=LAST, is_down, filter, size, needs_data: true };
        let found = pages(&tables, scan.clone());
        assert_eq!(found.concat(), pages(&model, scan).concat(), "{filter:?}");
        assert!(found.len() <= *most, "{} pages for {filter:?}", found.len());
    }
    for at_ms in [0, (1 << 63) - 19, 1 << 63, (1 << 63) + 4_000, u64::MAX] {
        for range in [1..=LAST, 70..=70, 500..=1 << 50] {
            let wanted = model.last_before(at_ms, range.clone()).unwrap();
            assert_eq!(tables.last_before(at_ms, range).unwrap(), wanted, "before {at_ms}");
        }
    }
}

#[test]
fn a_page_ends_with_the_row_that_fills_it() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Schemas);
    let tables = place.tables();
    // PostgreSQL compresses these, but their whole length counts.
    let large =
        Event { metadata: vec![1; 30_000], sealed: vec![2; 30_000], ..event("s", &[0; 40_000]) };
    fill(&tables, std::iter::repeat_n(large, 5));
    for (bytes, wanted) in [(1, 1), (200_000, 2), (200_001, 3)] {
        let size = PageSize { rows: 10, bytes };
        assert_eq!(tables.stream_events("s", 1..=5, true, size).unwrap().len(), wanted);
        for filter in [&filter("", &[]), &filter("", &[(&["X"], &[])])] {
            let scan =
                EventScan { positions: 1..=5, is_down: false, filter, size, needs_data: true };
            assert_eq!(pages(&tables, scan), Vec::from_iter([1, 2, 3, 4, 5].chunks(wanted)));
        }
    }
}

#[test]
fn names_hold_any_unicode_and_are_ordered_by_bytes() {
    let Some(bed) = Bed::in_database(Some("ENCODING LATIN1 LOCALE 'C'")) else { return };
    let place = bed.place(StoreName::Retention);
    let longest: String = (0..64).filter_map(|n| char::from_u32(0x10ffff - 977 * n)).collect();
    let mut names = ["a", "B", "ä", "a b", "NULL", r#"{s}'"\,%_"#, "日本", "日本語", &longest];
    let named = |name: &str| Event {
        id: Some(name.into()),
        event_type: name.into(),
        tags: vec![name.into(), "t".into(), name.into()],
        time: "2026-01-01T00:00:00Z".into(),
        ..event(name, b"\0\xff")
    };
    append(&*place.store(), names.map(named).into());
    let (tables, size) = (place.tables(), PageSize { rows: 99, bytes: 999 });
    for name in names {
        let filter = &filter(name, &[(&[name], &[name, "t"])]);
        let scan = EventScan { positions: 1..=9, is_down: false, filter, size, needs_data: true };
        let found = tables.events(&scan).unwrap().rows.into_iter().map(|row| row.event.unwrap());
        assert_eq!(Vec::from_iter(found), [named(name)]);
    }
    let listed = |prefix, after| -> Vec<_> {
        let rows = tables.streams(prefix, after, 99).unwrap();
        rows.into_iter().map(|row: StreamRow| row.name).collect()
    };
    names.sort_unstable();
    assert_eq!(listed("", ""), names);
    assert_eq!(listed("日本", "a"), ["日本", "日本語"]);
    assert_eq!(listed("日本", "日本"), ["日本語"]);
}

#[test]
fn erasing_leaves_no_name_and_no_data_in_the_rows() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    let tables = place.tables();
    let tagged =
        Event { tags: vec!["t".into(), "t".into()], id: Some("i".into()), ..event("s", b"x") };
    fill(&tables, std::iter::repeat_n(tagged, 3));
    let (head, erase) = (tables.start().unwrap().head, vec![("s".into(), 1..3)]);
    tables.write(&Changes { head, erase, ..Changes::default() }).unwrap();
    let erased =
        "event WHERE num_nonnulls(stream, id, type, tags, time, data, metadata, sealed) = 0";
    assert_eq!([erased, "event_term", "event_head"].map(|rows| place.count(rows)), [2, 2, 1]);
    assert!(tables.bytes() > 0);
}

#[test]
fn the_stores_are_separate_and_their_old_owner_is_refused() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    let tenure = take_over(&place.database);
    for (count, name) in (1..).zip(StoreName::ALL) {
        let tables = EventTables::open(&tenure, name).unwrap();
        assert!(!tables.exists());
        let store = TableStore::open(tables).unwrap();
        assert_eq!(append(&store, vec![event("s", b""); count]), 1);
    }
    let (size, filter) = (PageSize { rows: 9, bytes: 9 }, &Filter::default());
    let scan = EventScan { positions: 1..=1, is_down: false, filter, size, needs_data: true };
    let calls: [Call<'_>; 8] = [
        &|tables| tables.start().err(),
        &|tables| tables.load(&Keys::default()).err(),
        &|tables| tables.write(&Changes::default()).err(),
        &|tables| tables.events(&scan).err(),
        &|tables| tables.stream_events("none", 1..=1, false, size).err(),
        &|tables| tables.streams("none", "", 1).err(),
        &|tables| tables.last_before(1, 1..=1).err(),
        &|tables| tables.snapshot().err(),
    ];
    for ((count, name), call) in (1..).zip(StoreName::ALL).cycle().zip(calls) {
        let tables = EventTables::open(&take_over(&place.database), name).unwrap();
        assert!(tables.exists());
        assert_eq!(tables.streams("", "", 9).unwrap()[0].state.last, count);
        take_over(&place.database);
        assert!(matches!(call(&tables), Some(LogError::Deposed { .. })));
    }
}

#[test]
fn a_snapshot_has_every_page_of_its_moment() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    let tables = place.tables();
    fill(&tables, std::iter::repeat_n(event("s", b""), 2_500));
    let write_tokens = |token| {
        let tokens = (0..2_500).map(|n| (format!("{n:04}"), token)).collect();
        let head = tables.start().unwrap().head;
        tables.write(&Changes { head, tokens, ..Changes::default() }).unwrap();
    };
    write_tokens(u64::MAX);
    let mut snapshot = tables.snapshot().unwrap();
    write_tokens(1);
    assert_eq!(snapshot.estimate(), 5_000);
    for position in 1..=2_500 {
        assert!(matches!(snapshot.next(), Ok(Some(Row::Event(row))) if row.position == position));
    }
    for n in 0..2_500 {
        assert_eq!(snapshot.next().unwrap(), Some(Row::Token(format!("{n:04}"), u64::MAX)));
    }
    assert_eq!(snapshot.next().unwrap(), None);
}

#[test]
fn positions_skip_ahead_after_an_accepted_loss() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    for (least, first) in [(1_u64 << 40, (1 << 40) + 1), (0, (1 << 40) + (1 << 24) + 2)] {
        run(&place.database, &format!("SELECT {{s}}.skip_events({least})"));
        assert_eq!(append(&*place.store(), vec![event("s", b"")]), first);
    }
}

#[test]
fn documents_are_kept_apart_and_fenced() {
    let Some(bed) = Bed::new() else { return };
    let place = bed.place(StoreName::Events);
    let tenure = take_over(&place.database);
    let all = Vec::from_iter(TableDocuments::open_all(&tenure).unwrap().into_values());
    for documents in &all {
        assert_eq!(documents.get("a").unwrap(), None);
        for (name, content) in [("a", &b"old"[..]), ("a", b"\0\xff"), ("B", b""), ("c", b"")] {
            documents.put(name, content).unwrap();
            assert_eq!(documents.get(name).unwrap().as_deref(), Some(content));
        }
        documents.remove("c").unwrap();
        assert_eq!(documents.names("", usize::MAX).unwrap(), ["B", "a"]);
        assert_eq!(documents.names("", 1).unwrap(), ["B"]);
        assert_eq!(documents.names("B", 9).unwrap(), ["a"]);
        assert!(documents.put("a/b", b"").is_err());
    }
    take_over(&place.database);
    assert!(matches!(all[0].remove("a"), Err(LogError::Deposed { .. })));
    assert!(matches!(all[1].get("a"), Err(LogError::Deposed { .. })));
    assert_eq!(place.count("document"), 2 * Collection::ALL.len() as i64);
}
