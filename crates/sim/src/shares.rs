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

use std::{fmt, ops::ControlFlow};

use self::world::World;
pub use self::{
    invariants::INVARIANTS,
    mistake::{Mistake, Situation},
};
use crate::{explore::Violation, seeded};

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 16;

/// What to check: the first `seed`, the number of `steps`, and a `mistake`.
pub type Options = seeded::Options<Mistake>;

/// How far a check has come: its `worlds`, their `steps`, and the situations `reached`.
pub type Progress = seeded::Progress<Situation>;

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
    watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> (Progress, Option<Failure>) {
    seeded::run(&options, REPORT_WORLDS, watch, |seed, progress| {
        let (steps, facts) = World::new(seed, options.mistake).run();
        progress.steps += steps;
        progress.reached.extend(facts.history.iter().map(|(.., situation)| *situation));
        Some(Failure { violation: facts.violation?, seed, history: facts.history })
    })
}
