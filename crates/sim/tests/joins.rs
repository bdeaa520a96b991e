//! Transactions through several services in every schedule, and with known mistakes. The numbers
//! are tables in docs/internals/proof.md.

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_core::{
    machine::{Machine, Output},
    transaction::{Input, Live, Saved, Transaction},
};
use handfast_sim::{
    explore::{self, Explored, Options, Verdict},
    joins::{
        Action, Case, Check, Mistake, NAMES,
        Part::{self, Delivery, Session},
        SITUATIONS,
    },
    mutants::Functions,
    world::Budget,
};

use crate::{page, worlds::NONE};

const CRASH: Budget = Budget { crashes: 1, ..NONE };
const DUPLICATE: Budget = Budget { duplicates: 1, ..NONE };

const REPEATED: &str = "a repeated call is refused";
const RESTARTED: &str = "aborted: node_restarted";
const ON_HOLD: &str = "a repeated block is on hold";
const WITHHELD: &str = "the commit of a restored block is withheld";
const MARKED: &str = "a mark proves a lost commit";
const DECLARED: &str = "a commit without a mark is declared";

static ANY_HANDLER: Functions<Transaction> =
    Functions { step: ignores_the_handler, ..Functions::RIGHT };

fn case(parts: &[Part], budget: Budget) -> Case {
    Case { parts: parts.into(), budget, restores: false, machine: &Functions::RIGHT, mistake: None }
}

fn restored(parts: &[Part], budget: Budget) -> Case {
    Case { restores: true, ..case(parts, budget) }
}

fn explored(check: &Check) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore::explore(check, options, |_| ControlFlow::Continue(()))
}

fn ignores_the_handler(
    saved: &Saved,
    live: &mut Live,
    mut input: Input,
    out: &mut Output<Transaction>,
) {
    if let Input::Add { branch, .. } = &mut input
        && let Some(joiner) = &mut branch.planned.joined_by
    {
        joiner.owner.clear();
    }
    Transaction::step(saved, live, input, out);
}

#[test]
fn joins_are_right_in_every_schedule() {
    let both = Budget { crashes: 1, ..DUPLICATE };
    let configurations: [(_, _, &[&str]); 5] = [
        ("two calls with sessions, a crash", case(&[Session; 3], CRASH), &[]),
        (
            "calls with a session and a delivery, a duplicate",
            case(&[Session, Session, Delivery], DUPLICATE),
            &[REPEATED],
        ),
        (
            "two calls, a restore",
            restored(&[Delivery, Session, Delivery], NONE),
            &[ON_HOLD, WITHHELD, MARKED, DECLARED],
        ),
        (
            "a call with a session, a duplicate, a crash, a restore",
            restored(&[Session; 2], both),
            &[REPEATED, RESTARTED, ON_HOLD, WITHHELD, MARKED, DECLARED],
        ),
        (
            "only deliveries, a duplicate, a crash, a restore",
            restored(&[Delivery; 2], both),
            &[REPEATED, ON_HOLD, WITHHELD, DECLARED],
        ),
    ];
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, case, situations) in configurations {
        let check = Check::new(case);
        let Explored { progress, verdict } = explored(&check);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        for situation in SITUATIONS.iter().chain(situations) {
            assert!(check.has_reached(situation), "{name}: {situation}");
        }
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("join configurations", &table);
}

#[test]
fn every_known_mistake_is_found() {
    let with = |mistake, right: Case| Case { mistake: Some(mistake), ..right };
    let (two_calls, deliveries) = (case(&[Session; 3], NONE), restored(&[Delivery; 2], NONE));
    let mutants = [
        (
            "The caller checks only one response.",
            with(Mistake::ChecksOneResponse, two_calls.clone()),
        ),
        ("An unjoined response is tolerated.", with(Mistake::ToleratesUnjoined, two_calls)),
        (
            "A call that arrives twice joins twice.",
            Case { machine: &ANY_HANDLER, ..case(&[Session; 2], DUPLICATE) },
        ),
        (
            "A block that was open at the backup commits.",
            with(Mistake::RestoredBlockCommits, restored(&[Delivery, Session], NONE)),
        ),
        ("A retry lets that block continue.", with(Mistake::RestoredBlockContinues, deliveries)),
        (
            "A called service aborts that block.",
            with(Mistake::TicketAbortsRestoredBlock, restored(&[Delivery; 2], DUPLICATE)),
        ),
        (
            "A block that opens with a session passes the hold.",
            with(Mistake::SessionPassesHold, restored(&[Session; 2], NONE)),
        ),
    ];
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    let mut idle = BTreeSet::from(NAMES);
    for (name, case) in mutants {
        let Explored { progress, verdict } = explored(&Check::new(case));
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        let (invariant, steps) = (found.violation.invariant, found.actions.len());
        idle.remove(invariant);
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    assert!(idle.is_empty(), "these found nothing: {idle:?}");
    page::table("join mutants", &table);
}
