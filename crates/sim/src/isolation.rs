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

use std::{collections::BTreeSet, fmt, ops::ControlFlow};

use self::world::World;
pub use self::{
    invariants::INVARIANTS,
    mistake::{Mistake, Situation},
};
use crate::explore::Violation;

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 64;

/// What to check.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed of the first world. The next world has the next seed.
    pub seed: u64,
    /// The check ends after the world in which it reaches this number of steps.
    pub steps: u64,
    /// The rule that is broken.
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
    mut watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> (Progress, Option<Failure>) {
    let mut progress = Progress::default();
    while progress.steps < options.steps {
        let seed = options.seed.wrapping_add(progress.worlds);
        let mut world = World::new(seed, options.mistake);
        let verdict = world.run();
        progress.worlds += 1;
        progress.steps += world.steps.len() as u64;
        progress.reached.append(&mut world.reached);
        if let Err(violation) = verdict {
            return (progress, Some(Failure { violation, seed, history: world.history() }));
        }
        if progress.worlds.is_multiple_of(REPORT_WORLDS) && watch(&progress).is_break() {
            break;
        }
    }
    (progress, None)
}
