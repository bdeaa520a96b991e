//! What a node needs besides [`Store`].

use std::{
    ops::ControlFlow,
    sync::{Arc, atomic::AtomicBool, mpsc},
    thread,
    time::{Duration, Instant},
};

use super::{
    Fresh, append, change, conflicts, cut, event, query, read, read_all, tagged, try_append,
    with_id,
};
use crate::{
    NodeStore,
    engine::Budget,
    query::Filter,
    store::{Append, Check, Command, Event, Found, Position, Refusal, Version},
};

/// Only a store that is broken takes this long.
const PATIENCE: Duration = Duration::from_secs(60);

pub const CHECKS: &[fn(&mut Fresh<'_>)] = &[
    events_are_read_backwards_as_they_are_forwards,
    what_is_appended_after_a_search_counts,
    a_search_that_was_given_up_only_repeats,
    the_last_time_never_falls,
    what_is_cut_is_erased_in_the_end,
    shutting_down_finishes_what_was_submitted,
    only_one_owner_writes,
];

fn one(event: Event) -> Append {
    Append { events: vec![event], ..Append::default() }
}

/// Appends an event with an id if there is none with its tag.
fn unique(id: &str, tag: &str) -> Command {
    let checks = vec![Check::Nothing { query: query(&[], &[tag]), after: 0 }];
    Command::Append(Append { checks, ..one(with_id(id, tagged("a", "X", &[tag]))) })
}

/// Waits until what was cut from a stream is erased.
pub fn erased(store: &dyn NodeStore, stream: &str) {
    let until = Instant::now() + PATIENCE;
    while store.is_deleting(stream) {
        assert!(Instant::now() < until, "the events of `{stream}` are not erased");
        thread::sleep(Duration::from_millis(1));
    }
}

fn backwards(
    store: &dyn NodeStore,
    (after, mut before): (Position, Position),
    filter: &Filter,
    limit: usize,
) -> Vec<Position> {
    let mut found = Vec::new();
    loop {
        let count = found.len();
        let next = store.read_backwards((after, before), filter, limit, &mut |event| {
            found.push(event.position);
            ControlFlow::Continue(())
        });
        let next = next.expect("read backwards");
        assert!(next <= before && found.len() <= count + limit, "{next} before {before}");
        if next == before {
            return found;
        }
        before = next;
    }
}

fn events_are_read_backwards_as_they_are_forwards(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    assert_eq!(backwards(&*store, (0, Position::MAX), &Filter::default(), 5), [0; 0]);
    let nth = |n: usize| tagged(["a1", "a2", "b"][n % 3], ["X", "Y"][n % 2], &[["t", "u"][n / 20]]);
    append(&*store, (0..40).map(nth).collect());
    change(&*store, vec![cut("a2", 5)]);
    let queries = [query(&[], &[]), query(&["Y"], &[]), query(&["X"], &["u"]), query(&["Z"], &[])];
    for (query, prefix) in queries.iter().flat_map(|query| [(query, ""), (query, "a")]) {
        let filter = Filter { prefix: prefix.into(), query: query.clone() };
        let all = read(&*store, &filter);
        for (after, before) in [(0, Position::MAX), (0, 40), (7, 30), (7, 8), (9, 3), (40, 99)] {
            let between = all.iter().rev().map(|place| place.0);
            let wanted: Vec<_> = between.filter(|at| after < *at && *at < before).collect();
            for limit in [1, 3, 100] {
                let found = backwards(&*store, (after, before), &filter, limit);
                assert_eq!(found, wanted, "{filter:?} between {after} and {before} by {limit}");
            }
        }
    }
    let stop = &mut |_: crate::store::Recorded<'_>| ControlFlow::Break(());
    assert_eq!(store.read_backwards((0, 30), &Filter::default(), 9, stop).expect("read"), 29);
}

fn what_is_appended_after_a_search_counts(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    append(&*store, vec![event("a", "X")]);
    let search = |command: &Command| store.search(command, Budget::QUICK).expect("search");
    let (first, second) = (unique("1", "t"), unique("2", "t"));
    let (for_first, for_second) = (search(&first), search(&second));
    assert!(for_first.is_complete() && for_second.is_complete());
    let (sender, result) = mpsc::channel();
    store.submit_searched(first, for_first, 1, Box::new(move |done| drop(sender.send(done))));
    assert_eq!(result.recv().expect("an answer").expect("append").first, 2);
    for searched in [for_second, search(&second)] {
        let refused = store.carry_out_searched(second.clone(), searched, 1);
        assert_eq!(conflicts(refused)[0].found, Found::Event(2));
    }
    let nameless = Command::Append(one(event("", "X")));
    assert!(matches!(store.search(&nameless, Budget::FULL), Err(Refusal::Invalid(_))));
}

/// An engine may answer without its budget. If it gives up, a refusal must still be true.
fn a_search_that_was_given_up_only_repeats(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    store.carry_out(unique("1", "t"), 1).expect("append");
    let without_budget = |command: Command| {
        let none = Budget::FULL.until(Arc::new(AtomicBool::new(true)));
        let searched = store.search(&command, none).expect("search");
        (searched.is_complete(), store.carry_out_searched(command, searched, 1))
    };
    assert!(without_budget(unique("1", "t")).1.expect("repeat").is_repeated);
    let (is_complete, result) = without_budget(unique("2", "u"));
    assert_eq!(result.is_ok(), is_complete, "{result:?}");
    assert_eq!(store.last_position(), 1 + u64::from(is_complete));
}

fn the_last_time_never_falls(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    assert_eq!(store.last_time_ms(), 0);
    for (at_ms, last) in [(50, 50), (20, 50), (70, 70)] {
        store.carry_out(Command::Append(one(event("a", "X"))), at_ms).expect("append");
        assert_eq!(store.last_time_ms(), last);
    }
    store.shut_down().expect("shut down");
    let store = home.open().expect("open again");
    assert_eq!(store.last_time_ms(), 70);
    assert!(store.loss().is_none() && store.failure().is_none());
}

fn what_is_cut_is_erased_in_the_end(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    append(&*store, vec![event("a", "X"), event("b", "X")]);
    change(&*store, vec![cut("a", Version::MAX)]);
    assert!(!store.is_deleting("b"));
    erased(&*store, "a");
    while store.reclaim().expect("reclaim") {}
    assert_eq!(read_all(&*store), [(2, "b".into(), 1)]);
    assert!(store.bytes() > 0);
}

fn shutting_down_finishes_what_was_submitted(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let store = home.open().expect("open");
    let (sender, results) = mpsc::channel();
    thread::scope(|scope| {
        let started = Instant::now();
        let waiting = scope.spawn(|| store.wait(1_000, PATIENCE));
        for sender in std::iter::repeat_n(sender, 50) {
            let done = Box::new(move |result| drop(sender.send(result)));
            store.submit(Command::Append(one(event("a", "X"))), 1, done);
        }
        store.shut_down().expect("shut down");
        assert_eq!(results.try_iter().filter(Result::is_ok).count(), 50);
        waiting.join().expect("wait");
        assert_eq!(store.wait(1_000, PATIENCE), 50);
        assert!(started.elapsed() < PATIENCE, "`wait` went on after the end");
    });
    store.shut_down().expect("shut down again");
    assert!(store.failure().is_none(), "an end is no failure");
    let late = try_append(&*store, one(event("a", "X")));
    assert!(matches!(late, Err(Refusal::Unwritten(_))), "{late:?}");
    let mut count = 0;
    let read = store.read(0, &Filter::default(), 100, &mut |_| {
        count += 1;
        ControlFlow::Continue(())
    });
    assert!(read.is_err() || count == 50, "{count} events were read after the end");

    // The first one is still held.
    let next = home.open().expect("open after the end");
    assert_eq!(append(&*next, vec![event("a", "X")]).first, 51);
    drop(store);
    assert_eq!(append(&*next, vec![event("a", "X")]).first, 52);
}

/// An engine refuses the second owner, or deposes the first.
fn only_one_owner_writes(fresh: &mut Fresh<'_>) {
    let home = fresh();
    let first = home.open().expect("open");
    append(&*first, vec![event("a", "X")]);
    let second = home.open().unwrap_or_else(|_| {
        assert!(first.failure().is_none(), "a refused opening has done harm");
        first.shut_down().expect("shut down");
        home.open().expect("open after the end")
    });
    let rollback = Command::Rollback { branch: "b".into() };
    for command in [Command::Append(one(event("stale", "X"))), rollback] {
        let result = first.carry_out(command, 1);
        assert!(matches!(result, Err(Refusal::Unwritten(_) | Refusal::Unknown(_))), "{result:?}");
    }
    // A deposed owner may fail here, but must leave the new one alone.
    drop(first.shut_down());
    let prepare = Command::Prepare { branch: "b".into(), append: one(event("a", "X")) };
    second.carry_out(prepare, 1).expect("prepare");
    second.carry_out(Command::Commit { branch: "b".into() }, 1).expect("commit");
    second.shut_down().expect("shut down");
    let third = home.open().expect("open again");
    assert_eq!(read_all(&*third), [(1, "a".into(), 1), (2, "a".into(), 2)]);
}
