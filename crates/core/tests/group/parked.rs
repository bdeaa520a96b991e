//! Events that fail, and the keys that are parked for them.

use super::*;

#[test]
fn an_event_that_fails_is_tried_again_after_a_pause_and_only_its_key_waits() {
    let mut group = World::new(&["a", "b", "a"]);
    let (lease, _) = group.get(9);
    assert_eq!(group.fail(lease, 1), Answer::TriesAgain { after_ms: PAUSE });
    assert_eq!(group.done(lease, &[2]), Answer::Done);
    let waiting = group.wait(9, LEASE, None);
    group.pass(PAUSE - 1);
    assert!(!group.answers.contains_key(&waiting));
    group.pass(1);
    let answer = group.answer(waiting);
    assert_eq!(given(&answer).1, [1], "it is tried alone");
    let Answer::Given { events, .. } = answer else { unreachable!() };
    assert_eq!(events[&1].tries, 1);
}

#[test]
fn a_postponed_key_waits_as_often_as_needed_and_is_never_parked() {
    let mut group = World::new(&["a", "b", "a"]);
    let mut wanted = vec![1, 2, 3];
    for _ in 0..5 {
        let (lease, events) = group.get(9);
        assert_eq!(events, wanted);
        let reasons = [(arc("a"), "down".into()), (arc("not leased"), "down".into())].into();
        let answer = group.ask(Ask::Postpone { lease, reasons, after_ms: PAUSE });
        assert_eq!(answer, Answer::TriesAgain { after_ms: PAUSE });
        assert_eq!(Vec::from_iter(group.live.failing.keys()), [&arc("a")]);
        assert_eq!(group.done(lease, &[1]), Answer::LeaseLost);
        group.ask(Ask::Done { lease, events: Some(Vec::new()), is_last: true });
        group.pass(PAUSE);
        wanted = vec![1, 2];
    }
    assert!(group.parked.is_empty());
}

#[test]
fn a_postponed_key_leaves_its_lease_alone_and_comes_back_when_it_is_woken() {
    let mut group = World::new(&["a", "b", "a"]);
    let (lease, _) = group.get(9);
    let reasons = [(arc("a"), "its run is open".into())].into();
    group.ask(Ask::Postpone { lease, reasons, after_ms: PAUSE });
    assert_eq!(group.done(lease, &[2]), Answer::Done);
    assert_eq!(group.ask(Ask::Wake { key: arc("a") }), Answer::Resumed { keys: 1 });
    let (lease, events) = group.get(9);
    assert_eq!(events, [1]);
    assert_eq!(group.fail(lease, 1), Answer::TriesAgain { after_ms: PAUSE }, "its first try");
    assert_eq!(group.ask(Ask::Wake { key: arc("a") }), Answer::Resumed { keys: 0 });
}

/// A group whose first event has failed too often, while events of its key and others go on.
fn parked() -> World {
    let mut group = World::new(&["a", "b", "a", "b"]);
    for tries in 1..=2 {
        let (lease, _) = group.get(1);
        let answer = group.fail(lease, 1);
        assert_eq!(answer == Answer::Parked, tries == 2);
        group.pass(PAUSE);
    }
    group.append("a");
    group
}

#[test]
fn only_the_key_of_an_event_that_fails_too_often_is_parked() {
    let mut group = parked();
    let (lease, events) = group.get(9);
    assert_eq!(events, [2, 4]);
    assert_eq!(group.done(lease, &events), Answer::Done);
    assert_eq!(group.get(9).1, [0; 0]);
    assert_eq!(group.live.passed(&group.saved), 5, "it has passed the events of the parked key");
    let parked = group.saved.behind["a"].parked.as_ref().unwrap();
    assert_eq!((parked.position, parked.tries, &*parked.reason), (1, 2, "no"));
    assert_eq!(group.parked, [arc("a")]);
    group.restart();
    assert_eq!(group.get(9).1, [0; 0]);
}

#[test]
fn a_key_that_is_tried_again_gets_all_that_it_missed_in_order() {
    for is_restarted in [false, true] {
        let mut group = parked();
        let (lease, events) = group.get(9);
        group.done(lease, &events);
        assert_eq!(group.ask(Ask::Retry { key: Some(arc("b")) }), Answer::NotParked);
        assert_eq!(group.ask(Ask::Retry { key: Some(arc("a")) }), Answer::Resumed { keys: 1 });
        let (lease, events) = group.get(2);
        assert_eq!(events, [1, 3]);
        group.append("a");
        if is_restarted {
            group.restart();
        }
        assert_eq!(group.done(lease, &[1, 3]), Answer::Done);
        let (lease, events) = group.get(9);
        assert_eq!(events, [5, 6]);
        assert_eq!(group.done(lease, &events), Answer::Done);
        assert_eq!(group.get(9).1, [0; 0]);
        assert_eq!((group.saved.position, group.saved.behind.len()), (6, 0), "it has caught up");
        group.append("a");
        group.restart();
        assert_eq!(group.get(9).1, [7]);
    }
}

#[test]
fn an_operator_skips_one_event_and_the_next_ones_are_handled() {
    let mut group = parked();
    let skip = |key, position| Ask::Skip { key: arc(key), position, why: "ada: wrong".into() };
    assert_eq!(group.ask(skip("a", Some(3))), Answer::NotParked);
    assert_eq!(group.ask(skip("b", None)), Answer::NotParked);
    assert_eq!(group.ask(skip("a", Some(1))), Answer::Skipped);
    assert_eq!(group.ask(skip("a", Some(1))), Answer::NotParked, "it is sent again");
    assert_eq!(group.get(9).1, [2, 4]);
    let (lease, events) = group.get(9);
    assert_eq!(events, [3]);
    group.done(lease, &events);
    assert_eq!(group.get(9).1, [5]);
    assert_eq!(&*group.saved.skipped[0].why, "ada: wrong");
}

#[test]
fn a_group_may_skip_events_by_itself() {
    let retry = Retry { attempts: 1, skips: true, ..Retry::default() };
    let mut group = World::with(&["a", "a"], retry);
    let (lease, _) = group.get(9);
    assert_eq!(group.fail(lease, 1), Answer::Skipped);
    assert_eq!(&*group.saved.skipped[0].why, "after 1 tries: no");
    assert!(group.parked.is_empty(), "nobody has to deal with it");
    assert_eq!(group.get(9).1, [2]);
}

#[test]
fn an_event_that_ends_its_workers_parks_its_key_alone() {
    let mut group = World::new(&["a", "b", "c"]);
    assert_eq!(group.get(9).1, [1, 2, 3]);
    group.pass(LEASE);
    for _ in 0..2 {
        assert_eq!(group.get(9).1, [1]);
        group.pass(LEASE + PAUSE);
    }
    let parked = group.saved.behind["a"].parked.as_ref().unwrap();
    assert_eq!(&*parked.reason, "its worker's lease ended");
    for event in [2, 3] {
        let (lease, events) = group.get(9);
        assert_eq!(events, [event]);
        assert_eq!(group.done(lease, &events), Answer::Done);
    }
    assert_eq!(group.saved.behind.len(), 1);
}

#[test]
fn an_operator_need_not_wait_for_the_pause() {
    let mut group = World::new(&["a"]);
    let (lease, _) = group.get(9);
    group.fail(lease, 1);
    assert_eq!(group.get(9).1, [0; 0]);
    assert_eq!(group.ask(Ask::Retry { key: None }), Answer::Resumed { keys: 1 });
    assert_eq!(group.get(9).1, [1]);
}

#[test]
fn an_event_can_be_parked_without_a_try() {
    let mut group = World::new(&["a", "b", "a"]);
    let (lease, _) = group.get(9);
    let park = |position| Ask::Park { lease, position, reason: "a loop".into() };
    assert_eq!(group.ask(park(3)), Answer::OutOfOrder { before: 1 });
    assert_eq!(group.ask(park(1)), Answer::Parked);
    assert_eq!(group.ask(park(1)), Answer::LeaseLost);
    assert_eq!(group.done(lease, &[2]), Answer::Done);
    assert_eq!(group.parked, [arc("a")]);
    group.restart();
    assert_eq!(group.get(9).1, [0; 0]);
    let parked = group.saved.behind["a"].parked.as_ref().unwrap();
    assert_eq!((parked.position, parked.tries, &*parked.reason), (1, 0, "a loop"));
}
