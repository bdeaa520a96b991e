//! Runs that are recorded before they have their slots and locks.

use handfast_core::{
    machine::Machine,
    transaction::{Record, Transaction},
};

use crate::{
    golden::World,
    outages::after,
    waits::{check_traces, input},
};

const START: &str = "begin r1 queued A:step@x B:deliver@y B=on-abort deadline";

#[test]
fn traces_are_as_written() {
    check_traces("queued_runs", 15);
}

#[test]
fn a_run_whose_log_ends_before_queued_waits_too() {
    let mut whole = after(&format!("{START}; crash"));
    let [begun, Record::Queued] = &whole.records[..] else { panic!("{:?}", whole.records) };
    let mut cut = World::<Transaction>::default();
    cut.turn(|_, _, out| out.force(begun.clone()));
    assert_eq!(cut.crash(), [""; 0]);
    assert_eq!((&cut.saved, &cut.live), (&whole.saved, &whole.live));
    for line in [START, "leave queue at 700"] {
        assert_eq!(cut.step(input(line)), whole.step(input(line)), "{line}");
    }
}

#[test]
fn a_queued_run_is_evicted_without_an_allocation_and_begins_when_restored() {
    for rest in ["", "; crash", "; retry-asked r2", "; edit r2 A", &format!("; {START}")] {
        let story = format!("{START}{rest}");
        let mut world = after(&story);
        let evicted = Transaction::evict(&world.saved, &world.live).unwrap();
        assert!(format!("{evicted:?}").ends_with("unrecorded: None }"), "{story}: {evicted:?}");
        let restored = Transaction::restore(&world.saved, evicted);
        assert_eq!(restored, std::mem::replace(&mut world.live, restored.clone()), "{story}");
        assert_eq!(world.step(input("leave queue")).last().unwrap(), "do 1.1 #0 at x try 1");
    }
}

#[test]
fn a_run_needs_its_locks_only_after_it_has_left_its_queue() {
    for (rest, needs_locks) in [
        ("", false),
        ("; crash", false),
        ("; abort-asked r2", false),
        ("; leave queue", true),
        ("; leave queue; crash", true),
        ("; leave queue; abort-asked r2", true),
    ] {
        let known = after(&format!("{START}{rest}")).saved.known.unwrap();
        assert_eq!(known.needs_locks(), needs_locks, "{rest}");
    }
}

#[test]
fn the_records_of_a_queue_fit_only_a_queued_run() {
    for (story, fits) in [
        (START, true),
        ("begin r1 A:step@x", false),
        (&format!("{START}; leave queue"), false),
        (&format!("{START}; abort-asked r2"), false),
    ] {
        for record in [Record::Queued, Record::LeftQueue { at_ms: 0 }] {
            let checked = Transaction::check(&after(story).saved, &record);
            assert_eq!(checked.is_ok(), fits, "{story}: {record}");
        }
    }
}

/// A node of 0.5.0 would ignore the queue in a plan that it can read, and run it without its locks.
#[test]
fn older_nodes_cannot_read_the_first_record_of_a_queued_run() {
    for rest in ["", " pauses", " B=if"] {
        let world = after(&format!("begin r1 queued A:step@x B:step@y{rest}"));
        let begun = serde_json::to_string(&world.records[0]).unwrap();
        assert!(begun.contains(r#""plan":{"terms_with_queue":"#), "{begun}");
    }
}
