//! Items, fallbacks, deliveries after an abort, several signals and moved timers.

use handfast_core::{
    limits::ITEMS_MAX,
    transaction::{Input, Transaction},
    work::Work,
};

use crate::{
    golden::World,
    waits::{check_traces, input},
};

#[test]
fn traces_are_as_written() {
    check_traces("orders", 15);
}

/// The number of records and their bytes, of a run that does its items and then undoes them.
fn log_of(count: usize) -> (usize, usize) {
    let mut world = World::<Transaction>::default();
    world.step(input("begin r1 A:step@x B:step@y A=each:8"));
    world.step(input(&format!("A lists {count}")));
    (0..count).for_each(|item| drop(world.step(input(&format!("A item {item} done 7")))));
    world.step(input("B does refused"));
    (0..count).rev().for_each(|item| drop(world.step(input(&format!("A item {item} done")))));
    assert_eq!(world.saved.summary().state, "aborted");
    (world.records.len(), serde_json::to_string(&world.records).unwrap().len())
}

#[test]
fn the_log_grows_linearly_with_the_items() {
    let (few, most) = (log_of(ITEMS_MAX / 10), log_of(ITEMS_MAX));
    assert_eq!((few.0, most.0), (2 * ITEMS_MAX / 10 + 7, 2 * ITEMS_MAX + 7));
    assert!(most.1 < 11 * few.1, "{few:?} {most:?}");
}

#[test]
fn only_an_item_without_its_output_is_passed_over() {
    for (answer, is_passed_over) in [("done", true), ("broken", false)] {
        let Input::Begin(mut begin) = input("begin r1 A:step+@x A=each:1") else { panic!() };
        let Work::Calls(calls) = &mut begin.branches[0].planned.work else { panic!() };
        calls.continues_without_output = true;
        let mut world = World::<Transaction>::default();
        world.step(Input::Begin(begin));
        let story = "A lists 2; A item 0 done 7; A item 1 unknown; abort-asked r2; A item 1 broken";
        story.split("; ").for_each(|line| drop(world.step(input(line))));
        world.step(input(&format!("A item 0 {answer}")));
        let known = world.saved.known.unwrap();
        assert_eq!((known.is_stuck(), known.is_passed_over(0)), (true, is_passed_over));
    }
}
