//! Session branches: the application does the work in its own database session, and prepares it.
//!
//! * The application learns the branch's id from the answer `Added`, which leaves only after the
//!   record is durable. So no restarted node takes the branch for an orphan, or gives out its id
//!   again. An open run continues after a restart, as if nothing had happened.
//! * `Prepare` comes after the caller's `:commit`, as for any branch. It only checks in the
//!   database that the branch is prepared: the application may believe so wrongly.
//! * That check changes nothing, so `Sealed` needs no sync of its own if only sessions prepare. If
//!   a crash loses the record, the run is open again, and the caller repeats its `:commit`.
//! * The application may begin or prepare at any time, whatever the node has seen. So every abort
//!   is sent to the branch: also before its turn, and after a vote no. The participant answers
//!   `Finished` once the branch can never be prepared.
//! * The log does not hold its statements, so it cannot run again.

use crate::{
    plan::{Kind, Planned},
    transaction::{Index, Known, Voting},
};

impl Known {
    /// Whether a branch is a [session](crate::work::Work::session). The effects `Commit` and
    /// `Abort` do not tell. A leased run without a plan has only sessions.
    pub fn is_session(&self, branch: Index) -> bool {
        self.plan.as_ref().map_or_else(|| self.run.is_leased(), |plan| plan.is_session(branch))
    }
}

impl Voting {
    /// Whether a branch is a [session](crate::work::Work::session).
    pub fn is_session(&self, branch: Index) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.is_session(branch))
    }

    /// Whether `:commit` causes nothing before the decision but checks of sessions' votes.
    pub(crate) fn only_checks_votes(&self) -> bool {
        let Some(plan) = self.plan.as_ref().filter(|plan| !plan.has_rules()) else { return false };
        let is_unaffected = |planned: &Planned| {
            planned.kind != Kind::Prepare && planned.after.iter().all(|at| !plan.is_session(*at))
        };
        plan.branches.iter().all(|planned| planned.work.is_session() || is_unaffected(planned))
    }

    /// Why no session branch can be added. With a question, the deadline does not abort the run, so
    /// nothing would end the session's locks.
    pub(crate) fn refuses_sessions(&self) -> Option<&'static str> {
        let asks = self.plan.as_ref().is_some_and(|plan| plan.terms.ask.is_some());
        asks.then_some("it has `ask`, which does not go with a session branch")
    }
}
