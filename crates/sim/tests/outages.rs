//! Queued calls, pauses and late results in every schedule, and with known mistakes. The numbers
//! are tables in docs/internals/proof.md.

mod world;

use std::{fmt::Write as _, ops::ControlFlow};

use handfast_core::{
    machine::{Machine, Output},
    transaction::{Evicted, Input, Live, Progress, Record, Saved, Transaction},
};
use handfast_sim::{
    explore::{Explored, Options, Verdict, Violation, explore},
    mutants::{Functions, Step},
};

use self::world::{ATOMIC, Action, Budget, LATER_TRY, LIMIT, ONCE, Outages, PAUSED, RESTORED};
use crate::page;

const RIGHT: Functions<Transaction> = Functions::RIGHT;
const SMALL: Budget = Budget { failures: 1, lost_leases: 1, crashes: 1, surprises: 0 };
const PAUSING: Outages =
    Outages { machine: RIGHT, pauses: true, is_parallel: false, budget: SMALL };
const SURPRISED: Outages =
    Outages { budget: Budget { lost_leases: 0, surprises: 2, ..SMALL }, ..PAUSING };

fn explored(world: &Outages) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore(world, options, |_| ControlFlow::Continue(()))
}

#[test]
fn outages_lose_nothing_in_any_schedule() {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    let failing = Outages { budget: Budget { failures: 2, ..SMALL }, ..PAUSING };
    let budget = Budget { failures: 0, lost_leases: 2, ..SMALL };
    let aborting = Outages { pauses: false, budget, ..PAUSING };
    let parallel = Outages { is_parallel: true, ..PAUSING };
    for (name, world) in [
        ("steps that pause: two failures, a lost lease, a crash", failing),
        ("steps that abort: two lost leases, a crash", aborting),
        ("parallel steps that pause: a failure, a lost lease, a crash", parallel),
        ("steps that pause: two faults or plain 202s, a failure, a crash", SURPRISED),
    ] {
        let Explored { progress, verdict } = explored(&world);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("outage configurations", &table);
}

type Out = Output<Transaction>;

fn step(step: Step<Transaction>) -> Functions<Transaction> {
    Functions { step, ..RIGHT }
}

/// A step that damages the progress of a branch after one kind of input.
macro_rules! after {
    ($kind:ident, $damage:expr) => {
        step(|saved, live, input, out| {
            Transaction::step(saved, live, input.clone(), out);
            let damage: fn(&mut Progress) = $damage;
            if let Input::$kind { branch, .. } = input {
                live.progress.get_mut(usize::from(branch)).into_iter().for_each(damage);
            }
        })
    };
}

fn pause_lazily(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    let mut own = Output::new();
    Transaction::step(saved, live, input, &mut own);
    let (records, effects, is_forced) = own.into_parts();
    for record in records {
        match is_forced && !matches!(record, Record::Paused { .. }) {
            true => out.force(record),
            false => out.note(record),
        }
    }
    effects.into_iter().for_each(|effect| out.effect(effect));
}

fn without_pauses(saved: &Saved) -> Saved {
    let mut saved = saved.clone();
    (0..2).for_each(|branch| saved.apply(&Record::Resumed { branch }));
    saved
}

fn restart_paused(saved: &Saved, live: &mut Live, out: &mut Out) {
    Transaction::restart(&without_pauses(saved), live, out);
}

fn wake_paused(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    match input {
        Input::Fired(_) => Transaction::step(&without_pauses(saved), live, input, out),
        _ => Transaction::step(saved, live, input, out),
    }
}

/// Believes that no paused step was ever called.
fn forget_paused_calls(saved: &Saved, live: &mut Live, out: &mut Out) {
    Transaction::restart(saved, live, out);
    let is_paused = |at: &u8| saved.known.as_ref().is_some_and(|known| known.is_paused(*at));
    for at in (0..2).filter(is_paused) {
        live.progress[usize::from(at)].may_be_done = false;
    }
}

/// Forgets the pauses of undos and deliveries, as a node of 0.6.0 does.
fn restart_accepted(saved: &Saved, live: &mut Live, out: &mut Out) {
    let mut saved = saved.clone();
    if saved.known.as_ref().is_some_and(|known| known.decision.is_some()) {
        (0..3).for_each(|branch| saved.apply(&Record::Resumed { branch }));
    }
    Transaction::restart(&saved, live, out);
}

fn restore_unqueued(saved: &Saved, evicted: Evicted) -> Live {
    let mut live = Transaction::restore(saved, evicted);
    live.progress.iter_mut().for_each(|progress| progress.queued = None);
    live
}

fn ignore_late(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    if !matches!(input, Input::LateResult { .. }) {
        Transaction::step(saved, live, input, out);
    }
}

fn undo_after_end(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    match input {
        Input::LateResult { branch, attempt, .. } if saved.summary().state == "aborted" => {
            let mut reopened = saved.clone();
            reopened.known.as_mut().unwrap().finished = false;
            reopened.apply(&Record::LateResult { branch, attempt });
            // The end is durable by now, as after any other transaction's sync.
            out.force(Record::Finished);
            Transaction::restart(&reopened, live, out);
        }
        _ => Transaction::step(saved, live, input, out),
    }
}

#[test]
fn every_known_mistake_is_found() {
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    for (name, machine, invariant) in [
        ("`Paused` is not synced.", step(pause_lazily), PAUSED),
        ("A restart calls a paused step.", Functions { restart: restart_paused, ..RIGHT }, PAUSED),
        ("A timer calls a paused step.", step(wake_paused), PAUSED),
        ("A queued call resets the tries.", after!(Queued, |it| it.tries = 0), LIMIT),
        ("A queued call ends the doubt.", after!(Queued, |it| it.may_be_done = false), ATOMIC),
        (
            "A queued call is in no queue.",
            after!(Queued, |it| it.queued = None),
            Violation::SETTLES,
        ),
        ("Eviction forgets the queue.", Functions { restore: restore_unqueued, ..RIGHT }, RESTORED),
        ("A late result is ignored.", step(ignore_late), ATOMIC),
        (
            "A running undo covers a late result.",
            after!(LateResult, |it| it.repeats_undo = false),
            ATOMIC,
        ),
        ("A late result repeats an undo after the end.", step(undo_after_end), LATER_TRY),
        (
            "A restart ends the doubt about a paused step.",
            Functions { restart: forget_paused_calls, ..RIGHT },
            ATOMIC,
        ),
        (
            "A restart repeats a call after its plain 202.",
            Functions { restart: restart_accepted, ..RIGHT },
            ONCE,
        ),
    ] {
        let world = if invariant == ONCE { SURPRISED } else { PAUSING };
        let Explored { progress, verdict } = explored(&Outages { machine, ..world });
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        assert_eq!(found.violation.invariant, invariant, "{name}: {found:?}");
        let steps = found.actions.len();
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    page::table("outage mutants", &table);
}
