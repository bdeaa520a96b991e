//! Checks the worlds of a model, and compares the results with their tables in the manual.

use std::{fmt::Write as _, ops::ControlFlow};

use handfast_sim::explore::{Explored, Model, Options, Verdict, explore, sample};

use crate::page;

fn explored<M: Model>(world: &M) -> Explored<M::Action> {
    let options = Options { states_max: 1_000_000, settles: true };
    explore(world, options, |_| ControlFlow::Continue(()))
}

/// Every invariant holds in every state of each named world.
pub fn configurations<M: Model>(table_name: &str, worlds: &[(&str, M)]) {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, world) in worlds {
        let Explored { progress, verdict } = explored(world);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table(table_name, &table);
}

/// Each named world violates the given invariant first.
pub fn mutants<'a, M: Model>(
    table_name: &str,
    worlds: impl IntoIterator<Item = (&'a str, M, &'a str)>,
) {
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    for (name, world, invariant) in worlds {
        let Explored { progress, verdict } = explored(&world);
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        assert_eq!(found.violation.invariant, invariant, "{name}: {found:?}");
        let steps = found.actions.len();
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    page::table(table_name, &table);
}

/// The first of so many random schedules that fails, as its seed and what has happened.
pub fn first_failure<M: Model>(world: &M, seeds: u64) -> Option<String> {
    (0..seeds).find_map(|seed| Some(format!("seed {seed}: {:?}", sample(world, seed).err()?)))
}
