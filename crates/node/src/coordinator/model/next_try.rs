//! Whether another try may follow an aborted run that a subscription or a flow has begun.
//!
//! The code that begins the tries and the check of a delivery with `when: aborted` must agree on
//! this, or the delivery would be lost, or be followed by a commit.

use handfast_core::rules::Rules;
use handfast_saga::{Expression, functions::is_function};
use handfast_wire::{self as wire, AbortReason, BranchKind, BranchState, BranchView};

use super::{marked_calls::is_function_path, requests::Begin};
use crate::{
    platform::stored_texts::timeline_kind::{ACCEPTED_FOR_LATER, SIGNAL, WAITS},
    problem::codes,
};

/// Begins the `if` of a delivery that is skipped when another try may follow. As a condition it
/// needs no field in the log. It evaluates to true, so an earlier release sends the delivery.
const IS_LAST_TRY: &str = "!has(reason.may_run_again)";

/// The codes with which an SDK refuses a call whose values do not fit its function.
const MISFITS: [&str; 2] = ["bad_input", "missing_output"];

/// Marks the deliveries with `when: aborted` of a run that another try may follow.
pub(crate) fn leave_to_last_try(begin: &mut Begin) {
    let rules = begin.terms.iter_mut().flat_map(|terms| &mut terms.rules);
    for (_, rules) in rules.filter(|(_, rules)| rules.on_abort) {
        let marked = match &rules.only_if {
            Some(own) => format!("{IS_LAST_TRY} && ({own})"),
            None => IS_LAST_TRY.into(),
        };
        // A condition at the limits of an expression has no room for the mark.
        if Expression::compile(&marked).is_ok() {
            rules.only_if = Some(marked);
        }
    }
}

/// Whether [`leave_to_last_try`] has marked this delivery.
pub(crate) fn is_left_to_last_try(rules: &Rules) -> bool {
    rules.on_abort && rules.only_if.as_ref().is_some_and(|it| it.starts_with(IS_LAST_TRY))
}

/// The `if` of a branch without that mark, which cannot be evaluated before the abort.
pub(super) fn own_condition(rules: &Rules) -> Option<&str> {
    let only_if = rules.only_if.as_deref()?;
    only_if.strip_prefix(IS_LAST_TRY).map_or(Some(only_if), |rest| rest.strip_prefix(" && "))
}

/// Whether another try may follow this run, once it is undone.
pub(crate) fn may_run_again(run: &wire::Transaction) -> bool {
    failure(run).is_some() && !has_taken_signal(run) && !has_step_without_undo(run)
}

/// The reason of an abort that is not the saga's answer: it may pass, or the saga could not use its
/// values.
pub(crate) fn failure(run: &wire::Transaction) -> Option<&AbortReason> {
    let reason = run.reason.as_ref().filter(|_| !has_waited(run))?;
    (reason.retryable || is_wrong_request(run, reason)).then_some(reason)
}

/// Its message is acknowledged then. A duplicate must not get further than the original.
pub(crate) fn has_waited(run: &wire::Transaction) -> bool {
    run.timeline.iter().any(|entry| entry.what == WAITS || entry.what == ACCEPTED_FOR_LATER)
}

pub(crate) fn has_taken_signal(run: &wire::Transaction) -> bool {
    run.timeline.iter().any(|entry| entry.what == SIGNAL)
}

/// Whether a step may have been done that nothing undoes.
pub(crate) fn has_step_without_undo(run: &wire::Transaction) -> bool {
    let never = [BranchState::Skipped, BranchState::NotDone, BranchState::Refused];
    run.branches.iter().any(|branch| {
        let is_called = branch.kind == BranchKind::Step && !branch.wait;
        let has_undo = branch.calls.iter().any(|call| call.verb == "undo");
        is_called && !has_undo && !never.contains(&branch.state)
    })
}

/// Whether the input, the definition or a service's code must change before a run can succeed.
fn is_wrong_request(run: &wire::Transaction, reason: &AbortReason) -> bool {
    let code = reason.code.as_str();
    let branch = run.branches.iter().find(|it| Some(&it.name) == reason.branch.as_ref());
    if code == codes::SERVICE_REFUSED.name {
        let own_code = reason.body.as_ref().and_then(|body| body["code"].as_str());
        own_code.is_some_and(|code| MISFITS.contains(&code))
            && branch.is_some_and(|branch| is_in_code(run, branch))
    } else if code == codes::CONDITION_FAILED.name {
        // A shard or a read of events refuses with the same code, for business reasons.
        branch.is_some_and(|branch| branch.state != BranchState::Refused)
    } else {
        // A deadline is not retryable if it has passed while a branch was stuck.
        let others =
            [&codes::MISSING_OUTPUT, &codes::LIST_FAILED, &codes::SERVICE_BROKEN, &codes::DEADLINE];
        others.iter().any(|other| other.name == code)
            || codes::find(code).is_some_and(|code| code.status == 422)
    }
}

/// Whether a branch is a function, in a worker or on a route.
fn is_in_code(run: &wire::Transaction, branch: &BranchView) -> bool {
    let is_on_route =
        |saga: &String| branch.calls.iter().any(|it| is_function_path(&it.call, saga));
    is_function(branch) || run.saga.as_ref().is_some_and(is_on_route)
}
