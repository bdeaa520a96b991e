//! Shortens the schedule of a failure (delta debugging, Zeller 1999).

use std::rc::Rc;

use super::{Failure, calm, check_nodes};
use crate::{
    explore::Violation,
    invariants,
    world::{Action, Setup, World},
};

const REPLAYS_MAX: usize = 4_000;

pub(super) fn failure(
    violation: Violation,
    seed: u64,
    setup: Rc<Setup>,
    actions: Vec<Action>,
) -> Failure {
    // A replay checks all invariants after every step, so it may find another violation, and
    // earlier.
    let (violation, mut shortened) =
        replay(&setup, &actions).unwrap_or_else(|| (violation, actions.clone()));
    let mut replays = 0;
    let mut part = shortened.len().div_ceil(2);
    while part > 0 && replays < REPLAYS_MAX {
        let mut from = 0;
        let mut found = false;
        while from < shortened.len() && replays < REPLAYS_MAX {
            let to = (from + part).min(shortened.len());
            let rest = [&shortened[..from], &shortened[to..]].concat();
            replays += 1;
            match replay(&setup, &rest) {
                Some((again, done)) if again.invariant == violation.invariant => {
                    shortened = done;
                    found = true;
                }
                _ => from = to,
            }
        }
        if !found || part > 1 {
            part /= 2;
        }
    }
    Failure { violation, seed, setup, actions, shortened }
}

/// Takes those steps of a schedule that are possible. Returns the first violation, and the steps
/// that led to it.
pub(crate) fn replay(setup: &Rc<Setup>, actions: &[Action]) -> Option<(Violation, Vec<Action>)> {
    let mut world = World::new(Rc::clone(setup));
    let mut done = Vec::new();
    for action in actions {
        if !world.can(action) {
            continue;
        }
        world.act(action);
        done.push(action.clone());
        // The exhaustive check has the same order.
        let holds = check_nodes(&world).and_then(|()| invariants::check_world(&world));
        if let Err(violation) = holds {
            return Some((violation, done));
        }
    }
    calm::settle(&mut world).and_then(|_| check_nodes(&world)).err().map(|found| (found, done))
}
