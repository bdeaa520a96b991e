//! Three-phase commit at the coordinator.
//!
//! Between the votes and the decision, the members are told that all have voted yes (`PreCommit`),
//! so that they can finish the run if the coordinator dies. A restarted coordinator does not
//! decide: it polls the members for their outcome. Paxos commit uses the same poll as its last
//! resort. [`crate::protocol::three_phase`] explains the protocol and its assumptions.

use alloc::collections::BTreeSet;

use crate::{
    protocol::{Content, Protocol, TERMINATION_MS, member_poll::MemberPoll},
    transaction::{Decision, Fate, Index, Lead, Record, Timer, indices, transition::Transition},
};

impl Transition<'_> {
    /// All votes are yes. `PreCommitted` is forced before any member can be precommitted. So a
    /// coordinator that restarts without this record knows that no member can have committed.
    pub(crate) fn precommit(&mut self, protocol: Protocol) {
        let Some(voting) = self.live.voting.take() else { return };
        let case = voting.case(&self.live.progress);
        self.out.force(Record::PreCommitted { case, protocol: protocol.clone() });
        self.live.lead = Some(Lead::PreCommit(BTreeSet::new()));
        self.send_precommit(&protocol, &BTreeSet::new());
    }

    /// Sends `PreCommit` to the members that have not acknowledged it, and arms the timeout.
    fn send_precommit(&mut self, protocol: &Protocol, done: &BTreeSet<u8>) {
        for member in protocol.indices().filter(|member| !done.contains(member)) {
            self.send_to_peer(protocol, Content::PreCommit { by: 0, member });
        }
        self.arm_timer(Timer::Lead(protocol.run), TERMINATION_MS);
    }

    /// After a restart with `PreCommitted`, the members may have decided either way, so this node
    /// only asks. Its question shows them that it cannot decide. With Paxos commit, this is used
    /// after a majority of acceptors has forgotten the run, because a member may still know the
    /// outcome.
    pub(crate) fn start_member_poll(&mut self, protocol: &Protocol) {
        self.live.lead = Some(Lead::MemberPoll(MemberPoll::default()));
        self.ask_members_for_outcome(protocol);
        self.arm_timer(Timer::Lead(protocol.run), TERMINATION_MS);
    }

    pub(crate) fn ask_members_for_outcome(&mut self, protocol: &Protocol) {
        for member in protocol.indices() {
            self.send_to_peer(protocol, Content::Asked { by: 0, member, leads: false });
        }
    }

    /// The members had a whole period to answer. If the processes that decide have forgotten the
    /// run, no process can decide it any more, and a guess could split the transaction. An operator
    /// must look at the members' data and declare the outcome (`Resolved`), or a member that is
    /// down now may know it.
    fn handle_member_poll_timeout(&mut self, protocol: &Protocol) {
        let (Some(known), Some(Lead::MemberPoll(member_poll))) = (self.known, &mut self.live.lead)
        else {
            return;
        };
        member_poll.period_over(protocol);
        let again_ms = member_poll.wait_ms();
        if let Some(detail) = member_poll.stuck(protocol) {
            let stuck = Fate::Stuck(detail.clone());
            let is_new_finding = |at: &Index| {
                known.is_pending(*at) && known.branches[usize::from(*at)].fate != stuck
            };
            for branch in indices(known).filter(is_new_finding) {
                self.out.note(Record::stuck(branch, detail.clone()));
            }
            self.answer_callers_stuck();
        }
        self.ask_members_for_outcome(protocol);
        self.arm_timer(Timer::Lead(protocol.run), again_ms);
    }

    /// Members that have not acknowledged `PreCommit` are considered dead, and will ask when they
    /// are back. But at least one must have acknowledged. Otherwise all members could crash, come
    /// back uncertain, and abort a transaction that only this node knows to be committed.
    pub(crate) fn handle_members_timeout(&mut self, protocol: &Protocol) {
        match &self.live.lead {
            Some(Lead::PreCommit(done)) if done.is_empty() => {
                self.send_precommit(protocol, &BTreeSet::new());
            }
            Some(Lead::PreCommit(_)) => self.decide(Decision::Commit),
            Some(Lead::MemberPoll(_)) => self.handle_member_poll_timeout(protocol),
            Some(Lead::Paxos { .. }) | None => {}
        }
    }

    /// Handles the answer of a member: in three-phase commit, or in Paxos commit when asked for the
    /// outcome.
    pub(crate) fn handle_member_message(&mut self, protocol: &Protocol, content: Content) {
        match (content, &mut self.live.lead) {
            (Content::PreCommitted { by: 0, member }, Some(Lead::PreCommit(done))) => {
                done.extend(protocol.indices().filter(|known| *known == member));
                if done.len() == protocol.members.len() {
                    self.decide(Decision::Commit);
                }
            }
            (Content::Told { by: 0, stage, .. }, lead) => match (stage.decided(), lead) {
                (Some(commit), _) => self.adopt_members_decision(commit),
                (None, Some(Lead::MemberPoll(member_poll))) => member_poll.hear(content, protocol),
                (None, _) => {}
            },
            (Content::Forgotten { by: 0, .. }, Some(Lead::MemberPoll(member_poll))) => {
                member_poll.hear(content, protocol)
            }
            _ => {}
        }
    }
}
