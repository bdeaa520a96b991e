//! Random schedules of larger runs, with many faults.

use handfast_core::transaction::{Timer, Transaction};

use super::{Action, Case, Check, Does, List, Part, Timeout, Truth};
use crate::{
    explore::{Counterexample, Model, Violation},
    mutants::Functions,
    random::Random,
    world::Budget,
};

/// Most steps from the last fault to the end.
const CALM_STEPS_MAX: usize = 2_000;

/// The check, or the branches and the schedule of a failure.
type Walked = Result<Check, (Vec<Part>, Counterexample<Action>)>;

/// Draws a run of up to nine branches and its schedule from the seed: first with faults, then
/// without, and then it must end. Returns the check, which knows the situations that it reached.
///
/// # Errors
/// An invariant does not hold, in a run of these branches.
pub fn walk(machine: &'static Functions<Transaction>, seed: u64) -> Walked {
    let mut random = Random::new(seed);
    let (branches, deadline) = (branches(&mut random), random.one_in(4));
    let budget = Budget { cuts: 0, delays: 0, ..Budget::PLENTY };
    run(Case { branches, deadline, budget, machine }, random)
}

/// As [`walk`], for a run with items, fallbacks, deliveries after an abort, several signals, and
/// timers that are moved.
///
/// # Errors
/// An invariant does not hold, in a run of these branches.
pub fn walk_order(machine: &'static Functions<Transaction>, seed: u64) -> Walked {
    let mut random = Random::new(seed);
    let (branches, deadline) = (order(&mut random), random.one_in(4));
    let mut case = Case { branches, deadline, budget: Budget::PLENTY, machine };
    // The observer could not tell whether a reply has counted in a torn turn. A run without rules
    // relies on the log, whose appends are atomic.
    let has_rules = case.request().terms.is_some_and(|terms| !terms.rules.is_empty());
    if !has_rules || case.branches.iter().any(|part| part.does == Does::Later) {
        case.budget.cuts = 0;
    }
    run(case, random)
}

/// As [`walk`], for a run with a step whose service begins a job for each do.
///
/// # Errors
/// An invariant does not hold, in a run of these branches.
pub fn walk_jobs(machine: &'static Functions<Transaction>, seed: u64) -> Walked {
    let mut random = Random::new(seed);
    let (is_fallback, no_return) = (random.one_in(2), random.one_in(4));
    let job = Part { continues_on_refusal: is_fallback, no_return, ..Part::of(Does::Jobs) };
    let next = Part { is_fallback, ..Part::of(*random.pick(&[Does::Step, Does::Jobs])) };
    let (branches, deadline) = (vec![job, next, Part::of(Does::Deliver)], random.one_in(4));
    let budget = Budget { cuts: 0, delays: 0, ..Budget::PLENTY };
    run(Case { branches, deadline, budget, machine }, random)
}

fn run(case: Case, mut random: Random) -> Walked {
    let check = Check::new(case);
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
        Part { has_condition: random.one_in(4), no_return, is_beside, ..Part::of(does) }
    };
    (0..steps + deliveries).map(part).collect()
}

fn order(random: &mut Random) -> Vec<Part> {
    use Does::{Delayed, Deliver, Later, Polled, Prepare, Reserve, Signal, Sleep, Step};
    let has_point = random.one_in(4);
    let (call, other) = if has_point { (Step, Sleep) } else { (Reserve, Prepare) };
    let mut parts = Vec::<Part>::new();
    for _ in 0..random.between(1, 3) {
        match random.below(5) {
            0 => {
                let first = with_list(&[Step, Step, call, Later, Polled], random);
                parts.push(Part { continues_on_refusal: true, ..first });
                parts.push(Part { is_fallback: true, ..with_list(&[Step, call], random) });
            }
            1 => {
                let has_two_signals = random.one_in(2);
                let wait = |timeout| Part { has_two_signals, ..Part::of(Signal(timeout)) };
                let shares_signals = random.one_in(2);
                parts.extend(shares_signals.then(|| wait(Timeout::Continues)));
                let last = *random.pick(&[Timeout::Never, Timeout::Aborts, Timeout::Continues]);
                parts.push(Part { shares_signals, ..wait(last) });
            }
            _ => {
                let may_join = !has_point && parts.last().is_some_and(|it| !it.is_wait());
                let (is_beside, has_condition) = (may_join && random.one_in(3), random.one_in(6));
                let part = with_list(&[Step, Step, Step, call, other], random);
                parts.push(Part { is_beside, has_condition, ..part });
            }
        }
    }
    if has_point {
        let at = random.below(parts.len());
        parts[at].no_return = !parts[at].is_wait();
    }
    for _ in 0..random.between(1, 3) {
        let (on_abort, has_condition) = (random.one_in(2), random.one_in(6));
        parts.push(Part { on_abort, has_condition, ..with_list(&[Deliver, Delayed], random) });
    }
    parts
}

/// A branch of one of these kinds, most often with items if it can have them.
fn with_list(kinds: &[Does], random: &mut Random) -> Part {
    let does = *random.pick(kinds);
    let may_have = matches!(does, Does::Step | Does::Reserve | Does::Deliver | Does::Delayed);
    let list = List { count: *random.pick(&[0, 1, 2, 3, 3, 5]), at_once: *random.pick(&[1, 2, 3]) };
    Part { list: (may_have && !random.one_in(3)).then_some(list), ..Part::of(does) }
}

/// An action is taken once in so many draws. If all were alike, nearly every run would be aborted
/// before its second branch.
fn rarity(action: Action) -> usize {
    match action {
        Action::Abort | Action::Deny(_) => 100,
        Action::Tear(_) => 60,
        Action::Reschedule(..) | Action::ResolveAll(_) | Action::Garble(..) => 10,
        Action::Fire(Timer::Deadline(_) | Timer::Votes(_), _) | Action::Cancel(_) => 30,
        Action::Crash
        | Action::Restore(_)
        | Action::Signal(..)
        | Action::Judge(_, Truth::Fails) => 15,
        Action::GiveUp(..) | Action::Unsent(..) | Action::Arrive(_, _, false) => 8,
        Action::Tick | Action::Flush | Action::Stray(..) | Action::Resolve(_) => 4,
        Action::Reply(..) | Action::Retry(_) | Action::Judge(_, Truth::Skips) => 3,
        Action::Fire(..) | Action::Judge(..) | Action::Arrive(..) | Action::Hear(..) => 1,
    }
}
