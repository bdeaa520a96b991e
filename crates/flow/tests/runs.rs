//! What becomes of a run, event by event.

use handfast_core::machine::Machine;
use handfast_flow::{Effect, Event, Input, Run, RunMachine, Standing};
use handfast_wire::FlowState::{self, Compensated, Completed, Looping, Overdue, Running};

use crate::{Driven, ORDER, chain, event, refunded, shipped};

fn standing(state: FlowState, due_at_ms: Option<u64>) -> Standing {
    Standing { state: Some(state), due_at_ms }
}

#[test]
fn a_good_order_tells_each_deadline_and_its_end() {
    let mut driven = Driven::new(ORDER);
    let running = [30_000, 31_000, 3_602_000].map(|due_at_ms| standing(Running, Some(due_at_ms)));
    let mut from = Standing::default();
    for (event, to) in
        shipped().into_iter().zip(running.into_iter().chain([standing(Completed, None)]))
    {
        assert_eq!(driven.take(event), [Effect::Changed { from, to }]);
        let told = Effect::Changed { from: Standing::default(), to };
        assert_eq!(driven.crash(), Vec::from_iter(driven.is_open().then_some(told)));
        from = to;
    }
    assert!(!driven.is_open());
    assert_eq!(driven.read_up_to(u64::MAX), []);
    let view = driven.view();
    assert_eq!((view.started_at_ms, view.updated_at_ms, view.was_overdue), (0, 3000, false));
    assert_eq!(RunMachine::summary(&driven.run).label, "order");
}

#[test]
fn an_end_event_does_not_hide_a_missing_refund() {
    let mut driven = Driven::new(ORDER).with(&refunded()[..3]);
    driven.read_up_to(62_000);
    driven.take(event(70, "OrderCancelled", Some(2)));
    assert_eq!((driven.state(), driven.missing()), (Overdue, vec!["PaymentRefunded".into()]));
    driven.take(event(71, "PaymentRefunded", Some(2)));
    assert_eq!((driven.state(), driven.view().was_overdue), (Compensated, true));
}

#[test]
fn a_run_is_overdue_once_the_store_is_read_up_to_the_deadline() {
    let mut driven = Driven::new(ORDER).with(&shipped()[..1]);
    // Neither a later event nor a restart says that nothing else is waiting to be read.
    driven.take(event(500, "Noted", None));
    driven.crash();
    assert_eq!(driven.read_up_to(29_999), []);
    assert_eq!(driven.state(), Running);
    let (from, to) = (standing(Running, Some(30_000)), standing(Overdue, None));
    assert_eq!(driven.read_up_to(30_000), [Effect::Changed { from, to }]);
    assert_eq!(driven.read_up_to(40_000), []);
    assert_eq!(driven.missing(), ["PaymentCompleted", "PaymentFailed"]);
    assert!(driven.view().expected[0].overdue && driven.view().action.is_none());

    driven.take(event(501, "PaymentCompleted", Some(0)));
    assert_eq!(driven.run.standing(), standing(Running, Some(531_000)));
    assert!(driven.view().was_overdue);
}

#[test]
fn a_cancellation_ends_the_wait_before_and_after_its_deadline() {
    for (second, cause) in [(1, Some(0)), (1, None), (30, Some(0)), (31, Some(0))] {
        let mut driven = Driven::new(&format!("{ORDER}on_overdue: {{run: cancel}}"))
            .with(&[event(0, "OrderCreated", None), event(second, "OrderCancelled", cause)]);
        assert_eq!(driven.read_up_to(40_000), []);
        assert_eq!((driven.state(), driven.view().was_overdue), (Compensated, false));
    }
    let stored_first = [event(0, "OrderCancelled", Some(1)), event(1, "OrderCreated", None)];
    assert_eq!(Driven::new(ORDER).with(&stored_first).state(), Compensated);
}

#[test]
fn a_cancellation_does_not_hide_a_payment_that_follows_it() {
    // The payment is stored later, or is stored earlier but caused by the cancellation.
    for (position, cause) in [(3, 0), (1, 2)] {
        let mut driven = Driven::new(ORDER).with(&shipped()[..1]);
        driven.take(event(2, "OrderCancelled", Some(0)));
        driven.take(event(position, "PaymentCompleted", Some(cause)));
        driven.read_up_to(40_000);
        assert_eq!((driven.state(), &*driven.missing()[0]), (Overdue, "InventoryReserved"));
    }
}

#[test]
fn a_shipment_does_not_hide_a_missing_payment() {
    let mut driven = Driven::new(ORDER).with(&chain(&["OrderCreated", "ShipmentCreated"]));
    driven.read_up_to(40_000);
    assert_eq!((driven.state(), &*driven.missing()[0]), (Overdue, "PaymentCompleted"));
}

#[test]
fn a_shipped_order_that_is_cancelled_is_compensated() {
    let driven = Driven::new(ORDER).with(&shipped()).with(&[event(9, "OrderCancelled", None)]);
    assert_eq!(driven.state(), Compensated);
}

#[test]
fn a_cause_does_not_meet_what_its_effect_expects() {
    let events = chain(&["OrderCreated", "OrderCancelled", "Noted", "PaymentFailed"]);
    let driven = Driven::new(ORDER).with(&events);
    assert_eq!((driven.state(), driven.missing()), (Running, vec!["OrderCancelled".into()]));
    assert_eq!(driven.with(&[event(4, "OrderCancelled", Some(1))]).state(), Compensated);
}

#[test]
fn events_wait_for_their_start_without_a_deadline() {
    let mut driven = Driven::new(ORDER);
    assert_eq!(driven.take(event(9, "Noted", None)), []);
    assert_eq!(driven.log, []);
    assert_eq!(driven.take(shipped().remove(1)), []);
    assert_eq!(driven.read_up_to(u64::MAX), []);
    assert!(driven.run.view().is_none() && !driven.is_open());
    driven.take(shipped().remove(0));
    assert_eq!(driven.run.standing(), standing(Running, Some(31_000)));
}

#[test]
fn a_copy_is_dropped_but_not_another_event_with_the_same_id() {
    let mut driven = Driven::new(ORDER).with(&shipped()[..1]);
    let records = driven.log.len();
    driven.take(Event { id: "e0".into(), ..event(5, "OrderCreated", None) });
    assert_eq!(driven.log.len(), records);
    driven.take(Event { id: "e0".into(), ..event(6, "PaymentFailed", Some(0)) });
    assert_eq!(driven.missing(), ["OrderCancelled"]);
}

#[test]
fn a_run_keeps_its_definition_until_it_is_removed() {
    let mut driven = Driven::new(ORDER).with(&shipped()[..1]);
    driven.rules = Driven::new(&ORDER.replace("30000", "5")).rules;
    driven.take(shipped().remove(1));
    let from = standing(Running, Some(31_000));
    assert_eq!(driven.run.standing(), from);
    assert_eq!(driven.step(Input::Remove), [Effect::Changed { from, to: Standing::default() }]);
    assert_eq!((driven.crash(), &driven.run), (vec![], &Run::default()));
    assert_eq!(driven.with(&shipped()[..1]).run.standing(), standing(Running, Some(5)));
}

#[test]
fn a_loop_is_one_source_and_type_too_often_along_one_chain() {
    let round = ["OrderCreated", "Ping", "Pong", "Ping", "Pong", "Ping"];
    let state = |most, events: &[Event]| Driven::with_repeats(ORDER, most).with(events).state();
    assert_eq!(state(2, &chain(&round[..5])), Running);
    assert_eq!(state(2, &chain(&round)), Looping);
    assert_eq!(state(0, &chain(&round)), Running);
    let cycle = Driven::with_repeats(ORDER, 2).with(&chain(&round)).view().cycle;
    assert_eq!(cycle.unwrap(), ["Ping", "Pong"]);

    let mut events = chain(&round);
    events[5].source = Some("other".into());
    events.extend((6..12).map(|position| event(position, "Ping", Some(0))));
    assert_eq!(state(2, &events), Running);
}

#[test]
fn order_comes_from_causes_and_not_from_times() {
    let mut events = refunded();
    events.iter_mut().for_each(|event| event.position = 9 - event.position);
    let view = Driven::new(ORDER).with(&events).view();
    let shown = view.events.iter().map(|it| (&*it.id, it.clock, it.cause, &it.concurrent[..]));
    let wanted: [(_, _, _, &[usize]); 5] = [
        ("e0", 1, None, &[]),
        ("e1", 2, Some(0), &[]),
        ("e2", 3, Some(1), &[]),
        ("e4", 4, Some(2), &[4]),
        ("e3", 4, Some(2), &[3]),
    ];
    assert_eq!(shown.collect::<Vec<_>>(), wanted);
}
