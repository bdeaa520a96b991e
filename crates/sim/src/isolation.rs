//! Snapshots and serializable transactions over several databases, in random schedules and virtual
//! time.
//!
//! The transaction machine, the gates and the resource locks are those of production. The code that
//! joins them is a model:
//!
//! * `node`: turns, calls and restarts, and the way of each commit through its gate.
//! * `cuts`: readers, and `locking`: when resource locks are taken and released.
//! * `database`: versions, row locks and prepared branches; `world`: time, network and faults.
//!
//! Each rule can be broken on purpose, by a [`Mistake`]. `invariants` must notice it from what the
//! databases have read and written, without a look at gates or locks.

mod cuts;
mod database;
mod invariants;
mod locking;
mod mistake;
mod node;
mod world;

use std::{fmt, ops::ControlFlow};

use self::world::World;
pub use self::{
    invariants::INVARIANTS,
    mistake::{Mistake, Situation},
};
use crate::{explore::Violation, seeded};

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 64;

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
    /// Its transactions and cuts, and then its steps.
    pub history: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\nseed {}:", self.violation, self.seed)?;
        self.history.iter().try_for_each(|line| write!(f, "\n| {line}"))
    }
}

/// Checks one world after the other, up to the first failure. `watch` is told the progress, and can
/// end the check.
pub fn run(
    options: Options,
    watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> (Progress, Option<Failure>) {
    seeded::run(&options, REPORT_WORLDS, watch, |seed, progress| {
        let mut world = World::new(seed, options.mistake);
        let verdict = world.run();
        progress.steps += world.steps.len() as u64;
        progress.reached.extend(&world.reached);
        Some(Failure { violation: verdict.err()?, seed, history: world.history() })
    })
}
