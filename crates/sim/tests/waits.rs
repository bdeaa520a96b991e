//! Runs that wait and choose in every schedule, in random ones, and with known mistakes. The
//! numbers are tables in docs/internals/proof.md.

mod jobs;
mod mistakes;
mod orders;

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_core::transaction::Transaction;
use handfast_sim::{
    explore::{self, Counterexample, Explored, Options, Verdict},
    mutants::Functions,
    waits::{Action, Case, Check, Does, NAMES, Part, Timeout, walk},
    world::Budget,
};

use crate::{page, worlds::NONE};

const STEP: Part = Part::of(Does::Step);
const LATER: Part = Part::of(Does::Later);
const POLLED: Part = Part::of(Does::Polled);
const NEEDS_OUTPUT: Part = Part::of(Does::NeedsOutput);
const PREPARE: Part = Part::of(Does::Prepare);
const SLEEP: Part = Part::of(Does::Sleep);
const UNTIL: Part = Part::of(Does::Until);
const SIGNAL: Part = Part::of(Does::Signal(Timeout::Aborts));
const OPTIONAL: Part = Part::of(Does::Signal(Timeout::Continues));
const ENDLESS: Part = Part::of(Does::Signal(Timeout::Never));
const DELIVER: Part = Part::of(Does::Deliver);
const DELAYED: Part = Part::of(Does::Delayed);
const POINT: Part = Part { no_return: true, ..STEP };

const CRASH: Budget = Budget { crashes: 1, ..NONE };
const CRASHES: Budget = Budget { crashes: 2, ..NONE };
const LOSS: Budget = Budget { crashes: 1, drops: 1, ..NONE };
const EVERY: Budget = Budget { crashes: 1, drops: 2, meddles: 1, ..NONE };
const SEEDS: u64 = 10_000;

const fn maybe(part: Part) -> Part {
    Part { has_condition: true, ..part }
}

const fn beside(part: Part) -> Part {
    Part { is_beside: true, ..part }
}

/// A name, the branches, the faults, and the situations that the check must reach. It has a
/// deadline if it must reach that.
type Row = (&'static str, &'static [Part], Budget, &'static [&'static str]);

/// A name, the row that must find it, and the machine.
type Mistake = (&'static str, &'static str, Functions<Transaction>);
type Walk =
    fn(&'static Functions<Transaction>, u64) -> Result<Check, (Vec<Part>, Counterexample<Action>)>;

const DEADLINE: &str = "aborted: deadline";

#[rustfmt::skip]
const CASES: &[Row] = &[
    ("a signal between two steps", &[STEP, SIGNAL, STEP], CRASHES,
        &["kept", "taken", "repeated", "too late", "aborted: wait_timeout",
          "a timer outlives a crash", "a signal is handed over"]),
    ("a signal that need not come, and a deadline", &[OPTIONAL, STEP], CRASHES,
        &["a time is over", "too late", DEADLINE]),
    ("a signal until a fixed time, after another wait", &[SLEEP, maybe(SIGNAL), DELIVER], CRASH,
        &["kept", "a kept signal was too late", "aborted: wait_timeout"]),
    ("two signals side by side", &[SIGNAL, beside(ENDLESS), DELIVER], CRASH,
        &["kept", "aborted: wait_timeout"]),
    ("two times, one beside a step", &[SLEEP, beside(STEP), UNTIL, DELIVER], CRASH,
        &["a time is over"]),
    ("a signal after a branch that prepares", &[PREPARE, SIGNAL, DELIVER], CRASH, &["kept"]),
    ("a step that replies", &[LATER, DELIVER], EVERY,
        &["replied", "a reply overtakes its 202", "aborted: reply_timeout", "too late",
          "an accepted call is repeated after its time"]),
    ("a step that replies, between two steps", &[STEP, LATER, STEP], CRASH,
        &["aborted: reply_timeout"]),
    ("a step that replies beside a signal", &[LATER, beside(SIGNAL)], CRASH,
        &["aborted: reply_timeout", "aborted: wait_timeout"]),
    ("a step that is polled, between two steps", &[STEP, POLLED, STEP], LOSS,
        &["polled", DEADLINE]),
    ("a point of no return that is polled", &[STEP, Part { no_return: true, ..POLLED }], LOSS,
        &["polled", "the point of no return is refused"]),
    ("an undo that needs its output, after a step", &[STEP, NEEDS_OUTPUT], EVERY,
        &["the others are undone without it"]),
    ("conditions on a step, a signal and a delivery",
        &[maybe(STEP), maybe(SIGNAL), maybe(DELIVER)], LOSS,
        &["a branch is left out", "aborted: condition_failed"]),
    ("conditions on a branch that prepares and a step", &[maybe(PREPARE), maybe(STEP)], LOSS,
        &["a branch is left out"]),
    ("a delayed delivery", &[STEP, DELAYED], Budget { crashes: 2, ..EVERY },
        &["cancelled", "too late", "repeated", "a timer outlives a crash",
          "cancelled after a call that was not sent"]),
    ("two delayed deliveries in order", &[STEP, maybe(DELAYED), DELAYED], LOSS,
        &["cancelled"]),
    ("a point of no return between two steps", &[STEP, POINT, STEP], EVERY,
        &["an abort is refused", "the point of no return is refused", DEADLINE]),
    ("a point of no return that replies", &[STEP, Part { no_return: true, ..LATER }], LOSS,
        &["an abort is refused", "an accepted call is repeated after its time", DEADLINE]),
    ("a point of no return, then a step that replies", &[POINT, LATER], EVERY,
        &["an abort is refused", "an accepted call is repeated after its time"]),
    ("a point of no return, a signal, conditions", &[maybe(POINT), SIGNAL, maybe(STEP)], CRASH,
        &["an abort is refused", "aborted: wait_timeout"]),
];

fn case((_, branches, budget, situations): &Row) -> Case {
    let deadline = situations.contains(&DEADLINE);
    Case { branches: branches.to_vec(), deadline, budget: *budget, machine: &Functions::RIGHT }
}

fn explored(check: &Check) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore::explore(check, options, |_| ControlFlow::Continue(()))
}

#[test]
fn waits_are_right_in_every_schedule() {
    page::table("wait configurations", &all_hold(CASES));
}

#[test]
fn waits_are_right_in_random_schedules() {
    all_walks_hold(CASES, walk, SEEDS);
}

#[test]
fn every_known_mistake_is_found_both_ways() {
    page::table("wait mutants", &all_are_found(CASES, mistakes::ALL, walk, &NAMES));
}

/// Returns the table of the configurations.
fn all_hold(cases: &[Row]) -> String {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    let mut failed = Vec::new();
    for row @ (name, .., situations) in cases {
        let check = Check::new(case(row));
        let Explored { progress, verdict } = explored(&check);
        let wanted = situations.iter().copied().chain(["committed", "aborted"]);
        let missed: Vec<_> = wanted.filter(|it| !check.reached().contains(it)).collect();
        match verdict {
            Verdict::Holds if missed.is_empty() => {}
            Verdict::Holds => failed.push(format!("{name}: never reached {missed:?}")),
            other => failed.push(format!("{name}: {other:?}")),
        }
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    assert!(failed.is_empty(), "{}\n{table}", failed.join("\n"));
    table
}

fn all_walks_hold(cases: &[Row], walk: Walk, seeds: u64) {
    let mut missed: BTreeSet<_> = cases.iter().flat_map(|row| row.3).collect();
    for seed in 0..seeds {
        let walked = walk(&Functions::RIGHT, seed);
        let reached = walked.unwrap_or_else(|found| panic!("seed {seed}: {found:?}")).reached();
        missed.retain(|situation| !reached.contains(**situation));
    }
    assert!(missed.is_empty(), "never reached {missed:?}");
}

/// Returns the table of the mutants. Each of the invariants must find one.
fn all_are_found(
    cases: &[Row],
    mistakes: &'static [Mistake],
    walk: Walk,
    invariants: &[&str],
) -> String {
    let mut table = String::from(
        "\n| mutant | caught by | states | steps | seeds |\n|---|---|---:|---:|---:|\n",
    );
    let (mut idle, mut survivors) = (BTreeSet::from_iter(invariants.iter().copied()), Vec::new());
    for (name, row, machine) in mistakes {
        let row = cases.iter().find(|known| known.0 == *row).unwrap();
        let Explored { progress, verdict } = explored(&Check::new(Case { machine, ..case(row) }));
        let seed = (0..SEEDS).find(|seed| walk(machine, *seed).is_err());
        let (Verdict::Violated(found), Some(seed)) = (verdict, seed) else {
            survivors.push((name, seed));
            continue;
        };
        let (invariant, steps) = (found.violation.invariant, found.actions.len());
        idle.remove(invariant);
        let (states, seeds) = (progress.distinct, seed + 1);
        let _ = writeln!(table, "| {name} | {invariant} | {states} | {steps} | {seeds} |");
    }
    assert!(survivors.is_empty(), "nothing found {survivors:?}\n{table}");
    assert!(idle.is_empty(), "these found nothing: {idle:?}\n{table}");
    table
}
