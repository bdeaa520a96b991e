//! A spread cluster: the rules hold, and breaking any of them is noticed.

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_sim::shares::{self, Failure, INVARIANTS, Mistake, Options, Progress, Situation};

use crate::page;

/// Every mistake must be found in the worlds that hold without one.
const STEPS: u64 = 1_000_000;

fn run(seed: u64, steps: u64, mistake: Option<Mistake>) -> (Progress, Option<Failure>) {
    shares::run(Options { seed, steps, mistake }, |_| ControlFlow::Continue(()))
}

#[test]
fn the_rules_hold_in_every_situation() {
    let is_long = std::env::var_os("HANDFAST_TEST_LONG").is_some();
    let (progress, failure) = run(0, if is_long { 10 * STEPS } else { STEPS }, None);
    if let Some(failure) = failure {
        panic!("{failure}");
    }
    assert_eq!(progress.reached, Situation::ALL.iter().copied().collect());
}

#[test]
fn every_mistake_is_found_and_every_invariant_finds_one() {
    let mut table = String::from("\n| mutant | caught by | worlds |\n|---|---|---:|\n");
    let mut finders = BTreeSet::new();
    for mistake in Mistake::ALL {
        let (Progress { worlds, .. }, failure) = run(0, STEPS, Some(*mistake));
        let failure = failure.unwrap_or_else(|| panic!("not found: {}", mistake.name()));
        let invariant = failure.violation.invariant;
        writeln!(table, "| {} | {invariant} | {worlds} |", mistake.name()).unwrap();
        finders.insert(invariant);
    }
    assert_eq!(finders, INVARIANTS.iter().copied().collect());
    page::table("shares mutants", &table);
}

#[test]
fn the_seed_of_a_failure_repeats_it_alone() {
    let mistake = Some(Mistake::ReadsBeforeEnd);
    let found = run(0, STEPS, mistake).1.unwrap();
    assert!(found.seed > 0, "worlds before it must not matter");
    let again = run(found.seed, 1, mistake).1.unwrap();
    assert_eq!(found.to_string(), again.to_string());
    assert!(found.to_string().contains(Situation::Ended.name()), "{found}");
}
