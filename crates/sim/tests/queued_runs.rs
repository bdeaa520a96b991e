//! Queued runs under one lock in every schedule, and with known mistakes. The numbers are tables in
//! docs/internals/proof.md.

pub mod plans;
pub mod run;
mod world;

use handfast_sim::explore::Violation;

use self::{
    plans::Plan::{self, Deliveries, Pivot, Prepared, Step, Steps, Wait},
    world::{IN_ORDER, Mistake, NOT_EARLY, QueuedRuns, UNDER_LOCK},
};
use crate::tables;

const fn two_runs(plans: &'static [Plan; 2]) -> QueuedRuns {
    QueuedRuns { plans, commands: 2, restarts: 1, mistake: None }
}

const STEPS: QueuedRuns = two_runs(&[Steps, Step]);
const THREE: QueuedRuns = QueuedRuns { plans: &[Step; 3], commands: 1, restarts: 2, mistake: None };

#[test]
fn runs_begin_in_order_and_alone_in_any_schedule() {
    let worlds = [
        ("two runs: steps, and a delivery on abort", STEPS),
        ("two runs: a wait for a signal", two_runs(&[Wait, Step])),
        ("two runs: a prepared branch", two_runs(&[Prepared, Step])),
        ("two runs: a pivot", two_runs(&[Pivot, Step])),
        ("two runs: only deliveries, one of them delayed", two_runs(&[Deliveries, Step])),
        ("three runs of one step", THREE),
    ];
    tables::configurations("queued run configurations", &worlds);
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    const SETTLES: &str = Violation::SETTLES;
    let mutants = [
        ("`LeftQueue` is not synced.", LazyLeftQueue, NOT_EARLY),
        ("A restart begins a queued run.", RestartBegins, NOT_EARLY),
        ("A restart assumes a call of a queued run.", RestartAssumesCall, NOT_EARLY),
        ("A queued run keeps its lock after a crash.", LockKept, SETTLES),
        ("A restart does not restore the line.", LineNotRestored, IN_ORDER),
        ("A later run of the line asks for the lock.", LaterRunAsks, IN_ORDER),
        ("The hand-over and `LeaveQueue` are two jobs.", TwoJobs, UNDER_LOCK),
        ("The lock is released at the decision.", ReleasedAtDecision, UNDER_LOCK),
    ];
    let with = |mistake| QueuedRuns { mistake: Some(mistake), commands: 1, ..two_runs(&[Step; 2]) };
    let worlds = mutants.map(|(name, mistake, invariant)| (name, with(mistake), invariant));
    tables::mutants("queued run mutants", worlds);
}
