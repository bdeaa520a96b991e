//! Queued runs under one lock in every schedule, and with known mistakes. The numbers are tables in
//! docs/internals/proof.md.

mod plans;
mod run;
mod world;

use std::{fmt::Write as _, ops::ControlFlow};

use handfast_sim::explore::{Explored, Options, Verdict, Violation, explore};

use self::{
    plans::Plan::{self, Deliveries, Pivot, Prepared, Step, Steps, Wait},
    world::{Action, IN_ORDER, Mistake, NOT_EARLY, QueuedRuns, UNDER_LOCK},
};
use crate::page;

const fn two_runs(plans: &'static [Plan; 2]) -> QueuedRuns {
    QueuedRuns { plans, commands: 2, restarts: 1, mistake: None }
}

const STEPS: QueuedRuns = two_runs(&[Steps, Step]);
const THREE: QueuedRuns = QueuedRuns { plans: &[Step; 3], commands: 1, restarts: 2, mistake: None };

fn explored(world: &QueuedRuns) -> Explored<Action> {
    let options = Options { states_max: 200_000, settles: true };
    explore(world, options, |_| ControlFlow::Continue(()))
}

#[test]
fn runs_begin_in_order_and_alone_in_any_schedule() {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, world) in [
        ("two runs: steps, and a delivery on abort", STEPS),
        ("two runs: a wait for a signal", two_runs(&[Wait, Step])),
        ("two runs: a prepared branch", two_runs(&[Prepared, Step])),
        ("two runs: a pivot", two_runs(&[Pivot, Step])),
        ("two runs: only deliveries, one of them delayed", two_runs(&[Deliveries, Step])),
        ("three runs of one step", THREE),
    ] {
        let Explored { progress, verdict } = explored(&world);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("queued run configurations", &table);
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    const SETTLES: &str = Violation::SETTLES;
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    for (name, mistake, invariant) in [
        ("`LeftQueue` is not synced.", LazyLeftQueue, NOT_EARLY),
        ("A restart begins a queued run.", RestartBegins, NOT_EARLY),
        ("A restart assumes a call of a queued run.", RestartAssumesCall, NOT_EARLY),
        ("A queued run keeps its lock after a crash.", LockKept, SETTLES),
        ("A restart does not restore the line.", LineNotRestored, IN_ORDER),
        ("A later run of the line asks for the lock.", LaterRunAsks, IN_ORDER),
        ("The hand-over and `LeaveQueue` are two jobs.", TwoJobs, UNDER_LOCK),
        ("The lock is released at the decision.", ReleasedAtDecision, UNDER_LOCK),
    ] {
        let world = QueuedRuns { mistake: Some(mistake), commands: 1, ..two_runs(&[Step; 2]) };
        let Explored { progress, verdict } = explored(&world);
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        assert_eq!(found.violation.invariant, invariant, "{name}: {found:?}");
        let steps = found.actions.len();
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    page::table("queued run mutants", &table);
}
