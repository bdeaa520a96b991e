//! Recovery: continues a run after a restart of the node, from its records alone.
//!
//! | last record | after the restart |
//! |---|---|
//! | none | nothing; the search for [orphans](crate::orphans) rolls the branches back |
//! | `Begun` with a plan, `Done` | it continues, or aborts if a branch may have prepared |
//! | `Queued` | it waits on, and has called nothing |
//! | `Begun` for Paxos commit | the node leads a new ballot |
//! | `PreCommitted` | the node asks the members for their outcome |
//! | `Delegated`, `Decided` | the commit or the decision is sent again |
//!
//! What must hold:
//!
//! * A step that is not recorded as done is called again with the same key, and counts as possibly
//!   done if its turn may have come.
//! * Once a branch of a plan may have been asked to prepare, the run is aborted, because votes are
//!   not recorded, and no branch is prepared twice.
//!
//! Two modules recover from a loss of data: [`lost_branches`] from a database that has lost a
//! committed branch, and [`lost_commit`] from a log that has lost a decision.

pub(super) mod lost_branches;
pub(super) mod lost_commit;

use alloc::string::String;

use crate::{
    plan::Kind,
    protocol::Algorithm,
    transaction::{Decision, Index, Progress, Reason, Voted, Voting, transition::Transition},
    vote::Cause,
};

impl Transition<'_> {
    /// Rebuilds the live state of a run with a plan. An undecided run continues, or is aborted.
    pub(crate) fn resume_plan(&mut self) {
        let Some(known) = self.known.filter(|known| !known.finished) else { return };
        let Some(plan) = &known.plan else { return };
        self.live.progress.resize(known.branches.len(), Progress::default());
        for ((at, recorded), progress) in (0..).zip(&known.branches).zip(&mut self.live.progress) {
            progress.repeats_undo = known.must_repeat_undo(at);
            progress.may_be_late = known.decision.is_some() && recorded.vote == Voted::Unknown;
        }
        if known.decision.is_some() {
            return self.arm_wait_timers(known);
        }
        let voting = Voting::from_records(known, plan);
        if known.is_queued() {
            self.live.voting = Some(voting);
            return;
        }
        let mut may_have_prepared = false;
        for (branch, planned) in (0..).zip(&plan.branches) {
            let is_unreached =
                |at: &Index| known.is_not_yet_reached(*at) && voting.vote(*at).is_none();
            let was_not_called = known.is_paused_without_effect(branch)
                || plan.has_rules()
                    && (known.wait_period(branch).is_some()
                        || planned.after.iter().chain([&branch]).any(is_unreached));
            if !was_not_called && voting.may_have_begun(branch, planned) {
                self.live.progress[usize::from(branch)].mark_may_arrive();
                may_have_prepared |= planned.kind == Kind::Prepare;
            }
        }
        self.live.voting = Some(voting);
        if may_have_prepared {
            let message = String::from("the node restarted while branches prepared");
            let reason = Reason::from_coordinator(None, "node_restarted", message, Cause::Passing);
            return self.decide(Decision::Abort(reason));
        }
        self.restore_pauses(known);
        self.arm_deadline();
        self.arm_wait_timers(known);
        self.advance();
    }

    /// Continues a run that Paxos commit or three-phase commit decides.
    pub(crate) fn resume_protocol(&mut self) {
        let Some(known) = self.known.filter(|known| known.is_left_to_protocol()) else { return };
        match &known.protocol {
            Some(protocol) if protocol.algorithm == Algorithm::Paxos => {
                self.claim_ballot(known, protocol, None)
            }
            Some(protocol) => self.start_member_poll(protocol),
            None => {}
        }
    }
}
