//! The order of arrival does not matter, and the result is that of a plain model.

use handfast_flow::{Effect, Event, Standing};
use handfast_wire::{FlowDefinition, FlowRun, FlowState};

use crate::{Driven, ORDER, Random, chain, event, refunded, shipped};

/// Feeds the events in every order, each once more at the end, and returns the only result and
/// the number of orders. Whoever follows the effects must know where the run stands.
fn in_every_order(empty: &Driven, events: &[Event]) -> (Driven, usize) {
    let wanted = empty.clone().with(events);
    let (mut ahead, mut orders) = (vec![(empty.clone(), events.to_vec())], 0);
    while let Some((driven, rest)) = ahead.pop() {
        for next in 0..rest.len() {
            let (mut driven, mut rest) = (driven.clone(), rest.clone());
            let (from, effects) = (driven.run.standing(), driven.take(rest.remove(next)));
            let to = driven.run.standing();
            assert_eq!(
                effects,
                Vec::from_iter((from != to).then_some(Effect::Changed { from, to }))
            );
            ahead.push((driven, rest));
        }
        if rest.is_empty() {
            assert_eq!(driven.run, wanted.run);
            assert_eq!(driven.clone().with(events).log, driven.log);
            orders += 1;
        }
    }
    (wanted, orders)
}

#[test]
fn every_part_of_every_way_of_an_order() {
    let declined = chain(&["OrderCreated", "PaymentFailed", "OrderCancelled"]);
    let ways = [
        (shipped(), FlowState::Completed),
        (refunded(), FlowState::Compensated),
        (declined, FlowState::Compensated),
    ];
    let (empty, mut orders) = (Driven::new(ORDER), 0);
    for (way, end) in ways {
        for part in 0..1_usize << way.len() {
            let is_in = |event: &&Event| part >> event.position & 1 == 1;
            let events: Vec<_> = way.iter().filter(is_in).cloned().collect();
            let (driven, count) = in_every_order(&empty, &events);
            let has = |kind| events.iter().any(|event| event.kind == kind);
            let lacks_refund = has("InventoryReservationFailed") && !has("PaymentRefunded");
            let has_ended = events.len() == way.len() || has("OrderCancelled") && !lacks_refund;
            let state = if has_ended { end } else { FlowState::Running };
            assert_eq!(driven.run.standing().state, (part & 1 == 1).then_some(state), "{events:?}");
            orders += count;
        }
    }
    assert_eq!(orders, 65 + 326 + 16);
}

#[test]
fn an_event_that_was_stored_twice() {
    let mut events = refunded();
    events.push(Event { position: 8, at_ms: 8000, ..events[2].clone() });
    let (driven, orders) = in_every_order(&Driven::new(ORDER), &events);
    assert_eq!((driven.run, orders), (Driven::new(ORDER).with(&refunded()).run, 720));
}

#[test]
fn causes_that_lead_in_a_circle() {
    let mut events = refunded();
    events[0].causationid = Some("e2".into());
    events[4].causationid = Some("e4".into());
    let view = in_every_order(&Driven::new(ORDER), &events).0.view();
    let clocks: Vec<_> = view.events.iter().map(|event| (event.position, event.clock)).collect();
    assert_eq!(clocks, [(0, 1), (4, 1), (1, 2), (2, 3), (3, 4)]);
}

const SMALL: &str = "
flow: small
start: A
expect:
  A: {one_of: [B, C], within_ms: 20000}
  B: {all_of: [C, D], within_ms: 10000}
  C: {one_of: [E], within_ms: 30000}
completed: [E]
compensated: [D]
";

/// Any types, and any causes: none, later ones, unknown ones, circles.
fn any_events(random: &mut Random, count: u64) -> Vec<Event> {
    let start = random.below(count);
    let any = |at| {
        let kind = if at == start { "A" } else { random.pick(&["A", "B", "C", "D", "E"]) };
        let anywhere = Some(random.below(count + 1));
        event(at, kind, random.pick(&[None, u64::checked_sub(at, 1), anywhere, anywhere]))
    };
    (0..count).map(any).collect()
}

#[test]
fn any_five_events() {
    let (mut random, empty) = (Random(1), Driven::with_repeats(SMALL, 2));
    for _ in 0..40 {
        assert_eq!(in_every_order(&empty, &any_events(&mut random, 5)).1, 120);
    }
}

/// The positions of an event and of all its causes. The first event of a circle has no cause.
fn lineage(events: &[Event], of: usize) -> Vec<usize> {
    let mut line = vec![of];
    loop {
        let id = events[*line.last().unwrap()].causationid.as_ref();
        let Some(cause) = events.iter().position(|it| Some(&it.id) == id) else { return line };
        if let Some(from) = line.iter().position(|at| *at == cause) {
            let first = (from..line.len()).min_by_key(|place| line[*place]).unwrap();
            return line[..=first].to_vec();
        }
        line.push(cause);
    }
}

/// The state, and each open expectation with its deadline and position.
fn model(flow: &FlowDefinition, events: &[Event]) -> (FlowState, Vec<(u64, u64, Vec<String>)>) {
    let (mut open, mut is_looping) = (Vec::new(), false);
    for (at, event) in events.iter().enumerate() {
        let line = lineage(events, at);
        is_looping |= line.iter().filter(|it| events[**it].kind == event.kind).count() > 2;
        let Some(wanted) = flow.expect.get(&event.kind) else { continue };
        let others = || events.iter().filter(|it| !line.contains(&(it.position as usize)));
        let has = |kind: &String| others().any(|other| other.kind == *kind);
        let missing = wanted.one_of.iter().chain(&wanted.all_of).filter(|kind| !has(kind));
        let missing: Vec<_> = missing.cloned().collect();
        let follows = |it: &Event| {
            it.position > event.position || lineage(events, it.position as usize).contains(&at)
        };
        let is_given_up = event.kind != "B" && others().any(|it| it.kind == "D" && follows(it));
        if !missing.is_empty() && !wanted.one_of.iter().any(has) && !is_given_up {
            open.push((event.at_ms + wanted.within_ms.unwrap(), event.position, missing));
        }
    }
    open.sort();
    let has = |kind| events.iter().any(|event| event.kind == kind);
    let state = match open.is_empty() {
        _ if is_looping => FlowState::Looping,
        true if has("D") => FlowState::Compensated,
        true if has("E") => FlowState::Completed,
        _ => FlowState::Running,
    };
    (state, open)
}

fn check_graph(view: &FlowRun, events: &[Event]) {
    let position = |index: usize| view.events[index].position as usize;
    assert!(view.events.is_sorted_by_key(|event| (event.clock, event.position)));
    assert_eq!(view.events.len(), events.len());
    for (index, event) in view.events.iter().enumerate() {
        let line = lineage(events, position(index));
        assert_eq!(event.clock, line.len() as u64);
        assert_eq!(event.cause.map(position), line.get(1).copied());
        let concurrent = (0..events.len()).filter(|other| {
            !line.contains(&position(*other))
                && !lineage(events, position(*other)).contains(&line[0])
        });
        assert_eq!(event.concurrent, concurrent.collect::<Vec<_>>());
    }
}

#[test]
fn any_events_end_as_the_model_says() {
    let (mut random, empty) = (Random(2), Driven::with_repeats(SMALL, 2));
    let mut seen = std::collections::BTreeSet::new();
    for round in 0..1500 {
        let events = any_events(&mut random, 1 + round % 10);
        let mut driven = empty.clone().with(&events);
        let (state, open) = model(empty.rules.definition(), &events);
        let view = driven.view();
        check_graph(&view, &events);
        let expected = view.expected.iter();
        let expected =
            expected.map(|it| (it.due_at_ms, view.events[it.after].position, it.missing.clone()));
        assert_eq!(expected.collect::<Vec<_>>(), open, "{events:?}");
        let due_at_ms = open.first().map(|open| open.0);
        assert_eq!(driven.run.standing(), Standing { state: Some(state), due_at_ms });

        let now_ms = 10_000 + random.below(30) * 1000;
        driven.read_up_to(now_ms);
        let is_late = due_at_ms.is_some_and(|due_at_ms| due_at_ms <= now_ms);
        let state = if is_late && state == FlowState::Running { FlowState::Overdue } else { state };
        let due_at_ms = open.iter().map(|open| open.0).find(|due_at_ms| *due_at_ms > now_ms);
        assert_eq!(driven.run.standing(), Standing { state: Some(state), due_at_ms });
        assert_eq!(driven.view().was_overdue, is_late);
        driven.crash();
        seen.insert(state);
    }
    assert_eq!(seen, FlowState::ALL.into());
}
