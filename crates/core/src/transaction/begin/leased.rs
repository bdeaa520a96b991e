//! Runs under [leased names](crate::lease), of which the node hears only when their work is done.
//!
//! * Nothing is recorded before the decision, so one record holds the run and the decision.
//! * The driver supplies the decision. It commits if the application reports that all sessions are
//!   prepared, or if it finds the mark of a database that has decided. It aborts only when no
//!   database can decide any more. The first decision that arrives holds.
//! * An application that needs more than sessions opens the run under its leased id. From then on
//!   it is like any other run, and an abort from the driver has the effect of its deadline.

use crate::{
    id::RequestId,
    transaction::{AckWhen, Answer, Case, Decision, Effect, Known, Record, transition::Transition},
};

/// The decision about a leased run, which may have no record yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeasedDecision {
    /// The request to answer, at the decision.
    pub request: RequestId,
    /// The run and its sessions.
    pub case: Case,
    /// The decision.
    pub decision: Decision,
    /// Whether marks prove that every branch has committed.
    pub is_applied: bool,
}

impl Transition<'_> {
    /// Records and carries out the decision, unless the run is open or has records already.
    pub(crate) fn on_leased_decision(&mut self, leased: LeasedDecision) {
        let LeasedDecision { request, case, decision, is_applied } = leased;
        match (&self.live.voting, decision) {
            (Some(_), Decision::Commit) => self.answer(request, Answer::WrongState("it is open")),
            (Some(_), Decision::Abort(reason)) => {
                self.answer_or_wait(request, AckWhen::Decided);
                self.abort_if_possible(reason);
            }
            (None, _) if self.known.is_some() => self.answer_or_wait(request, AckWhen::Decided),
            (None, Decision::Commit) if is_applied => {
                let run = case.run;
                self.out.force(Record::Decided { decision: Decision::Commit, case: Some(case) });
                self.out.note(Record::Finished);
                self.out.effect(Effect::Close { run });
                self.answer(request, Answer::Committed);
            }
            (None, decision) => {
                let decided = Known::new(&case, Some(decision.clone()));
                self.out.force(Record::Decided { decision, case: Some(case) });
                self.live.waiters.push((request, AckWhen::Decided));
                self.carry_out_decision(&decided);
            }
        }
    }
}
