//! Items, fallbacks, deliveries after an abort, several signals, and timers that are moved.

use handfast_sim::waits::{List, ORDER_NAMES, walk_order};

use super::*;
use crate::bound::is_long;

const RESERVE: Part = Part::of(Does::Reserve);
const CARD: Part = Part { continues_on_refusal: true, ..STEP };
const INVOICE: Part = Part { is_fallback: true, ..STEP };
const SORRY: Part = Part { on_abort: true, ..DELIVER };
const SECOND: Part = Part { shares_signals: true, ..SIGNAL };

const TORN: Budget = Budget { cuts: 1, ..NONE };
const DROPS: Budget = Budget { drops: 2, ..NONE };
const STUCK: Budget = Budget { breaks: 1, meddles: 1, ..NONE };

const fn each(count: u8, at_once: u8, part: Part) -> Part {
    Part { list: Some(List { count, at_once }), ..part }
}

const fn of_two(part: Part) -> Part {
    Part { has_two_signals: true, ..part }
}

#[rustfmt::skip]
const CASES: &[Row] = &[
    ("three items, two at once", &[each(3, 2, STEP)], CRASH,
        &["two items at once", "an item is undone", "an item's undo is early"]),
    ("three items, two at once, a torn turn", &[each(3, 2, STEP)], TORN, &["a turn is torn"]),
    ("two items, one after the other", &[each(2, 1, STEP), STEP], LOSS,
        &["an item's undo is early"]),
    ("two items at once, two calls fail", &[each(2, 2, STEP)], DROPS, &["an item is undone"]),
    ("items that need an operator", &[each(2, 2, STEP), STEP], Budget { drops: 1, ..STUCK },
        &["an item is declared", "all items are declared"]),
    ("two reservations at once", &[each(2, 2, RESERVE)], LOSS, &["two items at once"]),
    ("three reservations, an operator", &[each(3, 1, RESERVE)], STUCK, &["an item is declared"]),
    ("three deliveries, two at once", &[STEP, each(3, 2, DELIVER)], Budget { crashes: 1, ..STUCK },
        &["two items at once", "an item is declared"]),
    ("empty lists, and one item",
        &[each(0, 1, STEP), each(0, 1, RESERVE), each(1, 2, STEP), each(0, 1, DELAYED)],
        Budget { crashes: 1, ..TORN }, &["a turn is torn"]),
    ("a step and its fallback", &[CARD, INVOICE], Budget { cuts: 1, ..LOSS },
        &["a fallback is called", "the run goes on after a refusal"]),
    ("two items and their fallback", &[each(2, 2, CARD), INVOICE], CRASH,
        &["a fallback is called"]),
    ("a point of no return and its fallback", &[Part { no_return: true, ..CARD }, INVOICE], LOSS,
        &["a fallback is called", DEADLINE]),
    ("two steps, and a delivery for each outcome", &[STEP, STEP, DELIVER, SORRY], LOSS,
        &["an abort is announced"]),
    ("items that announce an abort", &[each(2, 2, RESERVE), each(2, 1, SORRY)], TORN,
        &["an abort is announced"]),
    ("the first of two signals", &[STEP, of_two(SIGNAL), STEP], Budget { crashes: 1, ..TORN },
        &["the other signal has counted", "kept", "taken"]),
    ("two waits for one signal", &[OPTIONAL, STEP, SECOND], CRASH,
        &["a signal counts for two waits", "the second wait takes the signal"]),
    ("two waits for two signals", &[of_two(OPTIONAL), of_two(SECOND), DELIVER], TORN,
        &["a signal counts for two waits", "the other signal has counted"]),
    ("timers that are moved", &[SIGNAL, DELAYED], Budget { delays: 2, ..CRASH },
        &["a wait is extended", "a wait is ended now", "aborted: wait_timeout"]),
];

#[rustfmt::skip]
const LARGE_CASES: &[Row] = &[
    ("three items, two at once, a crash, a lost call", &[each(3, 2, STEP), SORRY], LOSS,
        &["an item's undo is early"]),
    ("three items in order, every fault", &[each(3, 1, STEP)],
        Budget { breaks: 1, meddles: 1, ..LOSS }, &["an item is declared"]),
    ("three reservations, two at once, a crash, a torn turn", &[each(3, 2, RESERVE)],
        Budget { crashes: 1, ..TORN }, &["a turn is torn"]),
];

#[test]
fn orders_are_right_in_every_schedule() {
    page::table("order configurations", &all_hold(CASES));
}

#[test]
fn large_orders_are_right_in_a_long_run() {
    if is_long() {
        page::table("large order configurations", &all_hold(LARGE_CASES));
    }
}

#[test]
fn orders_are_right_in_random_schedules() {
    all_walks_hold(CASES, walk_order, if is_long() { 50_000 } else { 3_000 });
}

#[test]
fn every_known_mistake_is_found_both_ways() {
    let table = all_are_found(CASES, mistakes::OF_ORDERS, walk_order, &ORDER_NAMES);
    page::table("order mutants", &table);
}
