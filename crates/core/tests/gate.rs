//! The gate at which commits and cuts take turns.

use std::sync::Arc;

use handfast_core::{
    gate::{Gate, Key, Turn},
    id::RunId,
};

fn key(number: u64) -> Key {
    (RunId { epoch: 1, number }, 0)
}

#[test]
fn cuts_and_commits_go_in_the_order_of_their_tickets() {
    let (mut gate, gid) = (Gate::default(), Arc::from("g"));
    let before = gate.enter(key(1), &gid);
    let first = gate.close();
    let between = gate.enter(key(2), &gid);
    let second = gate.close();
    let after = gate.enter(key(3), &gid);
    assert_eq!(gate.enter(key(1), &gid), before, "a second try keeps its place");
    let passing = |gate: &Gate| [before, between, after].map(|it| gate.may_pass(it));
    assert_eq!((passing(&gate), gate.turn(first)), ([true, false, false], Turn::Wait));
    assert!(gate.leave(key(1)) && !gate.leave(key(1)));
    assert_eq!([gate.turn(first), gate.turn(second)], [Turn::Clear, Turn::Wait]);
    gate.open(first);
    assert_eq!((passing(&gate), gate.turn(first)), ([true, true, false], Turn::Blocked));
    gate.leave(key(2));
    assert_eq!(gate.turn(second), Turn::Clear);
    gate.open(second);
    assert_eq!(passing(&gate), [true; 3]);
}

#[test]
fn a_doubt_blocks_also_a_cut_that_came_before_it() {
    let (mut gate, gid) = (Gate::default(), Arc::from("mixed"));
    let cut = gate.close();
    gate.doubt(key(1));
    assert_eq!(gate.turn(cut), Turn::Clear, "it has not entered");
    gate.enter(key(1), &gid);
    gate.doubt(key(1));
    gate.doubt(key(1));
    assert_eq!((gate.turn(cut), gate.in_doubt()), (Turn::Blocked, Some(&gid)));
    gate.leave(key(1));
    assert_eq!((gate.turn(cut), gate.in_doubt()), (Turn::Clear, None));
}
