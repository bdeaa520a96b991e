//! Lists the objections to restarting an aborted saga as a new run with the same input. A restart
//! can do harm, for example if a step was not undone, or if the abort was already announced. A bulk
//! restart leaves out the runs with objections, while an operator who names a run overrides most of
//! them. `api/tries/restart.rs` collects the objections, and the stored sagas act on them.

use handfast_core::{
    plan::{Kind, RestartOf},
    transaction::{Decision, Fate, Known, Live, RestartRefusal},
    vote::Cause,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{has_step_without_undo, has_taken_signal, marked_starter};
pub use crate::model::marked_calls::marked_route;

/// The result of checking an aborted run for a restart, at the node that holds the run.
#[doc(hidden)]
pub struct RestartCheck {
    pub known: Known,
    /// The gravest objection comes first.
    pub objections: Vec<Objection>,
    /// Why no further try can begin now, such as an earlier try that is still being undone.
    pub refusal: Option<Problem>,
    /// The names of the deliveries that a restart cancels.
    pub cancelled: Vec<String>,
    pub next_gid: String,
}

/// The last run that the log has of a chain of restarts.
#[doc(hidden)]
pub struct NewestTry {
    pub gid: String,
    pub known: Known,
    /// It was restarted too, but that try has not begun, or is forgotten.
    pub lacks_next_try: bool,
}

/// Why a bulk restart leaves a run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Objection {
    NotASaga,
    Subscription,
    Superseded,
    Cancelled,
    Refused,
    Signalled,
    Announced,
    StepWithoutUndo,
    Resolved,
    RestartedBefore,
}

impl Objection {
    /// Its name in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::NotASaga => "not_a_saga",
            Self::Subscription => "subscription",
            Self::Superseded => "superseded",
            Self::Cancelled => "cancelled",
            Self::Refused => "refused",
            Self::Signalled => "signalled",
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
    shown: &wire::TransactionView,
    is_superseded: bool,
) -> Vec<Objection> {
    let (Some(plan), Some(_), Some(Decision::Abort(reason))) =
        (&known.plan, known.saga(), &known.decision)
    else {
        return vec![Objection::NotASaga];
    };
    // A run of an earlier release shows its starter only in the marks of its deliveries.
    let has_starter = plan.terms.has_starter
        || plan.terms.rules.iter().any(|(_, rules)| marked_starter(rules).is_some());
    let is_cancelled = reason.refusal.code == codes::CALLER_ABORT.name;
    let is_resolved = (0..).zip(&known.branches).any(|(at, branch)| {
        known.kind(at) != Kind::Deliver && matches!(branch.fate, Fate::Resolved { .. })
    });
    let is_undone = matches!(known.check_restart(live), Ok(_) | Err(RestartRefusal::CallUnderWay));
    let all = [
        (Objection::Subscription, has_starter),
        (Objection::Superseded, is_superseded),
        (Objection::Cancelled, is_cancelled),
        (Objection::Refused, !is_cancelled && reason.refusal.cause == Cause::Business),
        (Objection::Signalled, has_taken_signal(shown)),
        (Objection::Announced, is_undone && known.may_have_announced_abort(live)),
        (Objection::StepWithoutUndo, has_step_without_undo(shown)),
        (Objection::Resolved, is_resolved),
        (Objection::RestartedBefore, plan.terms.restart.is_some()),
    ];
    all.into_iter().filter(|(_, holds)| *holds).map(|(objection, _)| objection).collect()
}
