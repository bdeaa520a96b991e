//! Several nodes over one replicated store, in random schedules and virtual time.
//!
//! Each node runs the production partition, the machines of transactions and locks, and the search
//! for orphans. All around them is a model:
//!
//! * `rows` and `store`: what each statement does, and a primary with a synchronous standby.
//! * `node`: a standby, which watches, takes over and forwards.
//! * `owner`: turns and appends, and `calls`: claims, calls and searches at resources.
//! * `clients`, `resources`, `faults`, and the `network` between all of them.
//!
//! Each rule of the design can be broken on purpose, by a [`Mistake`]; `invariants` must notice it.

mod calls;
mod clients;
mod faults;
mod invariants;
mod mistake;
mod network;
mod node;
mod owner;
mod remote;
mod resources;
mod rows;
mod situation;
mod store;
mod world;

use std::{fmt, ops::ControlFlow};

use self::world::World;
pub use self::{invariants::INVARIANTS, mistake::Mistake, situation::Situation};
pub(crate) use self::{
    mistake::named,
    resources::{Order, branch_of},
};
use crate::{
    explore::Violation,
    mutants::{self, Mutant},
    seeded,
};

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 16;

/// A mistake of the cluster may leave records that do not fit, which the machines then accept.
static MISTAKEN: Mutant = Mutant { name: "a mistake of the cluster", ..Mutant::NONE };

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
    /// What led to it: the time in ms, the node if it concerns one, and what happened.
    pub history: Vec<(u64, Option<usize>, Situation)>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\nseed {}:", self.violation, self.seed)?;
        self.history.iter().try_for_each(|(at_ms, node, situation)| {
            let node = node.map(|node| format!("n{node}")).unwrap_or_default();
            write!(f, "\n| {at_ms:>6} ms {node:2} {}", situation.name())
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
        mutants::choose(options.mistake.map(|_| &MISTAKEN));
        let (steps, facts) = World::new(seed, options.mistake).run();
        progress.steps += steps;
        progress.reached.extend(facts.history.iter().map(|(.., situation)| *situation));
        Some(Failure { violation: facts.violation?, seed, history: facts.history })
    })
}
