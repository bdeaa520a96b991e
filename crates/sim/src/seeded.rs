//! The loop of the checks that make one random world from each seed.

use std::{collections::BTreeSet, ops::ControlFlow};

/// What to check.
#[derive(Clone, Copy, Debug)]
pub struct Options<Mistake> {
    /// The seed of the first world. The next world has the next seed.
    pub seed: u64,
    /// The check ends after the world in which it reaches this number of steps.
    pub steps: u64,
    /// The rule that all nodes break.
    pub mistake: Option<Mistake>,
}

/// How far a check has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress<Situation> {
    /// Finished worlds.
    pub worlds: u64,
    /// Steps taken in them.
    pub steps: u64,
    /// The situations that were reached.
    pub reached: BTreeSet<Situation>,
}

impl<Situation> Default for Progress<Situation> {
    fn default() -> Self {
        Self { worlds: 0, steps: 0, reached: BTreeSet::new() }
    }
}

/// Checks worlds up to the first failure, and calls `watch` after every `report_worlds` of them.
/// `check_world` gets a seed, and adds its steps and situations to the progress.
pub(crate) fn run<Mistake, Situation, Failure>(
    options: &Options<Mistake>,
    report_worlds: u64,
    mut watch: impl FnMut(&Progress<Situation>) -> ControlFlow<()>,
    mut check_world: impl FnMut(u64, &mut Progress<Situation>) -> Option<Failure>,
) -> (Progress<Situation>, Option<Failure>) {
    let mut progress = Progress::default();
    while progress.steps < options.steps {
        let failure = check_world(options.seed.wrapping_add(progress.worlds), &mut progress);
        progress.worlds += 1;
        if failure.is_some() {
            return (progress, failure);
        }
        if progress.worlds.is_multiple_of(report_worlds) && watch(&progress).is_break() {
            break;
        }
    }
    (progress, None)
}
