//! Recovery after a crash or a loss of data.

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
    /// After a restart: continues a run that is not decided, or aborts it.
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
        let mut prepares = false;
        for (branch, planned) in (0..).zip(&plan.branches) {
            let is_held_back =
                |at: &Index| known.is_not_yet_reached(*at) && voting.vote(*at).is_none();
            let was_not_called = plan.has_rules()
                && (known.wait_period(branch).is_some()
                    || planned.after.iter().chain([&branch]).any(is_held_back));
            if !was_not_called && voting.may_have_begun(branch, planned) {
                self.live.progress[usize::from(branch)].mark_may_arrive();
                prepares |= planned.kind == Kind::Prepare;
            }
        }
        self.live.voting = Some(voting);
        if prepares {
            let message = String::from("the node restarted while branches prepared");
            let reason = Reason::from_coordinator(None, "node_restarted", message, Cause::Passing);
            return self.decide(Decision::Abort(reason));
        }
        self.restore_pauses(known);
        self.arm_deadline();
        self.arm_wait_timers(known);
        self.advance();
    }

    /// After a restart: continues a run that its commit protocol decides.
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
