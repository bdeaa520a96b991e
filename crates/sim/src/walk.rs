//! The random check: long random schedules of larger worlds.
//!
//! Everything is drawn from a seed: the nodes, the transactions, the faults, and every step. At the
//! end of a world there are no more faults, and everything must finish. A failure is reported with
//! its seed and a shortened schedule.

pub(crate) mod calm;
mod draw;
mod shrink;

use std::{ops::ControlFlow, rc::Rc};

use self::draw::Rates;
pub(crate) use self::shrink::replay;
use crate::{
    coverage::Coverage,
    explore::Violation,
    invariants,
    mutants::{self, Mutant},
    random::Random,
    trace::Trace,
    world::{Action, Setup, World},
};

/// What to check.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed of the first world. The next world has the next seed.
    pub seed: u64,
    /// The check ends after the world in which it reaches this number of steps.
    pub steps: u64,
    /// The number of coordinators and shards in each world; random if absent.
    pub nodes: Option<u8>,
    /// A known mistake.
    pub mutant: Option<&'static Mutant>,
}

impl Default for Options {
    fn default() -> Self {
        Self { seed: 0, steps: 1_000_000, nodes: None, mutant: None }
    }
}

/// How far a check has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Finished worlds.
    pub worlds: u64,
    /// Steps taken in them.
    pub steps: u64,
    /// The situations that were reached.
    pub coverage: Coverage,
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct Walked {
    /// How far it came.
    pub progress: Progress,
    /// The first failure.
    pub failure: Option<Failure>,
}

/// A world in which an invariant does not hold.
#[derive(Clone, Debug)]
pub struct Failure {
    /// What does not hold.
    pub violation: Violation,
    /// The seed of this world.
    pub seed: u64,
    /// What the world is made of.
    pub setup: Rc<Setup>,
    /// The whole schedule.
    pub actions: Vec<Action>,
    /// The part of it that suffices.
    pub shortened: Vec<Action>,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { violation, setup, shortened: actions, .. } = self;
        write!(f, "{}", Trace { setup, violation, actions })?;
        writeln!(f, "seed {}, {} steps:", self.seed, self.actions.len())?;
        self.actions.iter().try_for_each(|action| writeln!(f, "| {action}"))
    }
}

/// Worlds between two calls of the progress callback.
const REPORT_WORLDS: u64 = 64;

/// Checks one world after the other. `watch` is told the progress, and can end the check.
pub fn run(options: Options, mut watch: impl FnMut(&Progress) -> ControlFlow<()>) -> Walked {
    mutants::choose(options.mutant);
    let mut progress = Progress::default();
    while progress.steps < options.steps {
        let seed = options.seed.wrapping_add(progress.worlds);
        let mut walk = Walk::new(seed, options);
        let found = walk.finish();
        progress.worlds += 1;
        progress.steps += walk.steps;
        progress.coverage.extend(walk.coverage);
        if let Err(violation) = found {
            let failure = Some(shrink::failure(violation, seed, walk.world.setup, walk.actions));
            return Walked { progress, failure };
        }
        if progress.worlds.is_multiple_of(REPORT_WORLDS) && watch(&progress).is_break() {
            break;
        }
    }
    Walked { progress, failure: None }
}

/// One world, and what has happened in it.
struct Walk {
    world: World,
    rates: Rates,
    random: Random,
    /// Shifts the steps at which nodes are checked, so that they differ between seeds.
    phase: u64,
    steps: u64,
    actions: Vec<Action>,
    coverage: Coverage,
}

/// Steps between two looks at the situations that the state shows.
const COVERAGE_EVERY: u64 = 16;
/// Steps between two checks of each node alone, which take longer.
const NODES_EVERY: u64 = 32;

impl Walk {
    fn new(seed: u64, options: Options) -> Self {
        let mut random = Random::new(seed);
        let setup = draw::setup(&mut random, options);
        let rates = Rates::draw(&mut random);
        let world = World::new(Rc::new(setup));
        let (steps, actions, coverage) = (0, Vec::new(), Coverage::default());
        Self { world, rates, random, phase: seed % NODES_EVERY, steps, actions, coverage }
    }

    fn finish(&mut self) -> Result<(), Violation> {
        for _ in 0..self.rates.steps {
            let Some(action) = self.rates.next(&self.world, &mut self.random) else { break };
            self.actions.push(action);
            self.world.act(self.actions.last().expect("just put there"));
            self.steps += 1;
            invariants::check_world(&self.world)?;
            if self.steps.is_multiple_of(COVERAGE_EVERY) {
                self.coverage.extend(self.world.reached());
            }
            if (self.phase + self.steps).is_multiple_of(NODES_EVERY) {
                check_nodes(&self.world)?;
            }
        }
        self.coverage.extend(self.world.reached());
        self.steps += calm::settle(&mut self.world)?;
        self.coverage.extend(self.world.reached());
        check_nodes(&self.world)
    }
}

fn check_nodes(world: &World) -> Result<(), Violation> {
    world.nodes.iter().try_for_each(|node| invariants::check_node(&world.setup, node))
}
