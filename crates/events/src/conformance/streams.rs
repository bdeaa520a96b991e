//! Streams: reading, listing, closing, cutting.

use super::{
    Opener, Run, append, change, close, conflicts, cut, event, expects, query, read_all,
    read_stream, tagged, try_append, versions, with_id,
};
use crate::store::{
    Append, Check, Conflict, Event, Expect, Found, From, Part, Store, Stream, Streams, Version,
};

pub const CHECKS: &[Run] = &[
    a_stream_is_read_up_and_down_in_pages,
    streams_are_listed_in_pages,
    a_closed_stream_takes_nothing,
    a_cut_stream_begins_later,
    a_deleted_stream_can_begin_anew,
    deleted_events_are_found_by_nobody,
    the_id_of_a_deleted_event_is_refused_for_another_one,
    changes_need_a_stream_and_come_after_events,
];

fn a_stream_is_read_up_and_down_in_pages(stores: &mut dyn Opener) {
    let before = &mut |store: &dyn Store| {
        for _ in 0..40 {
            append(store, vec![event("a", "X"), event("b", "X"), event("a", "X")]);
        }
    };
    stores.reopened(before, &mut |store| {
        append(store, vec![event("a", "X")]);
        let state = Stream { first: 1, last: 81, is_closed: false };
        let up = |from: Version, to: Version| (from..=to).collect::<Vec<_>>();
        let down = |from: Version, to: Version| (to..=from).rev().collect::<Vec<_>>();
        let cases = [
            (From::Up(0), 100, up(1, 81)),
            (From::Up(1), 5, up(1, 5)),
            (From::Up(80), 5, up(80, 81)),
            (From::Up(82), 5, vec![]),
            (From::Down(Version::MAX), 100, down(81, 1)),
            (From::Down(Version::MAX), 3, down(81, 79)),
            (From::Down(2), 3, down(2, 1)),
            (From::Down(0), 3, vec![]),
            (From::Up(1), 0, vec![]),
        ];
        for (from, limit, versions) in cases {
            assert_eq!(read_stream(store, "a", from, limit), (state, versions), "{from:?} {limit}");
        }
        let none = Stream { first: 1, last: 0, is_closed: false };
        assert_eq!(read_stream(store, "nobody", From::Up(1), 5), (none, vec![]));
        assert_eq!(versions(store, "b", From::Up(39)), [39, 40]);
    });
}

fn list(store: &dyn Store, prefix: &str) -> Vec<String> {
    let all = [1, 2, 100].map(|limit| {
        let (mut names, mut after) = (Vec::new(), String::new());
        loop {
            let Streams { streams, next } = store.streams(prefix, &after, limit).expect("streams");
            assert!(streams.len() <= limit);
            for (name, stream) in streams {
                assert_eq!(stream, read_stream(store, &name, From::Up(1), 0).0);
                names.push(name);
            }
            match next {
                Some(next) => after = next,
                None => return names,
            }
        }
    });
    assert!(all[0] == all[1] && all[1] == all[2], "{all:?}");
    all[2].clone()
}

fn streams_are_listed_in_pages(stores: &mut dyn Opener) {
    let names = ["order", "order-1", "order-10", "order-2", "orders", "zebra", "Äpfel"];
    let before = &mut |store: &dyn Store| {
        for name in ["orders", "order-2", "zebra", "order", "order-10", "Äpfel", "order-1"] {
            append(store, vec![event(name, "X"); 3]);
        }
        assert_eq!(list(store, ""), names);
    };
    stores.reopened(before, &mut |store| {
        append(store, vec![event("order-1", "X"), event("a", "X")]);
        assert_eq!(list(store, "")[1..], names);
        assert_eq!(list(store, "order"), names[..5]);
        assert_eq!(list(store, "order-"), names[1..4]);
        assert_eq!(list(store, "order-1"), names[1..3]);
        assert_eq!(list(store, "Ä"), names[6..]);
        assert_eq!(list(store, "none"), [""; 0]);
        change(store, vec![cut("order-1", Version::MAX), cut("orders", 2)]);
        assert_eq!(list(store, "order"), ["order", "order-10", "order-2", "orders"]);
        let page = store.streams("", "order-2", 1).expect("streams");
        assert_eq!(
            page.streams,
            [("orders".into(), Stream { first: 2, last: 3, is_closed: false })]
        );
    });
}

fn a_closed_stream_takes_nothing(stores: &mut dyn Opener) {
    let before = &mut |store: &dyn Store| {
        append(store, vec![event("a", "X")]);
        change(store, vec![close("a")]);
        change(store, vec![close("a")]);
    };
    stores.reopened(before, &mut |store| {
        let closed = Stream { first: 1, last: 1, is_closed: true };
        let events = vec![event("b", "X"), event("a", "X")];
        let refused = conflicts(try_append(store, Append { events, ..Append::default() }));
        assert_eq!(refused, [Conflict { part: Part::Event(1), found: Found::Stream(closed) }]);
        assert_eq!(read_stream(store, "a", From::Up(1), 9), (closed, vec![1]));
        assert_eq!(store.last_position(), 1);
    });
}

fn a_cut_stream_begins_later(stores: &mut dyn Opener) {
    let before = &mut |store: &dyn Store| {
        append(store, vec![event("a", "X"); 9]);
        append(store, vec![event("b", "X")]);
        change(store, vec![cut("a", 4)]);
        assert_eq!(versions(store, "a", From::Up(1)), [4, 5, 6, 7, 8, 9]);
        let changes = vec![cut("a", 11)];
        let found = Found::Stream(Stream { first: 4, last: 9, is_closed: false });
        let beyond = conflicts(try_append(store, Append { changes, ..Append::default() }));
        assert_eq!(beyond, [Conflict { part: Part::Change(0), found }]);
        change(store, vec![cut("a", 2)]);
        change(store, vec![cut("a", 8)]);
    };
    stores.reopened(before, &mut |store| {
        let state = Stream { first: 8, last: 9, is_closed: false };
        assert_eq!(read_stream(store, "a", From::Up(1), 9), (state, vec![8, 9]));
        assert_eq!(versions(store, "a", From::Down(9)), [9, 8]);
        let places = [(8, "a".into(), 8), (9, "a".into(), 9), (10, "b".into(), 1)];
        assert_eq!(read_all(store), places);
        let checks = vec![expects("a", Expect::Version(9))];
        let events = vec![event("a", "X")];
        let receipt = try_append(store, Append { checks, events, changes: vec![] });
        assert_eq!(receipt.expect("append").versions, [10]);
    });
}

fn a_deleted_stream_can_begin_anew(stores: &mut dyn Opener) {
    let expect = |expect| Append { checks: vec![expects("a", expect)], ..Append::default() };
    let before = &mut |store: &dyn Store| {
        append(store, vec![event("a", "X"); 3]);
        change(store, vec![cut("a", Version::MAX)]);
    };
    stores.reopened(before, &mut |store| {
        let deleted = Stream { first: 4, last: 3, is_closed: false };
        assert_eq!(read_stream(store, "a", From::Up(1), 9), (deleted, vec![]));
        assert_eq!(read_all(store), []);
        for wrong in [Expect::Exists, Expect::Version(3)] {
            let conflict = Conflict { part: Part::Check(0), found: Found::Stream(deleted) };
            assert_eq!(conflicts(try_append(store, expect(wrong))), [conflict]);
        }
        let anew = Append { events: vec![event("a", "X")], ..expect(Expect::None) };
        let receipt = try_append(store, anew).expect("append");
        assert_eq!((receipt.first, receipt.versions), (4, vec![4]));
        assert_eq!(versions(store, "a", From::Up(1)), [4]);
    });
}

fn deleted_events_are_found_by_nobody(stores: &mut dyn Opener) {
    let one = || with_id("one", tagged("a", "X", &["t"]));
    let before = &mut |store: &dyn Store| {
        append(store, vec![one(), with_id("two", tagged("a", "X", &["t"]))]);
        append(store, vec![event("b", "Y")]);
        change(store, vec![cut("a", Version::MAX)]);
    };
    stores.reopened(before, &mut |store| {
        let checks = vec![
            Check::Nothing { query: query(&["X"], &[]), after: 0 },
            Check::Nothing { query: query(&[], &["t"]), after: 0 },
        ];
        try_append(store, Append { checks, ..Append::default() }).expect("nothing is found");
        // Otherwise a late repetition would bring back what was deleted.
        assert!(append(store, vec![one()]).is_repeated);
        assert_eq!(store.last_position(), 3);
    });
}

fn the_id_of_a_deleted_event_is_refused_for_another_one(stores: &mut dyn Opener) {
    let one = || with_id("one", tagged("old", "X", &["t"]));
    let refuses_others = |store: &dyn Store| {
        for (other, position) in [
            (Event { stream: "b".into(), ..one() }, 1),
            (Event { event_type: "Y".into(), ..one() }, 1),
            (Event { tags: Vec::new(), ..one() }, 1),
            (Event { data: vec![7], ..one() }, 1),
            (with_id("2", event("b", "X")), 2),
        ] {
            let append = Append { events: vec![other], ..Append::default() };
            let taken = Conflict { part: Part::Event(0), found: Found::Id(position) };
            assert_eq!(conflicts(try_append(store, append)), [taken]);
        }
        assert!(append(store, vec![one(), with_id("2", event("a", "X"))]).is_repeated);
    };
    let before = &mut |store: &dyn Store| {
        // The second one is as short as an event can be.
        append(store, vec![one(), with_id("2", event("a", "X"))]);
        change(store, vec![cut("old", Version::MAX), cut("a", Version::MAX)]);
        refuses_others(store);
    };
    stores.reopened(before, &mut |store| refuses_others(store));
}

fn changes_need_a_stream_and_come_after_events(stores: &mut dyn Opener) {
    let store = stores.fresh();
    let changes = vec![close("a"), cut("b", 1)];
    let refused = conflicts(try_append(&*store, Append { changes, ..Append::default() }));
    let none = Found::Stream(Stream { first: 1, last: 0, is_closed: false });
    let missing = |index| Conflict { part: Part::Change(index), found: none.clone() };
    assert_eq!(refused, [missing(0), missing(1)]);
    let events = vec![event("a", "X"); 3];
    let changes = vec![cut("a", 3), close("a")];
    let receipt = try_append(&*store, Append { events, changes, checks: vec![] });
    assert_eq!(receipt.expect("append").versions, [1, 2, 3]);
    let state = Stream { first: 3, last: 3, is_closed: true };
    assert_eq!(read_stream(&*store, "a", From::Up(1), 9), (state, vec![3]));
}
