//! Adds the *rules* of a branch to the API's view: its waits, conditions, list and point of no
//! return. It also shows their results, so that an operator can see what a run waits for, or why a
//! branch was skipped. `view.rs` and `branch.rs` call it for transactions whose plan has rules.

use handfast_core::{
    rules::Rules,
    transaction::{Index, Known, Reason, Skip, Wait, WaitsFor},
    vote::{Cause, Refusal},
};
use handfast_wire::{self as wire, BranchState, BranchView, OnRefusal, Skipped, WaitingFor, When};

/// The branches that wait now.
pub(crate) fn waiting(known: &Known) -> Vec<wire::Waiting> {
    let named = |(at, wait): (Index, Wait)| {
        let branch = known.branches.get(usize::from(at)).map(|branch| branch.name.clone());
        wire::Waiting { branch, ..waits(wait, known.rules(at)) }
    };
    known.waiting().map(named).collect()
}

fn waits(Wait { what, signal, since_ms, until_ms }: Wait, rules: Option<&Rules>) -> wire::Waiting {
    let what = match what {
        WaitsFor::Signal => WaitingFor::Signal,
        WaitsFor::Time => WaitingFor::Time,
        WaitsFor::Reply => WaitingFor::Reply,
    };
    let signal = signal.map(String::from);
    let signals = rules.map(|rules| rules.signals.clone());
    wire::Waiting {
        branch: None,
        what,
        signal,
        signals: signals.unwrap_or_default(),
        since_ms,
        until_ms,
    }
}

/// Adds the rules of a branch, and what has come of them.
pub(crate) fn add(view: &mut BranchView, known: &Known, at: Index, rules: &Rules) {
    (view.wait, view.no_return) = (rules.wait, rules.no_return);
    view.signal.clone_from(&rules.signal);
    view.only_if.clone_from(&rules.only_if);
    view.require = rules.require.as_ref().map(|require| require.that.clone());
    view.signals.clone_from(&rules.signals);
    view.accept.clone_from(&rules.accepts);
    view.for_each = rules.for_each.as_ref().map(|for_each| for_each.list.clone());
    view.on_refusal = rules.continues_on_refusal.then_some(OnRefusal::Continue);
    view.when = rules.on_abort.then_some(When::Aborted);
    view.refusal = known.refusal(at).map(|(code, message)| {
        let refusal =
            Refusal { code: code.into(), message: message.into(), cause: Cause::Business };
        super::abort_reason(&Reason { branch: Some(view.name.clone()), refusal })
    });
    view.waiting = known.waits(at).map(|wait| waits(wait, Some(rules)));
    view.skipped = known.skipped(at).and_then(|skip| match skip {
        Skip::If => Some(Skipped::If),
        Skip::Cancelled => Some(Skipped::Cancelled),
        Skip::Refused => None,
    });
    if view.waiting.is_some() {
        view.state = BranchState::Waiting;
    }
}

/// What a run waits for, if it is queued.
pub(crate) fn queued_run(known: &Known) -> Option<wire::QueuedRun> {
    let terms = known.queue_terms().filter(|_| known.is_queued())?;
    let mut queued = wire::QueuedRun::default();
    queued.since_ms = terms.since_ms;
    queued.locks.clone_from(&terms.locks);
    queued.key = known.queue_key().map(String::from);
    queued.delayed_until_ms = terms.not_before_ms;
    Some(queued)
}
