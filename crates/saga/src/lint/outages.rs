//! Warnings about what a run holds or loses while a step or a delivery keeps failing.

use handfast_wire::{Branch, BranchKind, Defaults, SagaDefinition, SagaFinding};

use super::warning;
use crate::{
    order::{Order, kind},
    pauses::asks_to_pause,
    span,
};

/// The least deadline that leaves an operator the time to correct a bug.
const PAUSE_DEADLINE_MS_MIN: u64 = 24 * 3_600_000;

/// The warnings for a definition of which a step pauses. `deadline_ms` is its deadline, if that is
/// the same in all runs.
pub(super) fn of_pauses(definition: &SagaDefinition, deadline_ms: Option<u64>) -> Vec<SagaFinding> {
    let mut warnings = Vec::new();
    // A deadline says how long the others may wait.
    if !definition.locks.is_empty() && definition.deadline_ms.is_none() {
        let message = "a paused run holds its `locks` until an operator acts";
        let better = "give the saga a `deadline`, or say `on_exhausted: abort`";
        warnings.push(warning("pause_holds_locks", None, message, better));
    }
    if let Some(ms) = deadline_ms.filter(|ms| *ms < PAUSE_DEADLINE_MS_MIN) {
        let message = format!("the deadline aborts a paused run after {}", span(ms));
        let better = "leave time for a correction, such as `deadline: 7d`";
        warnings.push(warning("pause_with_short_deadline", None, message, better));
    }
    warnings
}

/// Warns of steps that may abort in spite of `pause`, because another branch is prepared then.
pub(super) fn unapplied_pauses(
    branches: &[Branch],
    defaults: Option<&Defaults>,
    order: &Order,
) -> Vec<SagaFinding> {
    let warn = |step: usize| {
        let may_be_prepared =
            |at: &usize| kind(&branches[*at]) == BranchKind::Prepare && !order.is_before(step, *at);
        let name = &branches[(0..branches.len()).find(may_be_prepared)?].name;
        let message = format!("it aborts instead of pausing while {name} is prepared");
        let better = format!("let {name} come after it, or give it `on_exhausted: abort`");
        Some(warning("pause_after_prepare", Some(&branches[step]), message, better))
    };
    let steps = (0..branches.len()).filter(|at| asks_to_pause(&branches[*at], defaults));
    steps.filter_map(warn).collect()
}

/// Warns of locks or a slot that a failing delivery keeps, unless the definition has chosen that.
pub(super) fn locks_held_for_deliveries(
    definition: &SagaDefinition,
    defaults: Option<&Defaults>,
) -> Option<SagaFinding> {
    let has_slot = definition.queue.as_ref().is_some_and(|queue| queue.concurrency.is_some());
    let has_chosen = defaults.is_some_and(|it| it.release_locks.is_some());
    if definition.locks.is_empty() && !has_slot || has_chosen {
        return None;
    }
    let follows_commit = |it: &&Branch| kind(it) == BranchKind::Deliver && !it.is_on_abort();
    let delivery = definition.branches.iter().find(follows_commit)?;
    let message = match definition.locks.is_empty() {
        false => "a committed run holds its `locks` for as long as this delivery is retried",
        true => "a committed run keeps its slot of the `queue` until this delivery is made",
    };
    let better = "say `release_locks: before_deliveries` in `defaults`; or `at_end`, if the \
                  delivery needs the locks";
    Some(warning("locks_held_for_deliveries", Some(delivery), message, better))
}
