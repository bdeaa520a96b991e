//! Waits, conditions and the point of no return in the types of the API.

use handfast_core::{
    rules::Rules,
    transaction::{Index, Known, Skip, Wait, WaitsFor},
};
use handfast_wire::{self as wire, BranchState, BranchView, Skipped, WaitingFor};

/// The branches that wait now.
pub(crate) fn waiting(known: &Known) -> Vec<wire::Waiting> {
    let named = |(at, wait): (Index, Wait)| {
        let branch = known.branches.get(usize::from(at)).map(|branch| branch.name.clone());
        wire::Waiting { branch, ..waits(wait) }
    };
    known.waiting().map(named).collect()
}

fn waits(Wait { what, signal, since_ms, until_ms }: Wait) -> wire::Waiting {
    let what = match what {
        WaitsFor::Signal => WaitingFor::Signal,
        WaitsFor::Time => WaitingFor::Time,
        WaitsFor::Reply => WaitingFor::Reply,
    };
    wire::Waiting { branch: None, what, signal: signal.map(String::from), since_ms, until_ms }
}

/// Adds the rules of a branch, and what has come of them.
pub(crate) fn add(view: &mut BranchView, known: &Known, at: Index, rules: &Rules) {
    (view.wait, view.no_return) = (rules.wait, rules.no_return);
    view.signal.clone_from(&rules.signal);
    view.only_if.clone_from(&rules.only_if);
    view.require = rules.require.as_ref().map(|require| require.that.clone());
    view.waiting = known.waits(at).map(waits);
    view.skipped = known.skipped(at).map(|skip| match skip {
        Skip::If => Skipped::If,
        Skip::Cancelled => Skipped::Cancelled,
    });
    if view.waiting.is_some() {
        view.state = BranchState::Waiting;
    }
}
