//! Queued calls, paused steps, late results, and locks that are released before the deliveries.

use handfast_core::{
    machine::Machine,
    transaction::{QueuedFor, Transaction},
};

use crate::{
    golden::World,
    waits::{check_traces, input},
};

#[test]
fn traces_are_as_written() {
    check_traces("outages", 15);
}

pub fn after(story: &str) -> World<Transaction> {
    let mut world = World::default();
    for line in story.split("; ") {
        match line {
            "crash" => world.crash(),
            _ => world.step(input(line)),
        };
    }
    world
}

#[test]
fn a_queued_run_is_evicted_without_an_allocation() {
    for story in [
        "begin r1 A:step@x B:deliver@y; A does unknown; retry A; A does done; B is queued",
        "begin r1 A@x B:deliver@y; A votes yes; A answers finished; B is queued",
        "begin r1 A:step@x B:step@y; A does done; crash; B is queued",
        "begin r1 A:step@x B:deliver@y; A raises do KeyError; A does done; B is queued",
    ] {
        let World { saved, live, .. } = after(story);
        assert_eq!(live.queued(1), Some(QueuedFor::Target), "{story}");
        let evicted = Transaction::evict(&saved, &live).unwrap();
        assert!(format!("{evicted:?}").ends_with("unrecorded: None }"), "{story}: {evicted:?}");
        assert_eq!(Transaction::restore(&saved, evicted), live, "{story}");
    }
}

#[test]
fn a_call_leaves_its_queue_when_its_wait_ends() {
    let step = "begin r1 A:step@x B:step@y";
    let delivery = "begin r1 A:deliver@x B:deliver@y";
    for (begin, end) in [
        (step, "retry A; A does unknown"),
        (step, "abort-asked r2"),
        (step, "edit r2 A"),
        (step, "resolve r2 A committed"),
        (delivery, "retry A; A answers unknown"),
        (delivery, "resolve r2 A committed"),
    ] {
        assert_eq!(after(&format!("{begin}; A is queued; {end}")).live.queued(0), None, "{end}");
    }
}

#[test]
fn a_run_that_may_hold_rows_never_sleeps() {
    for (story, may_sleep) in [
        ("begin r1 A:step@x B@y", true),
        ("begin r1 A:step@x B@y; A does done", false),
        ("begin r1 A:reserve@x B:step@y; A does done", false),
        ("begin r1 A:step@x B:session@y", false),
        ("begin r1 A:step@x open", false),
        ("begin r1 A:step@x hold; A does done", false),
        ("begin r1 A@x B:deliver@y; A votes yes", false),
        ("begin r1 A@x B:deliver@y; A votes yes; A answers heuristic", false),
        ("begin r1 A@x B:deliver@y; A votes yes; A answers finished", true),
    ] {
        let World { saved, live, .. } = after(story);
        assert_eq!(saved.known.unwrap().may_sleep(&live), may_sleep, "{story}");
    }
}

#[test]
fn locks_are_released_early_only_when_deliveries_of_a_commit_are_left() {
    for (rest, needs_locks) in [
        ("releases", true),
        ("releases; A votes yes", true),
        ("releases; A votes yes; A answers finished", false),
        ("releases; A votes yes; A answers heuristic", true),
        ("releases B=on-abort; A votes no late", true),
        ("keeps; A votes yes; A answers finished", true),
        ("keeps; A votes yes; A answers finished; B answers finished", false),
    ] {
        let known = after(&format!("begin r1 A@x B:deliver@y {rest}")).saved.known.unwrap();
        assert_eq!(known.needs_locks(), needs_locks, "{rest}");
    }
}
