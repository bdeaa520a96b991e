//! Decides whether an aborted run that a subscription or a flow has begun is repeated as another
//! *try* (a new transaction, such as `GID:try2`). A passing failure is tried again, but a business
//! refusal is final.
//!
//! A delivery with `when: aborted` announces the failure, so only the last try may send it. The
//! code that begins the tries and the check of that delivery both use this module. If they
//! disagreed, the delivery would be lost, or be followed by a commit.

pub mod restart;

use handfast_core::rules::Rules;
use handfast_node_base::{
    platform::{
        retry_gids::{TRIES_MAX, split},
        stored_texts::{
            quotes_unmatched_2xx,
            timeline_kind::{ACCEPTED_FOR_LATER, DECIDED_TO_ABORT, PAUSED, SIGNAL, WAITS},
        },
    },
    problem::codes,
};
use handfast_saga::{Expression, functions::is_function};
use handfast_wire::{self as wire, AbortReason, BranchKind, BranchState, BranchView, When};
use serde::{Deserialize, Serialize};

use super::{marked_calls::is_function_path, requests::Begin};

/// The feature that begins the tries of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TryStarter {
    /// It parks its message after a permanent failure, and an operator can retry that.
    #[default]
    Subscription,
    /// It has no such command, so it must [give up](Self::gives_up).
    Flow,
}

impl TryStarter {
    /// Begins the `if` of a delivery that is skipped when another try may follow. As a condition it
    /// needs no field in the log. It evaluates to true, so an earlier release sends the delivery.
    fn mark(self) -> &'static str {
        match self {
            Self::Subscription => "!has(reason.may_run_again)",
            Self::Flow => "!has(reason.may_act_again)",
        }
    }

    fn of_condition(only_if: &str) -> Option<Self> {
        [Self::Subscription, Self::Flow].into_iter().find(|it| only_if.starts_with(it.mark()))
    }

    /// Whether no try follows this undone run, because it would do and undo the same steps.
    pub fn gives_up(self, run: &wire::Transaction) -> bool {
        self == Self::Flow
            && failure(run, self).is_some_and(is_permanent)
            && run.branches.iter().any(may_have_done_step)
    }
}

/// The codes with which an SDK refuses a call whose values do not fit its function.
const BAD_ARGUMENT_CODES: [&str; 2] = ["bad_input", "missing_output"];

/// Marks the deliveries with `when: aborted` of a run that another try may follow.
pub fn leave_to_last_try(begin: &mut Begin, starter: TryStarter) {
    let mark = starter.mark();
    let rules = begin.terms.iter_mut().flat_map(|terms| &mut terms.rules);
    for (_, rules) in rules.filter(|(_, rules)| rules.on_abort) {
        let marked = match &rules.only_if {
            // A comment ends with its line.
            Some(own) if own.contains("//") => format!("{mark} && ({own}\n)"),
            Some(own) => format!("{mark} && ({own})"),
            None => mark.into(),
        };
        // A condition at the limits of an expression has no room for the mark.
        if Expression::compile(&marked).is_ok() {
            rules.only_if = Some(marked);
        }
    }
}

/// The starter for which [`leave_to_last_try`] has marked this delivery, if it has.
pub(crate) fn marked_starter(rules: &Rules) -> Option<TryStarter> {
    rules.only_if.as_deref().filter(|_| rules.on_abort).and_then(TryStarter::of_condition)
}

/// The `if` of a branch without that mark, which cannot be evaluated before the abort.
pub(super) fn own_condition(rules: &Rules) -> Option<&str> {
    let only_if = rules.only_if.as_deref()?;
    let Some(starter) = TryStarter::of_condition(only_if) else { return Some(only_if) };
    only_if.strip_prefix(starter.mark())?.strip_prefix(" && ")
}

/// Whether another try may follow this run, once it is undone.
pub(crate) fn may_run_again(run: &wire::Transaction, starter: TryStarter) -> bool {
    failure(run, starter).is_some()
        && !has_taken_signal(run)
        && !has_step_without_undo(run)
        && !starter.gives_up(run)
}

/// Whether another try would have the same [`failure`] until somebody corrects its cause.
pub fn is_permanent(reason: &AbortReason) -> bool {
    !reason.retryable || quotes_unmatched_2xx(&reason.message)
}

/// The reason of an abort, unless that is the saga's own answer, such as a refusal. So either the
/// fault may pass, or the saga could not use its values.
pub fn failure(run: &wire::Transaction, starter: TryStarter) -> Option<&AbortReason> {
    let reason = run.reason.as_ref().filter(|_| !is_last_try(run, starter))?;
    let is_invalid = codes::find(&reason.code).is_some_and(|code| code.status == 422);
    let is_failure =
        reason.retryable || is_invalid || lacks_values(run, reason) && !announces_any_abort(run);
    is_failure.then_some(reason)
}

/// Whether the run has got so far that no try follows it, whatever its outcome.
/// Its message may be acknowledged then. A duplicate must not get further than the original.
///
/// The message of a paused run waits for the outcome, or the deadline would drop it unnoticed. That
/// is not needed if the run announces its abort, and a flow has no place for such a wait.
pub fn is_last_try(run: &wire::Transaction, starter: TryStarter) -> bool {
    let announces_abort = || run.branches.iter().any(|it| it.when == Some(When::Aborted));
    has_waited(run)
        || has_line_before_abort(run, &[PAUSED])
            && (starter == TryStarter::Flow || announces_abort())
}

/// Whether the run has waited for a signal, a time or a reply.
fn has_waited(run: &wire::Transaction) -> bool {
    has_line_before_abort(run, &[WAITS, ACCEPTED_FOR_LATER])
}

/// A wait after the abort, as for the reply to an undo, acknowledges nothing.
fn has_line_before_abort(run: &wire::Transaction, kinds: &[&str]) -> bool {
    let counts_all = announces_any_abort(run);
    let lines = run.timeline.iter().map(|entry| entry.what.as_str());
    lines
        .take_while(|what| counts_all || *what != DECIDED_TO_ABORT)
        .any(|what| kinds.contains(&what))
}

/// Whether it has a delivery with `when: aborted` that is not left to the last try, as in a run of
/// an earlier release. An abort that was final there stays so: the message is acknowledged, and a
/// duplicate must not commit after that delivery.
fn announces_any_abort(run: &wire::Transaction) -> bool {
    let is_marked = |it: &BranchView| it.only_if.as_deref().is_some_and(has_mark);
    split(&run.gid).1 < TRIES_MAX
        && run.branches.iter().any(|it| it.when == Some(When::Aborted) && !is_marked(it))
}

fn has_mark(only_if: &str) -> bool {
    TryStarter::of_condition(only_if).is_some()
}

/// Whether the run has received a signal, which another try would not get again.
pub fn has_taken_signal(run: &wire::Transaction) -> bool {
    run.timeline.iter().any(|entry| entry.what == SIGNAL)
}

/// Whether a step may have been done that nothing undoes.
pub fn has_step_without_undo(run: &wire::Transaction) -> bool {
    steps_without_undo(run).next().is_some()
}

/// The names of the steps that may have been done, and that nothing undoes.
pub(crate) fn steps_without_undo(run: &wire::Transaction) -> impl Iterator<Item = &str> {
    let has_undo = |branch: &BranchView| branch.calls.iter().any(|call| call.verb == "undo");
    let steps = run.branches.iter().filter(move |it| may_have_done_step(it) && !has_undo(it));
    steps.map(|step| step.name.as_str())
}

fn may_have_done_step(branch: &BranchView) -> bool {
    let never = [BranchState::Skipped, BranchState::NotDone, BranchState::Refused];
    let has_empty_list = branch.items.as_ref().is_some_and(|items| items.count == 0);
    let is_called = branch.kind == BranchKind::Step && !branch.wait && !has_empty_list;
    is_called && !never.contains(&branch.state)
}

/// Whether the input, the definition or a service's code must change before a run can succeed.
fn lacks_values(run: &wire::Transaction, reason: &AbortReason) -> bool {
    let code = reason.code.as_str();
    let branch = run.branches.iter().find(|it| Some(&it.name) == reason.branch.as_ref());
    if code == codes::SERVICE_REFUSED.name {
        let own_code = reason.body.as_ref().and_then(|body| body["code"].as_str());
        own_code.is_some_and(|code| BAD_ARGUMENT_CODES.contains(&code))
            && branch.is_some_and(|branch| is_saga_function(run, branch))
    } else if code == codes::CONDITION_FAILED.name {
        // A shard or a read of events refuses with the same code, for business reasons.
        branch.is_some_and(|branch| branch.state != BranchState::Refused)
    } else {
        // A deadline is not retryable if it has passed while a branch was stuck.
        let others =
            [&codes::MISSING_OUTPUT, &codes::LIST_FAILED, &codes::SERVICE_BROKEN, &codes::DEADLINE];
        others.iter().any(|other| other.name == code)
    }
}

/// Whether a branch is a function, in a worker or on a route.
fn is_saga_function(run: &wire::Transaction, branch: &BranchView) -> bool {
    let is_on_route =
        |saga: &String| branch.calls.iter().any(|it| is_function_path(&it.call, saga));
    is_function(branch) || run.saga.as_ref().is_some_and(is_on_route)
}
