//! Leased sessions in every schedule, and with known mistakes. The numbers are tables in
//! docs/internals/proof.md.

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_sim::{
    explore::{self, Explored, Options, Verdict},
    leases::{
        Action, Case, Check,
        Mistake::{self, Early, Skips},
        NAMES, Role, Step,
        Trouble::{self, Abort, Crash, Cut, GiveUp, LostLog, Restore, SwitchOver},
        Way::{self, FirstDecides, Leased, OneDecides, Opened, OpenedMidway},
    },
};

use crate::page;

const CASES: [(&str, Way, &[Trouble]); 14] = [
    ("opened", Opened, &[Crash, Cut]),
    ("opened", Opened, &[Crash, Restore]),
    ("leased", Leased, &[Crash, Abort, GiveUp]),
    ("leased", Leased, &[Crash, Cut]),
    ("leased", Leased, &[Crash, Restore]),
    ("leased", Leased, &[SwitchOver]),
    ("opened midway", OpenedMidway, &[Crash, Abort]),
    ("opened midway", OpenedMidway, &[Cut]),
    ("one database", OneDecides, &[Crash, Abort, GiveUp, Restore]),
    ("the first decides", FirstDecides, &[Crash, Abort, Restore]),
    ("the first decides", FirstDecides, &[Crash, GiveUp, Restore]),
    ("the first decides", FirstDecides, &[Crash, Cut]),
    ("the first decides", FirstDecides, &[Crash, LostLog]),
    ("the first decides", FirstDecides, &[SwitchOver]),
];

type Mutant = (&'static str, Way, &'static [Trouble], Mistake);

#[rustfmt::skip]
const MUTANTS: [Mutant; 25] = [
    ("An abort does not prevent the decision.",
        FirstDecides, &[Abort], Skips(Role::Abort, Step::Prevent)),
    ("An abort reads the marks before it prevents.",
        OneDecides, &[GiveUp], Early(Role::GiveUp, Step::Prevent, Step::Abort)),
    ("Preventing rolls back a prepared first branch.",
        OpenedMidway, &[Abort], Mistake::PreventsPrepared),
    ("An abort does not read the second's marks.",
        FirstDecides, &[Abort, Restore], Skips(Role::Abort, Step::Read(1))),
    ("An abort lists the branches before it prevents.",
        FirstDecides, &[Abort, Restore], Early(Role::Abort, Step::FindSecond, Step::Prevent)),
    ("The orphan search ignores leases.", FirstDecides, &[], Mistake::PresumesAbort),
    ("A lease ends without being closed.", Leased, &[], Skips(Role::EndLease, Step::Close)),
    ("A lease ends by the node's clock.", OneDecides, &[], Mistake::EndsEarly),
    ("A lease ends without a last read.",
        OneDecides, &[], Skips(Role::EndLease, Step::ReadUnheard(0))),
    ("The last read leaves out the second's marks.",
        FirstDecides, &[Restore], Skips(Role::EndLease, Step::ReadUnheard(1))),
    ("A gate without a mark ends the reading.",
        FirstDecides, &[Abort, Restore], Mistake::GateIsHeard),
    ("A report is recorded without its second.",
        FirstDecides, &[Restore], Mistake::ReportHasNoSecond),
    ("No row names the second.", FirstDecides, &[], Mistake::NoRowOfSecond),
    ("The second commits before the decision.",
        FirstDecides, &[], Early(Role::Application, Step::Commit(1), Step::Decide)),
    ("Success comes before the second's commit.",
        FirstDecides, &[], Early(Role::Application, Step::Succeed, Step::Commit(1))),
    ("An own commit does not wait for the gate.", Opened, &[Cut], Mistake::PassesGate),
    ("A cut takes no lock.", FirstDecides, &[Cut], Skips(Role::Cut, Step::Hold)),
    ("A cut records no decisions.", FirstDecides, &[Cut], Skips(Role::Cut, Step::ReadUnheard(0))),
    ("A cut leaves out a lease by the node's clock.", FirstDecides, &[Cut], Mistake::ClearsEarly),
    ("A lost run is ended without preventing.",
        FirstDecides, &[LostLog], Skips(Role::EndLost, Step::Prevent)),
    ("The end of a lease does not prevent a late decision.",
        OneDecides, &[], Skips(Role::EndLease, Step::Prevent)),
    ("An abort does not read the first's marks.",
        OneDecides, &[Abort], Skips(Role::Abort, Step::Read(0))),
    ("Nobody ends a branch that a restore brings back.",
        Opened, &[Restore], Skips(Role::SecondOrphan, Step::Finish(1))),
    ("A session begins at an old primary, and the node decides.",
        Leased, &[SwitchOver], Mistake::BeginsAtOldPrimary),
    ("A session begins at an old primary, and a database decides.",
        FirstDecides, &[SwitchOver], Mistake::BeginsAtOldPrimary),
];

fn explored(case: Case) -> Explored<Action> {
    let options = Options { states_max: 500_000, settles: true };
    explore::explore(&Check::new(case), options, |_| ControlFlow::Continue(()))
}

#[test]
fn leases_are_right_in_every_schedule() {
    let mut table = String::from("\n| transaction | troubles | states |\n|---|---|---:|\n");
    for (name, way, troubles) in CASES {
        let Explored { progress, verdict } = explored(Case { way, troubles, mistake: None });
        assert!(matches!(verdict, Verdict::Holds), "{name}, {troubles:?}: {verdict:?}");
        let troubles = Vec::from_iter(troubles.iter().map(|trouble| words(*trouble))).join(", ");
        let _ = writeln!(table, "| {name} | {troubles} | {} |", progress.distinct);
    }
    page::table("lease configurations", &table);
}

fn words(trouble: Trouble) -> &'static str {
    match trouble {
        Crash => "crash",
        Abort => "abort",
        GiveUp => "giving up",
        Cut => "cut",
        Restore => "restore",
        LostLog => "lost log",
        SwitchOver => "switch-over",
    }
}

#[test]
fn every_known_mistake_is_found() {
    let mut table = String::from("\n| mutant | caught by | steps |\n|---|---|---:|\n");
    let mut idle = BTreeSet::from(NAMES);
    for (name, way, troubles, mistake) in MUTANTS {
        let is_checked = |(_, other, all): &(_, Way, &[Trouble])| {
            *other == way && troubles.iter().all(|trouble| all.contains(trouble))
        };
        assert!(CASES.iter().any(is_checked), "its case is not checked without it: {name}");
        let verdict = explored(Case { way, troubles, mistake: Some(mistake) }).verdict;
        let Verdict::Violated(found) = verdict else { panic!("nothing found: {name}") };
        let (invariant, steps) = (found.violation.invariant, found.actions.len());
        idle.remove(invariant);
        let _ = writeln!(table, "| {name} | {invariant} | {steps} |");
    }
    assert!(idle.is_empty(), "these found nothing: {idle:?}");
    page::table("lease mutants", &table);
}
