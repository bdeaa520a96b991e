//! Searches have a budget and can go backwards; a search by time survives a reset of the clock.

use std::{
    fs,
    ops::ControlFlow,
    sync::{Arc, atomic::AtomicBool},
};

use handfast_events::{
    Engine, Store as _,
    engine::Budget,
    query::{Filter, Item, Query},
    store::{Append, Change, Check, Command, Event, ReadError, Refusal, Reset},
};

use crate::scratch::Scratch;

/// Odd and even positions have other tags; every 500th event has both.
fn event(position: u64) -> Event {
    let tags = match position % 2 {
        _ if position.is_multiple_of(500) => vec!["odd".into(), "even".into()],
        0 => vec!["even".into(), "other".into()],
        _ => vec!["odd".into()],
    };
    let (stream, data) = (format!("s{}", position % 3), format!("<{position}>").into());
    Event { stream, event_type: format!("T{}", position % 5), tags, data, ..Event::default() }
}

fn filled(scratch: &Scratch, thousands: u64) -> Engine {
    let store = scratch.open().unwrap();
    for first in (0..thousands).map(|thousand| thousand * 1_000 + 1) {
        let events = (first..first + 1_000).map(event).collect();
        store.carry_out(Command::Append(Append { events, ..Append::default() }), 1).unwrap();
    }
    store
}

fn item(types: &[&str], tags: &[&str]) -> Item {
    let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
    Item { types: names(types), tags: names(tags) }
}

/// One page, and where the next one begins.
fn backwards(
    store: &Engine,
    range: (u64, u64),
    filter: &Filter,
    limit: usize,
) -> Result<(Vec<u64>, u64), ReadError> {
    let mut found = Vec::new();
    let next = store.read_backwards(range, filter, limit, &mut |event| {
        found.push(event.position);
        ControlFlow::Continue(())
    });
    next.map(|next| (found, next))
}

#[test]
fn both_directions_find_the_same_events() {
    let scratch = Scratch::new();
    let store = filled(&scratch, 20);
    let changes = vec![Change::Cut { stream: "s1".into(), before: 3_000 }];
    store.carry_out(Command::Append(Append { changes, ..Append::default() }), 1).unwrap();
    // These two never meet, so their search pauses.
    let never = item(&[], &["odd", "other"]);
    for (prefix, items, after, limit) in [
        ("", vec![], 0, 999),
        ("s1", vec![], 8_000, 70),
        ("", vec![item(&["T1", "T2"], &["odd"])], 17, 300),
        ("", vec![never.clone()], 0, 5),
        ("s", vec![never, item(&[], &["odd", "even"]), item(&["T0"], &["even", "odd"])], 500, 7),
    ] {
        let filter = Filter { prefix: prefix.into(), query: Query { items } };
        let is_found = |position: &u64| {
            let Event { stream, event_type, tags, .. } = event(*position);
            let is_cut = stream == "s1" && position / 3 + 1 < 3_000;
            !is_cut && stream.starts_with(prefix) && filter.query.finds(&event_type, &tags)
        };
        let expected: Vec<u64> = (after + 1..=20_000).filter(is_found).collect();
        let (mut up, mut at) = (Vec::new(), after);
        while at < 20_000 {
            let read = store.read(at, &filter, limit, &mut |event| {
                up.push(event.position);
                ControlFlow::Continue(())
            });
            at = read.unwrap();
        }
        let (mut down, mut before) = (Vec::new(), u64::MAX);
        while let (page, next) = backwards(&store, (after, before), &filter, limit).unwrap()
            && next != before
        {
            assert!(page.len() <= limit);
            down.extend(page);
            before = next;
        }
        down.reverse();
        assert!(up == expected && down == expected && before == after + 1, "{filter:?}");
    }
}

#[test]
fn a_page_backwards_ends_before_damage_and_the_next_one_names_it() {
    let scratch = Scratch::new();
    filled(&scratch, 1).close().unwrap();
    let file = scratch.dir.join("00000000000000000000.segment");
    let mut bytes = fs::read(&file).unwrap();
    let at = bytes.windows(5).position(|part| part == b"<995>").unwrap();
    bytes[at] = b'?';
    fs::write(file, bytes).unwrap();
    let store = scratch.open().unwrap();
    let odd = Filter { query: Query { items: vec![item(&[], &["odd"])] }, ..Filter::default() };
    for (filter, older) in [(Filter::default(), 994), (odd, 993)] {
        assert_eq!(backwards(&store, (0, u64::MAX), &filter, 100).unwrap().1, 996);
        let damage = backwards(&store, (0, 996), &filter, 100);
        assert!(matches!(damage, Err(ReadError::Damaged { after: 994, next: Some(996) })));
        assert_eq!(backwards(&store, (0, 995), &filter, 1).unwrap().0, [older]);
    }
}

#[test]
fn checks_beyond_their_budget_are_refused_unless_the_append_was_done() {
    let scratch = Scratch::new();
    let store = filled(&scratch, 5);
    let query = Query { items: vec![item(&[], &["odd", "other"])] };
    let command = Command::Append(Append {
        checks: vec![Check::Nothing { query, after: 0 }; 50],
        events: vec![Event { id: Some("once".into()), ..event(1) }],
        ..Append::default()
    });
    let within = |budget| {
        let searched = store.search(&command, budget).unwrap();
        (searched.is_complete(), store.carry_out_searched(command.clone(), searched, 1))
    };
    for budget in [Budget::QUICK, Budget::FULL.until(Arc::new(AtomicBool::new(true)))] {
        assert!(matches!(within(budget), (false, Err(Refusal::Invalid(_)))));
    }
    assert!(matches!(within(Budget::FULL), (true, Ok(receipt)) if !receipt.is_repeated));
    assert!(matches!(within(Budget::QUICK), (false, Ok(receipt)) if receipt.is_repeated));
}

#[test]
fn after_a_reset_of_the_clock_events_are_still_found_by_time() {
    let scratch = Scratch::new();
    let mut store = scratch.open().unwrap();
    let append = |store: &Engine, at_ms| {
        let append = Append { events: vec![event(1)], ..Append::default() };
        store.carry_out(Command::Append(append), at_ms).unwrap();
        store.last_time_ms()
    };
    assert_eq!([100, 9_000, 200, 200].map(|at| append(&store, at)), [100, 9_000, 9_000, 9_000]);
    assert_eq!(store.carry_out(Command::Reset(Reset::Clock), 300).unwrap().first, 5);
    assert!(store.carry_out(Command::Reset(Reset::Clock), 310).unwrap().is_repeated);
    assert_eq!(append(&store, 400), 400);
    for removes_index in [false, true, false] {
        let found = [100, 101, 300, 301, 401, 8_000].map(|at| store.position_before(at).unwrap());
        assert_eq!((found, store.last_time_ms()), ([0, 1, 1, 5, 6, 6], 400));
        store.close().unwrap();
        if removes_index {
            fs::remove_dir_all(scratch.dir.join("index")).unwrap();
        }
        store = scratch.open().unwrap();
    }
}
