//! The tries of one key in every schedule, and with known mistakes. The numbers are tables in
//! docs/internals/proof.md.

use std::{fmt::Write as _, ops::ControlFlow};

use handfast_sim::{
    explore::{Explored, Options, Verdict, Violation, explore},
    tries::{Action, CHARGED, Mistake, ONCE, Tries},
};

use crate::page;

const PLAIN: Tries = Tries { callers: 2, tries: 3, forgets: false, restores: false, mistake: None };
const FORGETS: Tries = Tries { forgets: true, ..PLAIN };
const RESTORES: Tries = Tries { restores: true, ..PLAIN };

fn explored(world: &Tries) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore(world, options, |_| ControlFlow::Continue(()))
}

#[test]
fn tries_are_right_in_every_schedule() {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, world) in [
        ("three callers, three tries, the end of the retention", Tries { callers: 3, ..FORGETS }),
        ("two callers, four tries, the end of the retention", Tries { tries: 4, ..FORGETS }),
        ("two callers, three tries, a restore", RESTORES),
        ("two callers, three tries, both", Tries { restores: true, ..FORGETS }),
    ] {
        let Explored { progress, verdict } = explored(&world);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("try configurations", &table);
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    for (name, mistake, world, invariant) in [
        ("A try does not wait for earlier undos.", UndosAreNotAwaited, PLAIN, CHARGED),
        ("A stuck undo counts as done.", StuckCountsAsUndone, PLAIN, CHARGED),
        ("An undo counts before its end is stored.", UndoInMemoryCounts, PLAIN, CHARGED),
        ("A try does not look for later ones.", LaterTriesAreIgnored, FORGETS, ONCE),
        ("A try looks at the others only before its begin.", NoLookAfterBegin, FORGETS, ONCE),
        ("Of the earlier tries, only the last counts.", OnlyPreviousTryCounts, FORGETS, ONCE),
        ("A forgotten try is refused.", ForgottenTryIsRefused, FORGETS, Violation::SETTLES),
        ("Only the marks of the requested gid count.", OnlyOwnMarksCount, RESTORES, ONCE),
        ("A held try continues after another's commit.", HeldTryContinues, RESTORES, CHARGED),
    ] {
        let Explored { progress, verdict } = explored(&Tries { mistake: Some(mistake), ..world });
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        assert_eq!(found.violation.invariant, invariant, "{name}: {found:?}");
        let (states, steps) = (progress.distinct, found.actions.len());
        let _ = writeln!(table, "| {name} | {invariant} | {states} | {steps} |");
    }
    page::table("try mutants", &table);
}
