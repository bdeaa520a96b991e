//! Packs in a store: pages that end inside one, damage, and the stored format.

use std::iter;

use handfast_log::{Change, Entry, Log as _, LogError, transfer::LogItem};

use super::bed::{Bed, append, batch, change, count, open, run};

fn numbered(stream: &str, records: usize) -> Change {
    let records = (1..=records).map(|number| format!("{{\"kind\":\"done\",\"branch\":{number}}}"));
    Change { records: records.collect(), ..change(stream) }
}

#[test]
fn pages_tails_and_exports_have_each_record_of_a_pack_once() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    let long = numbered("long", 19);
    log.append(&batch([numbered("short", 2), long.clone()]), 5).unwrap();
    assert_eq!(count(&bed.0, "SELECT count(*) FROM {s}.record"), 4);
    let entry = |(version, body)| Entry { position: version + 2, version, at_ms: 5, body };
    let all: Vec<_> = (1..).zip(long.records).map(entry).collect();
    for limit in [1, 3, 8, 9] {
        let mut read = Vec::<Entry>::new();
        for expected in all.chunks(limit) {
            let page = log.page("long", read.last(), limit).unwrap();
            assert_eq!(page, expected);
            read.extend(page);
        }
    }
    for after in 0..=21 {
        let tail = log.tail(after, 3).unwrap();
        let positions = Vec::from_iter(tail.iter().map(|(_, entry)| entry.position));
        assert_eq!(positions, Vec::from_iter((after + 1..=21).take(3)));
    }
    let mut export = log.reader().export().unwrap();
    let items: Vec<_> = iter::from_fn(|| export.next().unwrap()).collect();
    let expected: Vec<_> = all.into_iter().map(LogItem::Record).collect();
    assert!(items.windows(expected.len()).any(|window| window == expected));
}

#[test]
fn a_damaged_pack_damages_only_its_stream() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    log.append(&batch([numbered("cut", 3), numbered("early", 3)]), 1).unwrap();
    append(&mut *log, "whole").unwrap();
    run(&bed.0, "UPDATE {s}.record SET body = substring(body FOR 9) WHERE position = 3");
    run(&bed.0, "UPDATE {s}.record SET version = 1 WHERE position = 6");
    let pages = log.first_pages(&["cut", "early", "whole"].map(Into::into), 10).unwrap();
    assert!(pages[..2].iter().all(|page| matches!(page, Err(LogError::DamagedStream { .. }))));
    assert_eq!(pages[2].as_ref().unwrap().len(), 1);
}

#[test]
fn the_sample_of_packs_opens() {
    let bed = Bed::new();
    run(&bed.0, include_str!("format-1.sql"));
    run(&bed.0, include_str!("packs.sql"));
    let entries = open(&bed.take()).read("order-1").unwrap();
    let read = entries.iter().map(|it| (it.version, it.position, it.at_ms, it.body.as_str()));
    assert_eq!(
        Vec::from_iter(read),
        [
            (3, 103, 1_000, r#"{"a":1}"#),
            (4, 104, 2_000, r#"{"b":2}"#),
            (5, 105, 3_000, r#"{"kind":"done","branch":1}"#),
            (6, 106, 3_000, r#"{"kind":"done","branch":2}"#),
            (7, 107, 4_000, r#"{"kind":"decided","decision":"commit"}"#),
            (8, 110, 4_000, r#"{"kind":"finished"}"#),
        ]
    );
}
