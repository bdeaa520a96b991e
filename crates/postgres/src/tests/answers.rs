//! Lost requests, lost answers, and a store that is down.

use std::{thread, time::Duration};

use handfast_log::{Change, Log as _, LogError};
use handfast_testkit::{
    Fault::{AbandonStatement, LoseRequest, LoseResponse},
    Flow, Relay,
};

use super::bed::{Bed, append, batch, change, open, shared_url, until, versions};
use crate::tenure::Tenure;

fn behind(bed: &Bed, relay: &Relay, patience: Option<Duration>) -> Tenure {
    let database = bed.through(|settings| {
        settings.url.clone_from(&relay.url);
        settings.takeover_after = Duration::from_millis(50);
    });
    Tenure::new(&database, bed.next_epoch(), patience)
}

#[test]
fn a_batch_is_written_once_whatever_is_lost() {
    let (bed, relay) = (Bed::new(), Relay::to(&shared_url()));
    let mut log = open(&behind(&bed, &relay, None));
    let cases: [&[_]; 4] =
        [&[LoseRequest], &[LoseResponse], &[LoseResponse, LoseResponse], &[AbandonStatement]];
    for (position, losses) in (1..).zip(cases) {
        losses.iter().for_each(|loss| relay.plan("add_batch", *loss));
        assert_eq!(append(&mut *log, "a").unwrap(), position, "{losses:?}");
        assert!(relay.has_happened());
    }
    log.append(&batch([Change { open: false, ..change("old") }]), 1).unwrap();
    relay.plan("add_batch", LoseResponse);
    assert_eq!(log.prune(u64::MAX, 10).unwrap(), 1);
    let mut log = open(&bed.take());
    assert_eq!((versions(&mut *log, "a"), log.last_position()), (vec![1, 2, 3, 4], 5));
}

#[test]
fn the_owner_waits_for_a_store_that_is_down_and_other_threads_do_not() {
    let (bed, relay) = (Bed::new(), Relay::to(&shared_url()));
    let tenure = behind(&bed, &relay, None);
    let mut log = open(&tenure);
    let reader = log.reader();
    relay.set(Flow::Broken);
    let appending = thread::spawn(move || append(&mut *log, "a"));
    until("unavailable", || matches!(tenure.availability(), Err(LogError::Unavailable { .. })));
    assert!(matches!(reader.stream("a"), Err(LogError::Unavailable { .. })));
    relay.set(Flow::Open);
    assert_eq!(appending.join().unwrap().unwrap(), 1);
    assert_eq!((tenure.availability().ok(), reader.stream("a").unwrap().len()), (Some(()), 1));
}

#[test]
fn a_wait_ends_with_an_interrupt_a_take_over_or_the_patience() {
    let (bed, relay) = (Bed::new(), Relay::to(&shared_url()));
    for end in ["interrupt", "take-over", "patience"] {
        relay.set(Flow::Open);
        let tenure = behind(&bed, &relay, (end == "patience").then_some(Duration::ZERO));
        let mut log = open(&tenure);
        relay.set(Flow::Broken);
        let appending = thread::spawn(move || (append(&mut *log, "a"), log));
        until("unavailable", || tenure.availability().is_err());
        match end {
            "interrupt" => tenure.interrupt(),
            "take-over" => drop(bed.take()),
            _ => {}
        }
        relay.set(if end == "take-over" { Flow::Open } else { Flow::Broken });
        let (appended, mut log) = appending.join().unwrap();
        let error = appended.unwrap_err();
        assert_eq!(matches!(error, LogError::Deposed { .. }), end == "take-over", "{error}");
        relay.set(Flow::Open);
        assert!(append(&mut *log, "a").is_err(), "no batch follows an unknown one: {end}");
    }
    assert_eq!(open(&bed.take()).last_position(), 0);
}

#[tokio::test]
async fn calls_and_drops_are_safe_inside_a_runtime() {
    let bed = Bed::new();
    let mut log = open(&bed.take());
    // More than the budget of a task.
    for position in 1..=150 {
        assert_eq!(append(&mut *log, "a").unwrap(), position);
    }
}
