//! Builds the details of a run for the API: its labels, the steps that it is at, and the last
//! failure of each call. With them an operator can see where a run hangs without reading its
//! timeline. The lists of transactions and the request for one run's details call this module, also
//! for runs that are not in memory.

use handfast_core::{
    machine::{Machine as _, Output},
    plan::{Kind, Verb},
    transaction::{
        Activity, BranchState, CallFailure, Decision, Index, Known, Live, Saved, Transaction,
    },
};
use handfast_wire as wire;

use super::{branch::verb_word, stuck::short_answer};
use crate::model::{attempts::CallKind, functions::is_in_workers};

/// Most steps in one line of a list.
const STEPS_MAX: usize = 4;

pub(crate) fn add_details(view: &mut wire::Transaction, known: &Known, live: &Live) {
    let restart = known.plan.as_ref().and_then(|plan| plan.terms.restart.as_ref());
    view.labels.extend(known.labels().iter().cloned());
    view.step_failures = failures(known, live);
    view.restart_of = restart.map(|restart| restart.gid.clone());
    view.parent =
        known.plan.as_ref().and_then(|plan| plan.terms.parent.as_deref()).map(String::from);
    view.restarted_as = known.next_try().map(|next| next.gid.clone());
}

/// The live state with which a run that is not in memory would go on. No effect leaves.
pub(crate) fn live_after_restart(saved: &Saved) -> Live {
    let mut live = Live::default();
    if Transaction::is_open(saved) {
        Transaction::restart(saved, &mut live, &mut Output::new());
    }
    live
}

/// The last failure of each call, with a short message and without its stack.
pub(crate) fn brief_failures(known: &Known, live: &Live) -> Vec<wire::StepFailure> {
    let mut all = failures(known, live);
    for failure in &mut all {
        failure.message = short_answer(&failure.message);
        failure.stack = String::new();
    }
    all
}

/// The branches that are called, wait, or are stuck. Failing ones come first.
pub(crate) fn current_steps(known: &Known, live: &Live) -> Vec<wire::CurrentStep> {
    let failures = brief_failures(known, live);
    let mut steps = Vec::new();
    for (at, branch) in (0..).zip(&known.branches) {
        let verb = match due_call(known, live, at) {
            Some(call) => call.name(),
            None if is_waiting(known, live, at) => "wait",
            None => continue,
        };
        let mut step = wire::CurrentStep::default();
        step.branch.clone_from(&branch.name);
        step.verb = verb.into();
        step.failure =
            failures.iter().find(|it| it.is_current && it.branch == branch.name).cloned();
        steps.push((known.needs_operator(live, at).is_some(), step));
    }
    steps.sort_by_key(|(is_stuck, step)| (step.failure.is_none(), !is_stuck));
    steps.into_iter().take(STEPS_MAX).map(|(_, step)| step).collect()
}

/// As [`current_steps`], for a run that is not in memory.
pub(crate) fn recorded_steps(saved: &Saved) -> Vec<wire::CurrentStep> {
    let steps = |known| current_steps(known, &live_after_restart(saved));
    saved.known.as_ref().map(steps).unwrap_or_default()
}

fn failures(known: &Known, live: &Live) -> Vec<wire::StepFailure> {
    known.failures(live).into_iter().filter_map(|it| step_failure(known, live, it)).collect()
}

fn step_failure(known: &Known, live: &Live, failure: CallFailure) -> Option<wire::StepFailure> {
    let at = failure.branch;
    let branch = known.branches.get(usize::from(at))?;
    // The further lines of a service's response are no stack.
    let exception = failure.text.split_once('\n').filter(|_| is_in_workers(known, at));
    let (message, stack) = exception.unwrap_or((&*failure.text, ""));
    let is_given_up = known.decision.is_some() && matches!(failure.verb, Verb::Do | Verb::Try);
    let mut view = wire::StepFailure::default();
    view.branch.clone_from(&branch.name);
    view.resource.clone_from(&branch.resource);
    view.verb = verb_word(failure.verb).into();
    view.failed_attempts = failure.count;
    view.at_ms = failure.at_ms;
    view.message = message.into();
    view.stack = stack.into();
    view.is_current = !is_given_up && due_call(known, live, at) == Some(failure.verb.into());
    view.worker = failure.worker;
    view.function = failure.function;
    Some(view)
}

/// Whether a branch waits for a signal, a time or a reply, or is a wait that is stuck.
fn is_waiting(known: &Known, live: &Live, at: Index) -> bool {
    !known.finished
        && (known.waits(at).is_some() || known.branch_state(live, at) == BranchState::Stuck)
}

/// The call that a branch is making, or has to make again.
fn due_call(known: &Known, live: &Live, at: Index) -> Option<CallKind> {
    let is_wait = known.rules(at).is_some_and(|rules| rules.wait);
    let is_due = match known.branch_state(live, at) {
        _ if known.finished || is_wait => false,
        BranchState::Working | BranchState::Stuck => true,
        // An undo is idle until the later steps are undone.
        BranchState::InDoubt => live.activity(at) != Activity::Idle,
        _ => false,
    };
    // After an abort, a do or try that is under way must end first.
    let decision = known.decision.as_ref().filter(|_| live.activity(at) != Activity::Doing);
    let call = match (known.kind(at), decision, known.is_called(at)) {
        (Kind::Deliver, ..) => CallKind::Deliver,
        (Kind::Step, None, _) => CallKind::Do,
        (Kind::Step, Some(_), _) if known.concerns(at) => CallKind::Undo,
        (Kind::Step, Some(_), _) => return None,
        (Kind::Prepare, None, true) => CallKind::Try,
        (Kind::Prepare, None, false) => CallKind::Prepare,
        (Kind::Prepare, Some(Decision::Commit), true) => CallKind::Confirm,
        (Kind::Prepare, Some(Decision::Commit), false) => CallKind::Commit,
        (Kind::Prepare, Some(Decision::Abort(_)), true) => CallKind::Cancel,
        (Kind::Prepare, Some(Decision::Abort(_)), false) => CallKind::Abort,
    };
    is_due.then_some(call)
}
