//! Lists the objections to restarting an aborted saga as a new run with the same input. A restart
//! charges again, so it is safe only for a run that is known to have aborted because a step failed
//! or found no worker, and only if nothing else speaks against it, such as an announced abort. A
//! bulk restart leaves out the runs with objections, while an operator who names a run overrides
//! most of them. `api/tries/restart.rs` collects the objections, and the stored sagas act on them.

use handfast_core::{
    plan::{Kind, Plan, RestartOf},
    transaction::{Decision, Fate, Index, Known, Live, Reason, RestartRefusal, Voted},
    vote::Cause,
};
use handfast_node_base::{
    platform::stored_texts::timeline_kind::ACCEPTED_FOR_LATER,
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{has_step_without_undo, has_taken_signal, has_waited, marked_starter};
pub use crate::model::marked_calls::marked_route;

/// The result of checking an aborted run for a restart, at the node that holds the run.
pub struct RestartCheck {
    /// The recorded state of the aborted run.
    pub known: Known,
    /// The gravest objection comes first.
    pub objections: Vec<Objection>,
    /// The steps behind [`Objection::StepWithoutUndo`]. Their definition may say that they have
    /// nothing to undo.
    pub steps_without_undo: Vec<String>,
    /// The run behind [`Objection::ChildTwice`].
    pub colliding_child: Option<String>,
    /// Why no further try can begin now, such as an earlier try that is still being undone.
    pub refusal: Option<Problem>,
    /// The names of the deliveries that a restart cancels.
    pub cancelled: Vec<String>,
    /// The gid that its restart gets.
    pub next_gid: String,
}

/// The last run that the log has of a chain of restarts.
pub struct NewestTry {
    /// The gid of that try, which differs from the first one's.
    pub gid: String,
    /// Its recorded state.
    pub known: Known,
    /// It was restarted too, but that try has not begun, or is forgotten.
    pub lacks_next_try: bool,
}

/// Why a bulk restart leaves a run out, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Objection {
    /// It is no run of a stored saga.
    NotASaga,
    /// A subscription or a flow has begun it, and begins its own tries.
    Subscription,
    /// It has a later try that is not its restart.
    Superseded,
    /// A restart would do the work of one of its child runs again.
    ChildTwice,
    /// Somebody has cancelled it.
    Cancelled,
    /// A participant has refused a step for a business reason.
    Refused,
    /// It has taken a signal.
    Signalled,
    /// It did not abort at a step that failed.
    NoFailedStep,
    /// A step of another run has started it.
    HasParent,
    /// It is from before a restore.
    BeforeRestore,
    /// It may have told others of its abort.
    Announced,
    /// One of its steps has no compensation.
    StepWithoutUndo,
    /// An operator has declared how one of its branches ended.
    Resolved,
    /// It is itself a restart.
    RestartedBefore,
}

impl Objection {
    /// Its name in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::NotASaga => "not_a_saga",
            Self::Subscription => "subscription",
            Self::Superseded => "superseded",
            Self::ChildTwice => "child_twice",
            Self::Cancelled => "cancelled",
            Self::Refused => "refused",
            Self::Signalled => "signalled",
            Self::NoFailedStep => "no_failed_step",
            Self::HasParent => "has_parent",
            Self::BeforeRestore => "before_restore",
            Self::Announced => "announced",
            Self::StepWithoutUndo => "step_without_undo",
            Self::Resolved => "resolved",
            Self::RestartedBefore => "restarted_before",
        }
    }

    /// Fails if this objection forbids even the restart of a run that an operator has named.
    pub fn check(self, gid: &str) -> Result<(), Problem> {
        let (cause, cure) = match self {
            Self::NotASaga => {
                ("is no run of a stored saga", "Let the application do the work again.")
            }
            Self::Subscription => (
                "was begun by a subscription or a flow, which begins its own tries",
                "Retry a subscription's parked message with `handfast group retry`.",
            ),
            Self::Superseded => (
                "has a later try that is not its restart",
                "Find the newest try with `handfast tx ls --prefix`, and look at that one.",
            ),
            _ => return Ok(()),
        };
        let detail = format!("`{gid}` {cause} ({})", self.word());
        Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure))
    }
}

/// The run of which this one is a restart.
pub fn restart_of(known: &Known) -> Option<&RestartOf> {
    known.plan.as_ref()?.terms.restart.as_deref()
}

/// All objections to a restart of a run. `shown` is the API's view of the run, with its timeline.
pub(crate) fn objections(
    known: &Known,
    live: &Live,
    shown: &wire::Transaction,
    (is_superseded, is_before_restore): (bool, bool),
) -> Vec<Objection> {
    let (Some(plan), Some(_), Some(Decision::Abort(reason))) =
        (&known.plan, known.saga(), &known.decision)
    else {
        return vec![Objection::NotASaga];
    };
    // A run of an earlier release shows its starter only in the marks of its deliveries.
    let has_starter = plan.terms.has_starter
        || plan.terms.rules.iter().any(|(_, rules)| marked_starter(rules).is_some());
    let is_cancelled = known.is_cancelled();
    let is_refused = reason.refusal.cause == Cause::Business;
    let is_resolved = (0..).zip(&known.branches).any(|(at, branch)| {
        known.kind(at) != Kind::Deliver && matches!(branch.fate, Fate::Resolved { .. })
    });
    let is_undone = matches!(known.check_restart(live), Ok(_) | Err(RestartRefusal::CallUnderWay));
    let all = [
        (Objection::Subscription, has_starter),
        (Objection::Superseded, is_superseded),
        (Objection::Cancelled, is_cancelled),
        (Objection::Refused, !is_cancelled && is_refused),
        (Objection::Signalled, has_taken_signal(shown)),
        (
            Objection::NoFailedStep,
            !is_cancelled && !is_refused && !has_failed_step(known, plan, reason, shown),
        ),
        (Objection::HasParent, plan.terms.parent.is_some()),
        (Objection::BeforeRestore, is_before_restore),
        (Objection::Announced, is_undone && known.may_have_announced_abort(live)),
        (Objection::StepWithoutUndo, has_step_without_undo(shown)),
        (Objection::Resolved, is_resolved),
        (Objection::RestartedBefore, plan.terms.restart.is_some()),
    ];
    all.into_iter().filter(|(_, holds)| *holds).map(|(objection, _)| objection).collect()
}

/// Whether the records show that the run has aborted at a step that failed, or was never taken.
fn has_failed_step(known: &Known, plan: &Plan, reason: &Reason, shown: &wire::Transaction) -> bool {
    let all = || (0..).take(known.branches.len());
    let name = |at: Index| &known.branches[usize::from(at)].name;
    // A service that has accepted the work has not failed, however long it takes.
    let is_accepted = |at: Index| {
        let mut lines = shown.timeline.iter().filter(|it| it.branch.as_ref() == Some(name(at)));
        known.polling(at).is_some() || lines.any(|line| line.what == ACCEPTED_FOR_LATER)
    };
    let is_called = |at: Index| !known.is_wait(at) && !is_accepted(at);
    if reason.refusal.code != codes::DEADLINE.name {
        return all().any(|at| reason.branch.as_ref() == Some(name(at)) && is_called(at));
    }
    let is_over = |at: Index| {
        matches!(known.branches[usize::from(at)].vote, Voted::Yes | Voted::ReadOnly)
            || known.skipped(at).is_some()
    };
    let is_due = |at: &Index| {
        let before = &plan.branches[usize::from(*at)].after;
        plan.kind(*at) != Kind::Deliver && !is_over(*at) && before.iter().all(|it| is_over(*it))
    };
    let due = Vec::from_iter(all().filter(is_due));
    let failures = known.failures(&Live::default());
    let has_failed = failures.iter().any(|failure| due.contains(&failure.branch));
    // Without a failure, an earlier wait may have used up the time, and would do so again.
    !due.is_empty() && due.iter().all(|at| is_called(*at)) && (has_failed || !has_waited(shown))
}
