//! Polls with lost responses, at a service that begins a job for each do.

use handfast_core::{
    machine::Machine,
    transaction::{Input, Progress},
};
use handfast_sim::waits::walk_jobs;

use super::*;

const JOB: Part = Part::of(Does::Jobs);
const CARD: Part = Part { continues_on_refusal: true, ..JOB };
const INVOICE: Part = Part { is_fallback: true, ..STEP };
const DROP: Budget = Budget { drops: 1, ..NONE };

const ALONE: &str = "a job after a step, a lost response";
const FALLBACK: &str = "a job and its fallback, a lost response";
const RESTART: &str = "a job and its fallback, a restart or a restore";
const BOTH: &str = "a job and its fallback, both";
const UNDONE: &str = "the attempt before a failed job is undone";
const RESTORED: &str = "a restore forgets a job";

#[rustfmt::skip]
const CASES: &[Row] = &[
    (ALONE, &[STEP, JOB], DROP, &[UNDONE]),
    (FALLBACK, &[CARD, INVOICE], DROP, &[UNDONE, "a fallback is called"]),
    (RESTART, &[CARD, INVOICE], CRASH,
        &[UNDONE, RESTORED, "a job's refusal counts after a restart"]),
    (BOTH, &[CARD, INVOICE], LOSS, &[UNDONE, RESTORED]),
    ("a job as the point of no return", &[STEP, Part { no_return: true, ..JOB }], LOSS,
        &[RESTORED, "an abort is refused"]),
];

/// The first response of a job counts as the only one.
const FORGETFUL: Functions<Transaction> = Functions {
    step: |saved, live, input, out| {
        if let Input::Responded { branch, .. } = &input {
            live.progress[usize::from(*branch)].may_be_done = false;
        }
        Transaction::step(saved, live, input, out);
    },
    ..Functions::RIGHT
};

const MISTAKES: &[Mistake] = &[
    ("A failed job is not undone, though an earlier response was lost.", ALONE, FORGETFUL),
    (
        "A failed job leads to the fallback, though an earlier response was lost.",
        FALLBACK,
        FORGETFUL,
    ),
    (
        "A restart or a restore assumes that no job was begun.",
        RESTART,
        Functions {
            restart: |saved, live, out| {
                Transaction::restart(saved, live, out);
                live.progress.iter_mut().for_each(|progress| progress.may_be_done = false);
            },
            ..Functions::RIGHT
        },
    ),
    (
        "A restart forgets the attempt before the job that it polls.",
        BOTH,
        Functions {
            restart: |saved, live, out| {
                Transaction::restart(saved, live, out);
                let is_polled =
                    |at| saved.known.as_ref().is_some_and(|it| it.polling(at).is_some());
                for (_, progress) in (0..).zip(&mut live.progress).filter(|(at, _)| is_polled(*at))
                {
                    // This makes the next refusal certain.
                    *progress =
                        Progress { has_new_rules: true, may_be_late: false, ..progress.clone() };
                }
            },
            ..Functions::RIGHT
        },
    ),
];

#[test]
fn jobs_are_right_in_every_schedule() {
    page::table("job configurations", &all_hold(CASES));
}

#[test]
fn jobs_are_right_in_random_schedules() {
    all_walks_hold(CASES, walk_jobs, 2_000);
}

#[test]
fn every_known_mistake_is_found_both_ways() {
    page::table("job mutants", &all_are_found(CASES, MISTAKES, walk_jobs, &[]));
}
