//! Random schedules of a [`Model`] that is too large for the exhaustive search.

use super::{Counterexample, Model, Violation};
use crate::random::Random;

/// Faults are rare, or their budgets would be used up in the first steps.
const STEPS_PER_FAULT: usize = 12;
/// A schedule that is not settled after so many steps counts as blocked.
const STEPS_MAX: usize = 20_000;

/// Follows the schedule of `seed` to a settled state, and returns the number of its steps. The
/// model must limit its faults.
///
/// # Errors
/// An invariant does not hold, or the schedule does not settle.
pub fn sample<M: Model>(model: &M, seed: u64) -> Result<usize, Counterexample<M::Action>> {
    let mut random = Random::new(seed);
    let mut state = random.pick(&model.init()).clone();
    let mut actions = Vec::new();
    while !model.is_settled(&state) {
        let (faults, others): (Vec<_>, Vec<_>) =
            model.actions(&state).into_iter().partition(|action| model.is_fault(action));
        if others.is_empty() || actions.len() == STEPS_MAX {
            let violation = Violation::new(Violation::SETTLES, "the schedule does not end");
            return Err(Counterexample { violation, actions });
        }
        let has_fault = !faults.is_empty() && random.one_in(STEPS_PER_FAULT);
        let action = random.pick(if has_fault { &faults } else { &others });
        let after = model.next(&state, action);
        actions.push(action.clone());
        let checked = model.check(&state, action, &after).and_then(|()| model.check_state(&after));
        if let Err(violation) = checked {
            return Err(Counterexample { violation, actions });
        }
        state = after;
    }
    Ok(actions.len())
}
