//! Takes the decision: records it, answers the callers, and sends it to the branches.

pub(super) mod commit_checks;
pub(super) mod conflict_retry;
pub(super) mod deadline;
pub(super) mod paxos;
pub(super) mod peers;
pub(super) mod three_phase;

use crate::transaction::{Decision, Known, Record, Saved, Step, indices};

impl Step<'_> {
    /// Records the decision of a run that waits for votes or has begun, answers its callers, and
    /// sends it to the branches.
    pub(crate) fn decide(&mut self, decision: Decision) {
        let record = self.decided(decision);
        self.out.force(record.clone());
        self.announce_record(&record);
    }

    pub(crate) fn decided(&mut self, decision: Decision) -> Record {
        self.live.lead = None;
        if let Some(known) = self.ruled() {
            indices(known).for_each(|branch| self.stop_awaiting(known, branch));
        }
        let voting = self.live.voting.take();
        let case = voting.and_then(|voting| voting.case_of(&decision, &self.live.progress));
        Record::Decided { decision, case }
    }

    pub(crate) fn announce_record(&mut self, record: &Record) {
        let mut after = Saved { known: self.known.cloned() };
        after.apply(record);
        let mut decided = after.known.expect("only a run that is voted on or begun is decided");
        self.end_items_not_done(&mut decided);
        self.end_steps(&decided);
        self.announce(&decided);
    }

    /// Delegates the decision to the only branch. This is recorded first, so that after a crash the
    /// branch is asked for its outcome, and not run again.
    pub(crate) fn delegate(&mut self) {
        let voting = self.live.voting.take().expect("only a run that is voted on is delegated");
        let case = voting.case_to_commit(&self.live.progress);
        self.out.force(Record::Delegated(case.clone()));
        let delegated = Known::new(&case, None);
        Step { known: Some(&delegated), live: self.live, out: self.out }.tell_all();
    }

    /// Answers the callers that waited for the decision, sends it to the branches, and finishes at
    /// once if no branch needs it. `decided` is the state after the decision is applied.
    pub(crate) fn announce(&mut self, decided: &Known) {
        let waiters = core::mem::take(&mut self.live.waiters);
        let mut after = Step { known: Some(decided), live: self.live, out: self.out };
        for (request, ack) in waiters {
            after.attend(request, ack);
        }
        after.tell_all();
        after.finish_if_all_told(decided);
    }
}
