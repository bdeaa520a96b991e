//! The end of a world: no more faults, and everything must finish.

use std::rc::Rc;

use crate::{
    explore::Violation,
    invariants,
    virtual_time::{Delay, VirtualTime},
    world::{Action, Patience, Setup, Step, World},
};

/// Everything must have finished by then.
const END_US: u64 = 600_000_000;

/// Connects all nodes, starts those that are down unless they died for good, and waits. Returns the
/// number of steps.
///
/// # Errors
/// An invariant does not hold. One of them is that everything finishes.
pub(crate) fn settle(world: &mut World) -> Result<u64, Violation> {
    world.left.ballots = u16::MAX;
    world.left.takeovers = None;
    // Messages are faster than all timers here, so no model of timeouts is needed.
    world.setup = Rc::new(Setup { patience: Patience::None, ..Setup::clone(&world.setup) });
    let (hop, sync) = (Delay::exactly(1_000), Delay::exactly(0));
    let mut time = VirtualTime::new(world.clone(), hop, sync, 0);
    time.plan(0, Action::Heal);
    if !world.setup.dead_for_good {
        world.nodes.iter().for_each(|node| time.plan(0, Action::Step(Step::Restart(node.place))));
    }
    let mut steps = 0;
    while !time.world.network.is_empty() || invariants::left(&time.world).is_some() {
        let Some(event) = time.next(END_US) else {
            let left = invariants::left(&time.world).unwrap_or_else(|| "messages go on".into());
            return Err(Violation::new(invariants::SETTLED, left));
        };
        if time.happen(event).is_some() {
            steps += 1;
            invariants::check_world(&time.world)?;
        }
    }
    *world = time.world;
    Ok(steps)
}
