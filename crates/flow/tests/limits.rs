//! Large runs.

use handfast_flow::{CONCURRENT_MAX, EVENTS_MAX, EXPECTED_MAX, Event, TEXT_BYTES_MAX};
use handfast_wire::FlowState;

use crate::{Driven, ORDER, chain, event, shipped};

const FULL: u64 = EVENTS_MAX as u64;

#[test]
fn a_full_run_counts_what_it_leaves_out_and_still_ends() {
    let mut events = chain(&["OrderCreated", "InventoryReserved"]);
    events.extend((2..FULL + 5).map(|at| event(at, "PaymentFailed", Some(0))));
    events[2] = event(2, "ShipmentCreated", Some(0));
    events[1].causationid = Some("e2".into());
    let driven = Driven::new(ORDER).with(&events).with(&events[EVENTS_MAX..]);
    let view = driven.view();
    assert_eq!((view.events.len(), view.left_out), (EVENTS_MAX, 5));
    assert_eq!(view.expected.len(), EXPECTED_MAX);
    assert_eq!(view.events.iter().map(|it| it.concurrent.len()).max(), Some(CONCURRENT_MAX));
    assert!(serde_json::to_vec(&view).unwrap().len() < 300 * EVENTS_MAX);
    assert!(serde_json::to_vec(&driven.log).unwrap().len() < 300 * EVENTS_MAX);

    // Not named, waited for, no longer waited for, and the first of its type.
    let kinds = ["Noted", "ShipmentCreated", "ShipmentCreated", "OrderCancelled"];
    let more: Vec<_> = (0..)
        .zip(kinds)
        .map(|(at, kind)| Event { at_ms: 9, ..event(2000 + at, kind, Some(1)) })
        .collect();
    let mut driven = driven.with(&more);
    assert_eq!((driven.state(), driven.view().left_out), (FlowState::Compensated, 7));
    driven.crash();
}

#[test]
fn a_long_chain_has_its_clocks_and_nothing_concurrent() {
    let kinds = [vec!["OrderCreated"], vec!["Ping"; EVENTS_MAX - 1]].concat();
    let view = Driven::with_repeats(ORDER, 0).with(&chain(&kinds)).view();
    assert_eq!(view.events.last().unwrap().clock, FULL);
    assert!(view.events.iter().all(|event| event.concurrent.is_empty()));
}

#[test]
fn long_ids_are_shortened_and_still_name_their_causes() {
    let mut events = shipped();
    for event in &mut events {
        event.id.insert_str(0, &"ü".repeat(1000));
        event.causationid.iter_mut().for_each(|id| id.insert_str(0, &"ü".repeat(1000)));
    }
    let view = Driven::new(ORDER).with(&events).view();
    assert!(view.events.iter().all(|event| event.id.len() <= TEXT_BYTES_MAX));
    assert_eq!(view.events.iter().map(|event| event.clock).collect::<Vec<_>>(), [1, 2, 3, 4]);
}
