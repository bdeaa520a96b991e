//! A spread cluster in random schedules and virtual time: shares join, move blocks, leave and die.
//!
//! Each share runs the production partition, the machine of transactions, the steps of the map and
//! the search for orphans. All around them is a model:
//!
//! * `store`: the map, the log and the queue of ordered deliveries.
//! * `share`: turns and calls, `moves`: taking and giving, and `locks`: tries and sweeps.
//! * `owner`: claims, sessions and the search for orphans, at the `resources`.
//! * `world`: the routing of requests, faults, and the `network` between all of them.
//!
//! Each rule can be broken on purpose, by a [`Mistake`]; `invariants` must notice it.

mod invariants;
mod locks;
mod mistake;
mod moves;
mod network;
mod owner;
mod resources;
mod share;
mod store;
mod work;
mod world;

use std::{collections::BTreeSet, fmt, ops::ControlFlow};

use self::world::World;
pub use self::{
    invariants::INVARIANTS,
    mistake::{Mistake, Situation},
};
use crate::explore::Violation;

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 16;

/// What to check.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed of the first world. The next world has the next seed.
    pub seed: u64,
    /// The check ends after the world in which it reaches this number of steps.
    pub steps: u64,
    /// The rule that all nodes break.
    pub mistake: Option<Mistake>,
}

/// How far a check has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Finished worlds.
    pub worlds: u64,
    /// Steps taken in them.
    pub steps: u64,
    /// The situations that were reached.
    pub reached: BTreeSet<Situation>,
}

/// A world in which an invariant does not hold.
#[derive(Clone, Debug)]
pub struct Failure {
    /// What does not hold.
    pub violation: Violation,
    /// The seed of this world.
    pub seed: u64,
    /// What led to it: the time in ms, the epoch that it concerns or 0, and what happened.
    pub history: Vec<(u64, u32, Situation)>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\nseed {}:", self.violation, self.seed)?;
        self.history.iter().try_for_each(|(at_ms, epoch, situation)| {
            let epoch = if *epoch == 0 { String::new() } else { format!("e{epoch}") };
            write!(f, "\n| {at_ms:>6} ms {epoch:3} {}", situation.name())
        })
    }
}

/// Checks one world after the other, up to the first failure. `watch` is told the progress, and can
/// end the check.
pub fn run(
    options: Options,
    mut watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> (Progress, Option<Failure>) {
    let mut progress = Progress::default();
    while progress.steps < options.steps {
        let seed = options.seed.wrapping_add(progress.worlds);
        let (steps, facts) = World::new(seed, options.mistake).run();
        progress.worlds += 1;
        progress.steps += steps;
        progress.reached.extend(facts.history.iter().map(|(.., situation)| *situation));
        if let Some(violation) = facts.violation {
            return (progress, Some(Failure { violation, seed, history: facts.history }));
        }
        if progress.worlds.is_multiple_of(REPORT_WORLDS) && watch(&progress).is_break() {
            break;
        }
    }
    (progress, None)
}
