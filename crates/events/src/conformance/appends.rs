//! Appends and their conditions.

use super::{
    Opener, Run, append, conflicts, event, expects, query, read_all, strings, tagged, try_append,
    with_id,
};
use crate::{
    limits::{EVENT_BYTES_MAX, EVENTS_MAX},
    store::{
        Append, Check, Conflict, Event, Expect, Found, From, Part, Receipt, Refusal, Store, Stream,
    },
};

pub const CHECKS: &[Run] = &[
    a_new_store_is_empty,
    positions_and_versions_are_consecutive_also_across_openings,
    events_come_back_as_they_were,
    expectations_are_what_they_say,
    all_failed_checks_are_named_and_nothing_is_appended,
    a_query_must_find_nothing_after_its_position,
    an_id_makes_an_append_idempotent,
    an_id_belongs_to_one_event,
    a_newer_token_fences_older_ones_off,
    what_breaks_a_limit_is_refused,
    a_big_append_lands_whole,
];

fn a_new_store_is_empty(stores: &mut dyn Opener) {
    let store = stores.fresh();
    assert_eq!(store.last_position(), 0);
    assert_eq!(read_all(&*store), []);
    assert_eq!(store.prepared().expect("prepared"), []);
    assert_eq!(store.position_before(u64::MAX).expect("position"), 0);
    assert_eq!(append(&*store, vec![]), Receipt::default(), "nothing is appended");
}

fn positions_and_versions_are_consecutive_also_across_openings(stores: &mut dyn Opener) {
    let first = |store: &dyn Store| {
        let receipt = append(store, vec![event("a", "X"), event("b", "X"), event("a", "X")]);
        assert_eq!((receipt.first, receipt.versions), (1, vec![1, 1, 2]));
        assert_eq!(append(store, vec![event("b", "X")]).first, 4);
    };
    stores.reopened(&mut { first }, &mut |store| {
        assert_eq!(store.last_position(), 4);
        let receipt = append(store, vec![event("a", "X"), event("c", "X")]);
        assert_eq!((receipt.first, receipt.versions), (5, vec![3, 1]));
        let places = [("a", 1), ("b", 1), ("a", 2), ("b", 2), ("a", 3), ("c", 1)];
        let places = (1..).zip(places).map(|(at, (stream, version))| (at, stream.into(), version));
        assert_eq!(read_all(store), places.collect::<Vec<_>>());
    });
}

fn events_come_back_as_they_were(stores: &mut dyn Opener) {
    let texts = ["plain", "it's \"quoted\"", "雪 🦀", "a_b%c\\", "Plain", " ", "s", "-1"];
    let events: Vec<Event> = (texts.iter().enumerate())
        .map(|(index, text)| Event {
            stream: text.to_string(),
            id: Some(format!("{text} {index}")),
            event_type: text.to_string(),
            tags: strings(&texts[..index]),
            data: (0..=255).cycle().take(index * 700).collect(),
            metadata: text.as_bytes().to_vec(),
            schema: text.len() as u32 % 3,
            sealed: text.bytes().skip(2).collect(),
            time: "2019-03-01T14:30:00+01:00".into(),
        })
        .collect();
    stores.reopened(&mut |store| drop(append(store, events.clone())), &mut |store| {
        for (position, event) in (1..).zip(&events) {
            let mut found = Vec::new();
            let read = store.read_stream(&event.stream, From::Up(1), 9, &mut |there| {
                assert_eq!((there.position, there.version, there.at_ms), (position, 1, 1_000));
                found.push(Event {
                    stream: there.stream.into(),
                    id: there.id.map(Into::into),
                    event_type: there.event_type.into(),
                    tags: strings(&there.tags),
                    data: there.data.into(),
                    metadata: there.metadata.into(),
                    schema: there.schema,
                    sealed: there.sealed.into(),
                    time: there.time.into(),
                });
                std::ops::ControlFlow::Continue(())
            });
            assert_eq!(read.expect("read"), Stream { first: 1, last: 1, is_closed: false });
            assert_eq!(found, std::slice::from_ref(event));
        }
    });
}

fn expectations_are_what_they_say(stores: &mut dyn Opener) {
    let store = stores.fresh();
    append(&*store, vec![event("two", "X"), event("two", "X")]);
    let cases = [
        ("two", Expect::Any, true),
        ("two", Expect::Exists, true),
        ("two", Expect::None, false),
        ("two", Expect::Version(0), false),
        ("two", Expect::Version(1), false),
        ("two", Expect::Version(2), true),
        ("two", Expect::Version(3), false),
        ("new", Expect::Any, true),
        ("new", Expect::Exists, false),
        ("new", Expect::None, true),
        ("new", Expect::Version(0), true),
        ("new", Expect::Version(1), false),
    ];
    for (stream, expect, is_met) in cases {
        let checks = vec![expects(stream, expect)];
        let result = try_append(&*store, Append { checks, ..Append::default() });
        if is_met {
            assert!(result.is_ok(), "{stream} {expect:?}: {result:?}");
            continue;
        }
        let last = if stream == "two" { 2 } else { 0 };
        let found = Found::Stream(Stream { first: 1, last, is_closed: false });
        assert_eq!(conflicts(result), [Conflict { part: Part::Check(0), found }], "{expect:?}");
    }
}

fn all_failed_checks_are_named_and_nothing_is_appended(stores: &mut dyn Opener) {
    let store = stores.fresh();
    append(&*store, vec![event("a", "X"), tagged("b", "Y", &["t"])]);
    let nothing = |types, after| Check::Nothing { query: query(types, &[]), after };
    let checks = vec![
        expects("a", Expect::Version(1)),
        expects("a", Expect::None),
        nothing(&["Y"], 0),
        nothing(&["Y"], 2),
        expects("b", Expect::Version(7)),
    ];
    let events = vec![event("a", "X"), event("c", "X")];
    let failed = conflicts(try_append(&*store, Append { checks, events, changes: vec![] }));
    let one = Found::Stream(Stream { first: 1, last: 1, is_closed: false });
    let found = [(1, one.clone()), (2, Found::Event(2)), (4, one)];
    let found = found.map(|(index, found)| Conflict { part: Part::Check(index), found });
    assert_eq!(failed, found);
    assert_eq!(store.last_position(), 2);
    assert_eq!(read_all(&*store).len(), 2);
}

fn a_query_must_find_nothing_after_its_position(stores: &mut dyn Opener) {
    let asked = |store: &dyn Store| {
        let cases = [
            (query(&["Joined"], &[]), 0, Some(3)),
            (query(&["Joined"], &[]), 2, Some(3)),
            (query(&["Joined"], &[]), 3, None),
            (query(&["Joined", "Left"], &[]), 3, Some(4)),
            (query(&[], &["course:1"]), 0, Some(4)),
            (query(&[], &["course:1", "student:2"]), 0, Some(3)),
            (query(&[], &["course:2", "student:1"]), 0, None),
            (query(&["Left"], &["course:1", "student:1"]), 0, Some(4)),
            (query(&["Left"], &["student:2"]), 0, None),
            (query(&["None"], &[]), 0, None),
            (query(&[], &["course:"]), 0, None),
            (query(&[], &[]), 3, Some(4)),
            (query(&[], &[]), 4, None),
        ];
        for (query, after, found) in cases {
            let checks = vec![Check::Nothing { query: query.clone(), after }];
            let result = try_append(store, Append { checks, ..Append::default() });
            match found.map(Found::Event) {
                None => assert!(result.is_ok(), "{query:?} after {after}: {result:?}"),
                Some(found) => {
                    let conflict = Conflict { part: Part::Check(0), found };
                    assert_eq!(conflicts(result), [conflict], "{query:?} after {after}");
                }
            }
        }
    };
    let again = &mut { asked };
    let before = &mut |store: &dyn Store| {
        append(store, vec![tagged("a", "Opened", &["course:1"])]);
        append(store, vec![tagged("a", "Joined", &["course:1", "student:1"])]);
        append(store, vec![tagged("a", "Joined", &["student:2", "course:1", "student:2"])]);
        append(store, vec![tagged("b", "Left", &["course:1", "student:1"])]);
        asked(store);
    };
    stores.reopened(before, again);
}

fn an_id_makes_an_append_idempotent(stores: &mut dyn Opener) {
    let both = || vec![with_id("one", event("a", "X")), with_id("two", event("b", "X"))];
    let first = |checks| Append { checks, events: both(), changes: vec![] };
    let new = || first(vec![expects("a", Expect::None)]);
    let repeated = Receipt { first: 1, versions: vec![1, 1], is_repeated: true };
    let before = &mut |store: &dyn Store| {
        let receipt = try_append(store, new()).expect("append");
        assert_eq!(receipt, Receipt { is_repeated: false, ..repeated.clone() });
        append(store, vec![event("a", "X")]);
        assert_eq!(try_append(store, new()).expect("repeated"), repeated);
    };
    stores.reopened(before, &mut |store| {
        // Whatever it expects: it was carried out when that was true.
        assert_eq!(try_append(store, new()).expect("repeated"), repeated);
        assert_eq!(try_append(store, first(vec![])).expect("repeated"), repeated);
        let mut traced = first(vec![]);
        traced.events[0].metadata = b"another trace".to_vec();
        assert_eq!(try_append(store, traced).expect("repeated"), repeated);
        assert_eq!(store.last_position(), 3);
    });
}

fn an_id_belongs_to_one_event(stores: &mut dyn Opener) {
    let store = stores.fresh();
    append(&*store, vec![with_id("one", event("a", "X")), with_id("two", event("a", "X"))]);
    append(&*store, vec![event("a", "X")]);
    let taken = |index, at| Conflict { part: Part::Event(index), found: Found::Id(at) };
    let one = || with_id("one", event("a", "X"));
    let two = || with_id("two", event("a", "X"));
    let cases = [
        (vec![with_id("one", event("b", "X"))], vec![taken(0, 1)]),
        (vec![with_id("one", event("a", "Y"))], vec![taken(0, 1)]),
        (vec![with_id("one", tagged("a", "X", &["t"]))], vec![taken(0, 1)]),
        (vec![Event { data: b"{ }".to_vec(), ..one() }], vec![taken(0, 1)]),
        (vec![one(), with_id("new", event("a", "X"))], vec![taken(0, 1)]),
        (vec![two(), one()], vec![taken(0, 2), taken(1, 1)]),
    ];
    for (events, found) in cases {
        let result = try_append(&*store, Append { events: events.clone(), ..Append::default() });
        assert_eq!(conflicts(result), found, "{events:?}");
    }
    assert!(append(&*store, vec![two()]).is_repeated);
    assert_eq!(store.last_position(), 3);
}

fn a_newer_token_fences_older_ones_off(stores: &mut dyn Opener) {
    fn guarded(store: &dyn Store, lock: &str, token: u64) -> Result<Receipt, Refusal> {
        let checks = vec![Check::Fence { lock: lock.into(), token }];
        try_append(store, Append { checks, events: vec![event("a", "X")], changes: vec![] })
    }
    let before = &mut |store: &dyn Store| {
        for token in [5, 5, 8] {
            guarded(store, "orders/1", token).expect("newest");
        }
    };
    stores.reopened(before, &mut |store| {
        let conflict = Conflict { part: Part::Check(0), found: Found::Token(8) };
        assert_eq!(conflicts(guarded(store, "orders/1", 5)), [conflict]);
        guarded(store, "orders/1", 8).expect("the newest again");
        guarded(store, "orders/2", 1).expect("another lock");
        assert_eq!(store.last_position(), 5);
    });
}

fn what_breaks_a_limit_is_refused(stores: &mut dyn Opener) {
    let store = stores.fresh();
    let x = || event("a", "X");
    let cases = [
        (vec![event("", "X")], "events[0].stream"),
        (vec![x(), event("a", "")], "events[1].type"),
        (vec![event("a\n", "X")], "events[0].stream"),
        (vec![event(&"a".repeat(257), "X")], "events[0].stream"),
        (vec![with_id("", x())], "events[0].id"),
        (vec![with_id("1", x()), with_id("1", x())], "events[1].id"),
        (vec![with_id("1", x()), x()], "events"),
        (vec![Event { data: vec![b' '; EVENT_BYTES_MAX + 1], ..x() }], "events[0].data"),
        (vec![x(); EVENTS_MAX + 1], "events"),
        (vec![Event { data: vec![b' '; EVENT_BYTES_MAX], ..x() }; 9], "events"),
    ];
    for (events, field) in cases {
        match try_append(&*store, Append { events, ..Append::default() }) {
            Err(Refusal::Invalid(invalid)) => assert_eq!(invalid.field, field),
            other => panic!("{field}: {other:?}"),
        }
    }
    assert_eq!(store.last_position(), 0);
}

fn a_big_append_lands_whole(stores: &mut dyn Opener) {
    let stream = |index: usize| format!("stream-{}", index * 7919 % 500);
    let data = |index: usize| vec![index as u8; 7_000 + index];
    let events = (0..EVENTS_MAX).map(|i| Event { data: data(i), ..event(&stream(i), "X") });
    let events = events.collect::<Vec<_>>();
    stores.reopened(&mut |store| drop(append(store, events.clone())), &mut |store| {
        let mut index = 0;
        let read = store.read(0, &Default::default(), EVENTS_MAX, &mut |event| {
            assert_eq!((event.stream, event.data), (&*stream(index), &*data(index)));
            index += 1;
            std::ops::ControlFlow::Continue(())
        });
        assert_eq!((read.expect("read"), index), (EVENTS_MAX as u64, EVENTS_MAX));
    });
}
