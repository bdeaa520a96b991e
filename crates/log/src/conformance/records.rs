//! Appends, reads and pruning.

use std::sync::Arc;

use super::{Engine, append, append_at, closed, open_names, opened, read, sorted, versions};
use crate::log::{Batch, Change, Entry, Log, LogError};

pub(super) fn check<L: Log>(engine: &mut Engine<'_, L>) {
    let checks = [
        a_new_log_is_empty,
        positions_are_consecutive_also_across_openings,
        a_batch_lands_in_its_order,
        bodies_and_names_come_back_as_they_were,
        the_index_of_open_streams_follows_the_last_change,
        a_stream_is_read_from_its_last_snapshot,
        long_streams_are_read_in_pages,
        many_streams_are_read_at_once,
        the_tail_is_in_the_order_of_the_log,
        every_owner_has_a_higher_epoch,
        pruning_takes_the_oldest_closed_and_never_an_open_stream,
        what_is_kept_is_neither_loaded_nor_pruned,
        pruning_frees_no_position,
        a_big_batch_lands_whole,
    ];
    for check in checks {
        check(engine);
    }
}

fn a_new_log_is_empty<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    assert_eq!(log.last_position(), 0);
    assert_eq!(open_names(&mut log), Vec::<String>::new());
    assert_eq!(read(&mut log, "nobody"), []);
    assert_eq!(log.append(&Batch::default(), 7).expect("append"), 1..1, "an empty batch");
    assert_eq!(log.tail(0, 10).expect("tail"), []);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 0);
}

fn positions_are_consecutive_also_across_openings<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    for turn in 0..5 {
        let before = turn * 3;
        assert_eq!(append(&mut log, [closed("a", 1), closed("b", 2)]), before + 3);
        assert_eq!(log.last_position(), before + 3);
        log = (engine.reopen)(log);
        assert_eq!(log.last_position(), before + 3, "after opening again");
    }
    let positions = |entries: Vec<Entry>| entries.iter().map(|e| e.position).collect::<Vec<_>>();
    assert_eq!(positions(read(&mut log, "a")), [1, 4, 7, 10, 13]);
    assert_eq!(positions(read(&mut log, "b")), [2, 3, 5, 6, 8, 9, 11, 12, 14, 15]);
}

fn a_batch_lands_in_its_order<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    append_at(&mut log, [closed("z", 2), closed("a", 1)], 1_000);
    append_at(&mut log, [closed("a", 2)], 2_000);
    let log = &mut (engine.reopen)(log);
    let places = |entries: Vec<Entry>| {
        entries.iter().map(|e| (e.position, e.version, e.at_ms)).collect::<Vec<_>>()
    };
    assert_eq!(places(read(log, "z")), [(1, 1, 1_000), (2, 2, 1_000)]);
    assert_eq!(places(read(log, "a")), [(3, 1, 1_000), (4, 2, 2_000), (5, 3, 2_000)]);
}

fn bodies_and_names_come_back_as_they_were<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    let long = format!("{{\"long\":\"{}\"}}", "x".repeat(1 << 20));
    let bodies = ["{}", r#"{"quote":"'\"\\ \u0000 %_"}"#, r#"{"é":"雪 🦀"}"#, long.as_str()];
    let names = ["plain", "it's \"quoted\"", "雪", "a_b%c", "Plain"];
    for name in names {
        let records = bodies.iter().map(|body| body.replace("{}", name)).collect();
        append(&mut log, [Change { records, ..closed(name, 1) }]);
    }
    let log = &mut (engine.reopen)(log);
    for name in names {
        let there: Vec<String> = read(log, name).into_iter().map(|entry| entry.body).collect();
        assert_eq!(there[0], name);
        assert_eq!(there[1..], bodies[1..]);
    }
}

fn the_index_of_open_streams_follows_the_last_change<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    append(&mut log, [opened("a", 1), opened("b", 1), closed("c", 1), opened("d", 1)]);
    append(&mut log, [closed("b", 1), opened("c", 1)]);
    append(&mut log, [opened("a", 1), closed("d", 2)]);
    let before = open_names(&mut log);
    assert_eq!(sorted(before.clone()), ["a", "c"]);
    let mut log = (engine.reopen)(log);
    assert_eq!(open_names(&mut log), before, "the same order after opening again");
    append(&mut log, [closed("a", 1), closed("c", 1)]);
    assert_eq!(open_names(&mut log), Vec::<String>::new());
}

fn a_stream_is_read_from_its_last_snapshot<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    append(&mut log, [opened("long", 3), closed("other", 1)]);
    append(&mut log, [Change { snapshot: true, ..opened("long", 2) }]);
    assert_eq!(versions(&mut log, "long"), [5], "the snapshot is the last of its change");
    append(&mut log, [opened("long", 2)]);
    let mut log = (engine.reopen)(log);
    assert_eq!(versions(&mut log, "long"), [5, 6, 7]);
    assert_eq!(versions(&mut log, "other"), [1], "other streams are as they were");
    append(&mut log, [Change { snapshot: true, ..closed("long", 1) }]);
    let mut log = (engine.reopen)(log);
    assert_eq!(versions(&mut log, "long"), [8]);
    append(&mut log, [Change { snapshot: true, ..closed("short", 1) }]);
    assert_eq!(versions(&mut log, "short"), [1], "a first record may be a snapshot");
}

fn long_streams_are_read_in_pages<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    for _ in 0..3 {
        append(&mut log, [opened("long", 4), closed("other", 1)]);
    }
    append(&mut log, [Change { snapshot: true, ..opened("long", 1) }, opened("long 2", 7)]);
    append(&mut log, [opened("long", 6)]);
    let mut log = (engine.reopen)(log);
    let all = read(&mut log, "long");
    assert_eq!(
        all.iter().map(|entry| entry.version).collect::<Vec<_>>(),
        [13, 14, 15, 16, 17, 18, 19]
    );
    for limit in [1, 2, 3, 6, 7, 8] {
        let (mut read, mut pages) = (Vec::<Entry>::new(), 0);
        loop {
            let page = log.page("long", read.last(), limit).expect("page");
            let is_last = page.len() < limit;
            read.extend(page);
            pages += 1;
            if is_last {
                break;
            }
        }
        assert_eq!((&read, pages), (&all, 7 / limit + 1), "{limit} at once");
    }
}

fn many_streams_are_read_at_once<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    append(&mut log, [opened("a", 5), closed("z", 1), opened("cut", 2)]);
    let mut log = (engine.reopen)(log);
    append(&mut log, [Change { snapshot: true, ..opened("cut", 2) }, closed("z", 1)]);
    let streams = ["z", "nobody", "a", "cut"].map(Arc::from);
    let pages = log.first_pages(&streams, 3).expect("first pages");
    let pages: Vec<_> = pages.into_iter().map(|page| page.expect("first page")).collect();
    assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [2, 0, 3, 1]);
    assert_eq!(pages, streams.map(|stream| log.page(&stream, None, 3).expect("page")));
    assert!(log.first_pages(&[], 3).expect("first pages").is_empty());
}

fn the_tail_is_in_the_order_of_the_log<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    assert_eq!(append(&mut log, [closed("b", 2), opened("a", 1)]), 3);
    append(&mut log, [closed("b", 1), Change { snapshot: true, ..opened("a", 2) }]);
    let mut log = (engine.reopen)(log);
    let mut tail = |after, limit| {
        let tail = log.tail(after, limit).expect("tail").into_iter();
        tail.map(|(name, entry)| (name.to_string(), entry.position)).collect::<Vec<_>>()
    };
    // The records of `a` before its snapshot are gone.
    let all = [("b", 1), ("b", 2), ("b", 4), ("a", 6)].map(|(name, at)| (name.to_owned(), at));
    assert_eq!(tail(0, 10), all);
    assert_eq!(tail(1, 2), all[1..3]);
    assert_eq!(tail(6, 10), []);
}

fn every_owner_has_a_higher_epoch<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    for _ in 0..3 {
        let before = log.epoch();
        append(&mut log, [closed("a", 1)]);
        log = (engine.reopen)(log);
        assert!(log.epoch() > before, "{} after {before}", log.epoch());
    }
}

fn what_is_kept_is_neither_loaded_nor_pruned<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    let kept = |name| Change { kept: true, ..closed(name, 1) };
    append(&mut log, [kept("idle"), closed("done", 1), kept("over")]);
    let mut log = (engine.reopen)(log);
    assert_eq!(open_names(&mut log), Vec::<String>::new());
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1);
    assert_eq!((versions(&mut log, "idle"), versions(&mut log, "done")), (vec![1], vec![]));
    append(&mut log, [closed("over", 1)]);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1, "it is not kept any more");
    assert_eq!((versions(&mut log, "idle"), versions(&mut log, "over")), (vec![1], vec![]));
}

fn pruning_takes_the_oldest_closed_and_never_an_open_stream<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    // The order of the log counts, not the clock, which goes back here.
    append_at(&mut log, [opened("working", 1), opened("late", 1), closed("first", 2)], 9_000);
    let second = append_at(&mut log, [closed("second", 1), closed("third", 1)], 2_000);
    let late = append_at(&mut log, [closed("late", 1)], 0);
    append_at(&mut log, [closed("new", 1)], 4_000);
    assert_eq!(log.prune(3, 10).expect("prune"), 0, "the last record of the first comes later");
    assert_eq!(log.prune(second, 2).expect("prune"), 2, "at most the limit");
    assert_eq!(versions(&mut log, "first"), [0; 0]);
    assert_eq!(versions(&mut log, "second"), [0; 0]);
    assert_eq!(versions(&mut log, "third"), [1]);
    let mut log = (engine.reopen)(log);
    assert_eq!(log.prune(second, 10).expect("prune"), 1, "late counts from its last change");
    assert_eq!(log.prune(late, 10).expect("prune"), 1);
    let mut log = (engine.reopen)(log);
    assert_eq!(versions(&mut log, "late"), [0; 0]);
    assert_eq!(versions(&mut log, "new"), [1]);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 1);
    assert_eq!(versions(&mut log, "working"), [1], "old, but open");
    assert_eq!(open_names(&mut log), ["working"]);
}

fn pruning_frees_no_position<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    append(&mut log, [closed("a", 3), closed("b", 2)]);
    assert_eq!(log.prune(u64::MAX, 10).expect("prune"), 2, "everything");
    assert_eq!(log.last_position(), 5);
    let mut log = (engine.reopen)(log);
    assert_eq!(log.last_position(), 5);
    assert_eq!(append(&mut log, [closed("a", 1)]), 6);
    let again = read(&mut log, "a");
    assert_eq!((again[0].position, again[0].version), (6, 1), "a name used again starts anew");
}

fn a_big_batch_lands_whole<L: Log>(engine: &mut Engine<'_, L>) {
    let mut log = (engine.fresh)();
    let name = |i: usize| format!("stream-{:05}", (i * 7919) % 5_000);
    append(&mut log, (0..5_000).map(|i| opened(&name(i), 1 + i % 3)));
    let mut log = (engine.reopen)(log);
    assert_eq!(open_names(&mut log).len(), 5_000);
    for i in 0..5_000 {
        assert_eq!(read(&mut log, &name(i)).len(), 1 + i % 3);
    }
}

/// A further check, for an engine that can make a new log with room for less than 16 MiB.
///
/// # Panics
/// If the engine fails it.
pub fn a_full_log_keeps_every_batch_whole_or_not_at_all<L: Log>(engine: Engine<'_, L>) {
    let mut log = (engine.fresh)();
    let body = format!("{{\"filling\":\"{}\"}}", "x".repeat(4_000));
    let mut acknowledged = 0;
    let refused = loop {
        assert!(acknowledged < 10_000, "it never runs full");
        let change = |name: &str| Change { records: vec![body.clone(); 8], ..opened(name, 1) };
        let mut batch = Batch::default();
        batch.push(change("a"));
        batch.push(change(&format!("b{acknowledged}")));
        match log.append(&batch, 1) {
            Ok(_) => acknowledged += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, LogError::Full { .. }), "it says what is wrong: {refused}");
    assert!(acknowledged > 0, "some batches fit");
    let mut log = (engine.reopen)(log);
    assert_eq!(log.last_position(), acknowledged * 16);
    assert_eq!(read(&mut log, "a").len() as u64, acknowledged * 8);
    assert_eq!(open_names(&mut log).len() as u64, 1 + acknowledged);
    assert_eq!(read(&mut log, &format!("b{acknowledged}")), [], "the refused batch");
}
