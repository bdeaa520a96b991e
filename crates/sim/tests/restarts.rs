//! Restarts of an aborted saga in every schedule, and with known mistakes. The numbers are tables
//! in docs/internals/proof.md.

mod requests;
mod run;
mod world;

use std::{fmt::Write as _, ops::ControlFlow};

use handfast_sim::explore::{Explored, Options, Verdict, explore};

use self::{
    requests::Purpose,
    world::{Action, CHARGED, Mistake, NEWEST, NOT_ANNOUNCED, ONE_COMMIT, OWN_REPLY, Restarts},
};
use crate::page;

const OPERATORS: Restarts =
    Restarts { operators: 2, customer: None, replies: 0, forgotten: 1, mistake: None };
const STARTS: Restarts =
    Restarts { operators: 1, customer: Some(Purpose::Start), forgotten: 2, ..OPERATORS };
const SIGNALS: Restarts = Restarts { operators: 1, customer: Some(Purpose::Signal), ..OPERATORS };
const REPLIES: Restarts = Restarts { operators: 1, replies: 1, ..OPERATORS };

fn explored(world: &Restarts) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore(world, options, |_| ControlFlow::Continue(()))
}

#[test]
fn at_most_one_try_commits_in_any_schedule() {
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    for (name, world) in [
        ("two operators, a forgotten try", OPERATORS),
        ("an operator, repeated starts, two forgotten tries", STARTS),
        ("an operator, signals, a forgotten try", SIGNALS),
        ("an operator, a late reply, a forgotten try", REPLIES),
    ] {
        let Explored { progress, verdict } = explored(&world);
        assert!(matches!(verdict, Verdict::Holds), "{name}: {verdict:?}");
        let _ = writeln!(table, "| {name} | {} | {} |", progress.distinct, progress.depth);
    }
    page::table("restart configurations", &table);
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    for (name, mistake, world, invariant) in [
        ("A restart does not wait for the undos.", UndosNotAwaited, OPERATORS, CHARGED),
        ("`Restarted` is not synced.", LazyRecord, OPERATORS, NOT_ANNOUNCED),
        ("The next try begins before the record.", BeginBeforeRecord, OPERATORS, NOT_ANNOUNCED),
        ("A repeated restart takes the next free number.", NextFreeNumber, OPERATORS, ONE_COMMIT),
        ("Deliveries are not cancelled.", DeliveriesKept, OPERATORS, NOT_ANNOUNCED),
        ("The next try has the old idempotency keys.", OldKeys, OPERATORS, CHARGED),
        ("A forgotten next try begins again.", AgeIgnored, OPERATORS, ONE_COMMIT),
        ("A repeated start stays with the aborted try.", NextTryIgnored, STARTS, NEWEST),
        ("The start of a forgotten gid looks for no later try.", LaterTriesIgnored, STARTS, NEWEST),
        ("A signal stays with the aborted try.", NextTryIgnored, SIGNALS, NEWEST),
        ("A reply goes to the newest try.", ReplyFollows, REPLIES, OWN_REPLY),
    ] {
        let Explored { progress, verdict } =
            explored(&Restarts { mistake: Some(mistake), ..world });
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        assert_eq!(found.violation.invariant, invariant, "{name}: {found:?}");
        let steps = found.actions.len();
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    page::table("restart mutants", &table);
}
