//! Known mistakes with session branches.

use std::sync::Arc;

use handfast_core::{
    machine::{Machine, Output},
    transaction::{Evicted, Input, Live, Saved, Transaction},
    work::Work,
};
use handfast_sim::{
    mutants::Functions,
    sessions::{Case, Mistake},
};

type Out = Output<Transaction>;

const RIGHT: Functions<Transaction> = Functions::RIGHT;

static IN_THE_MACHINE: [(&str, Functions<Transaction>); 5] = [
    ("The id leaves before its sync.", Functions { step: unsynced, ..RIGHT }),
    ("An abort skips a session whose turn has not come.", Functions { step: skipped, ..RIGHT }),
    ("An abort skips a session that was not prepared.", Functions { step: no_is_final, ..RIGHT }),
    ("A restart aborts an open transaction.", Functions { restart: aborts, ..RIGHT }),
    ("What wakes has forgotten that a session waits.", Functions { restore: forgets, ..RIGHT }),
];

const OUTSIDE: [(&str, Mistake); 6] = [
    ("An abort leaves no barring row.", Mistake::NoBarringRow),
    ("An abort does not wait for its barring row.", Mistake::BarNotAwaited),
    ("The vote is not checked in the database.", Mistake::VoteNotChecked),
    ("A session begins although its mark is there.", Mistake::MarkWithoutKey),
    ("The database never ends an idle session.", Mistake::NoTimeLimit),
    ("A session is committed when its vote is checked.", Mistake::CommitsAtTheVote),
];

/// The case with each mistake.
pub fn all(right: &Case) -> Vec<(&'static str, Case)> {
    let inside =
        IN_THE_MACHINE.iter().map(|(name, machine)| (*name, Case { machine, ..right.clone() }));
    let outside = OUTSIDE.map(|(name, it)| (name, Case { mistake: Some(it), ..right.clone() }));
    inside.chain(outside).collect()
}

fn unsynced(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    if !matches!(input, Input::Add { .. }) {
        return Transaction::step(saved, live, input, out);
    }
    let mut own = Out::new();
    Transaction::step(saved, live, input, &mut own);
    let (records, effects, _) = own.into_parts();
    records.into_iter().for_each(|record| out.note(record));
    effects.into_iter().for_each(|effect| out.effect(effect));
}

fn skipped(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    match input {
        Input::Fired(_) => as_if_the_node_prepared(saved, live, input, out),
        _ => Transaction::step(saved, live, input, out),
    }
}

fn no_is_final(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    match input {
        Input::Voted { .. } => as_if_the_node_prepared(saved, live, input, out),
        _ => Transaction::step(saved, live, input, out),
    }
}

/// A step that takes sessions for branches like any other.
fn as_if_the_node_prepared(saved: &Saved, live: &mut Live, input: Input, out: &mut Out) {
    let right = live.voting.as_ref().and_then(|voting| voting.plan.clone());
    if let Some(plan) = live.voting.as_mut().and_then(|voting| voting.plan.as_mut()) {
        let sessions = Arc::make_mut(plan).branches.iter_mut().filter(|it| it.work.is_session());
        sessions.for_each(|planned| planned.work = Work::Keys(Vec::new()));
    }
    Transaction::step(saved, live, input, out);
    if let Some(voting) = &mut live.voting {
        voting.plan = right;
    }
}

fn aborts(saved: &Saved, live: &mut Live, out: &mut Out) {
    let mut sealed = saved.clone();
    sealed.known.as_mut().unwrap().sealed = true;
    Transaction::restart(&sealed, live, out);
}

fn forgets(saved: &Saved, evicted: Evicted) -> Live {
    Live { progress: Vec::new(), ..Transaction::restore(saved, evicted) }
}
