//! Session branches in every schedule, in random ones, and with known mistakes. The numbers are
//! tables in docs/internals/proof.md.

mod mistakes;

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_sim::{
    explore::{self, Explored, Options, Verdict},
    mutants::Functions,
    sessions::{
        Action, Case, Check, NAMES,
        Part::{self, Session, Sql, Step},
        SITUATIONS, walk,
    },
    world::Budget,
};

use crate::{page, worlds::NONE};

const CRASH: Budget = Budget { crashes: 1, ..NONE };
const SEEDS: u64 = 500;

fn case(branches: &[Part], budget: Budget) -> Case {
    Case { branches: branches.into(), budget, machine: &Functions::RIGHT, mistake: None }
}

fn explored(check: &Check) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore::explore(check, options, |_| ControlFlow::Continue(()))
}

#[test]
fn sessions_are_right_in_every_schedule() {
    let every = Budget { crashes: 2, drops: 1, duplicates: 1, delays: 1, ..NONE };
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, case) in [
        ("a session, two crashes and every fault", case(&[Session], every)),
        ("two sessions, a crash", case(&[Session, Session], CRASH)),
        ("a session and SQL of the node, a crash", case(&[Session, Sql], CRASH)),
        ("a session, then a step, a crash", case(&[Session, Step], CRASH)),
        ("a step, then a session, a crash", case(&[Step, Session], CRASH)),
    ] {
        let check = Check::new(case);
        let Explored { progress, verdict } = explored(&check);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        assert_eq!(check.missed(), [""; 0], "{name}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("session configurations", &table);
}

#[test]
fn sessions_are_right_in_random_schedules() {
    let mut missed = Vec::from(SITUATIONS);
    for seed in 0..SEEDS {
        let walked = walk(&case(&[], NONE), seed);
        let here = walked.unwrap_or_else(|found| panic!("seed {seed}: {found:?}")).missed();
        missed.retain(|situation| here.contains(situation));
    }
    assert_eq!(missed, [""; 0]);
}

#[test]
fn every_known_mistake_is_found_both_ways() {
    let mut table = String::from(
        "\n| mutant | caught by | states | steps | seeds |\n|---|---|---:|---:|---:|\n",
    );
    let mut idle = BTreeSet::from(NAMES);
    for (name, case) in mistakes::all(&case(&[Session], CRASH)) {
        let Explored { progress, verdict } = explored(&Check::new(case.clone()));
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        let seed = (0..SEEDS).find(|seed| walk(&case, *seed).is_err());
        let seeds = seed.unwrap_or_else(|| panic!("no seed found: {name}")) + 1;
        let (invariant, steps) = (found.violation.invariant, found.actions.len());
        idle.remove(invariant);
        let states = progress.distinct;
        let _ = writeln!(table, "| {name} | {invariant} | {states} | {steps} | {seeds} |");
    }
    assert!(idle.is_empty(), "these found nothing: {idle:?}");
    page::table("session mutants", &table);
}
