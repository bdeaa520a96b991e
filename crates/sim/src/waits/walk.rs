//! Random schedules of larger runs, with many faults.

use handfast_core::transaction::{Timer, Transaction};

use super::{Action, Case, Check, Does, Part, Timeout, Truth};
use crate::{
    explore::{Counterexample, Model, Violation},
    mutants::Functions,
    random::Random,
    world::Budget,
};

/// Most steps from the last fault to the end.
const CALM_STEPS_MAX: usize = 2_000;

/// Draws a run of up to nine branches and its schedule from the seed: first with faults, then
/// without, and then it must end. Returns the check, which knows the situations that it reached.
///
/// # Errors
/// An invariant does not hold, in a run of these branches.
pub fn walk(
    machine: &'static Functions<Transaction>,
    seed: u64,
) -> Result<Check, (Vec<Part>, Counterexample<Action>)> {
    let mut random = Random::new(seed);
    let (branches, deadline) = (branches(&mut random), random.one_in(4));
    let check = Check::new(Case { branches, deadline, budget: Budget::PLENTY, machine });
    let (mut state, mut actions) = (check.init().remove(0), Vec::new());
    let faulty = random.between(10, 150);
    let violation = loop {
        if let Err(violation) = check.check_state(&state) {
            break violation;
        }
        let is_calm = actions.len() >= faulty;
        if is_calm && check.is_settled(&state) {
            return Ok(check);
        }
        let mut possible = check.actions(&state);
        possible.retain(|action| !is_calm || !check.is_fault(action));
        if possible.is_empty() || actions.len() > faulty + CALM_STEPS_MAX {
            break Violation::new(Violation::SETTLES, "something is left to do");
        }
        let action = loop {
            let action = *random.pick(&possible);
            if random.one_in(rarity(action)) {
                break action;
            }
        };
        check.act(&mut state, action);
        actions.push(action);
    };
    Err((check.case.branches, Counterexample { violation, actions }))
}

/// Branches that the node's checks would admit.
fn branches(random: &mut Random) -> Vec<Part> {
    use Does::{Delayed, Deliver, Later, NeedsOutput, Polled, Prepare, Signal, Sleep, Step, Until};
    use Timeout::{Aborts, Continues, Never};
    let (steps, deliveries) = (random.between(1, 6), random.between(1, 3));
    let point = random.one_in(2).then(|| random.below(steps));
    let other = if point.is_some() { Step } else { Prepare };
    let signals = [Never, Aborts, Continues].map(Signal);
    let voters =
        [&[Step, Later, Later, Polled, NeedsOutput, other, Sleep, Until][..], &signals].concat();
    let part = |at: usize| {
        let no_return = point == Some(at);
        let does = match at {
            _ if no_return => *random.pick(&[Step, Later, Polled]),
            _ if at < steps => *random.pick(&voters),
            _ => *random.pick(&[Deliver, Delayed, Delayed]),
        };
        // Every step is before or after the point of no return.
        let is_free = at > 0 && at != steps && !no_return && point != Some(at - 1);
        let is_beside = is_free && random.one_in(3);
        Part { does, has_condition: random.one_in(4), no_return, is_beside }
    };
    (0..steps + deliveries).map(part).collect()
}

/// An action is taken once in so many draws. If all were alike, nearly every run would be aborted
/// before its second branch.
fn rarity(action: Action) -> usize {
    match action {
        Action::Abort | Action::Deny(_) => 100,
        Action::Fire(Timer::Deadline(_) | Timer::Votes(_), _) | Action::Cancel(_) => 30,
        Action::Crash | Action::Signal(..) | Action::Judge(_, Truth::Fails) => 15,
        Action::GiveUp(..) | Action::Unsent(..) | Action::Arrive(_, _, false) => 8,
        Action::Tick | Action::Flush | Action::Stray(..) | Action::Resolve(_) => 4,
        Action::Reply(..) | Action::Retry(_) | Action::Judge(_, Truth::Skips) => 3,
        Action::Fire(..) | Action::Judge(..) | Action::Arrive(..) | Action::Hear(..) => 1,
    }
}
