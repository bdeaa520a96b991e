//! Paxos commit at the coordinator, which has three roles: registrar, leader of ballot 0, and
//! acceptor 0.
//!
//! The run is decided when a majority of the acceptors has accepted one value, so it can commit
//! without this node. In ballot 0 that value is the branches' own votes. After a lost vote, a
//! timeout or a restart, this node claims a higher ballot, and adopts a value that may be chosen
//! already. [`crate::protocol::paxos`] has the logic of leaders and acceptors; this file writes
//! their records and sends their messages.

use crate::{
    protocol::{
        Content, Protocol,
        paxos::{Change, Heard, Leader, Proposal, Value},
    },
    transaction::{
        Decision, Known, Lead, Reason, Record, Timer, Voting, decide::peers::takeover_reason,
        transition::Transition,
    },
};

impl Transition<'_> {
    /// Forces `Begun` before the branches are asked to prepare (the registrar of Gray and Lamport,
    /// section 6). After that they may commit without this node, so its gid must not begin another
    /// run after a crash.
    pub(crate) fn begin_ballot_0(&mut self, voting: &Voting) {
        let Some(protocol) = voting.protocol.clone() else { return };
        let case = voting.case(&self.live.progress);
        self.out.force(Record::Begun { case, protocol: Some(protocol), plan: None });
        let leader = Leader::default();
        self.live.lead = Some(Lead::Paxos { leader, is_timed: false, reason: None });
    }

    /// All votes are yes. This node accepts them as acceptor 0, which runs beside the leader.
    pub(crate) fn accept_votes(&mut self, protocol: &Protocol) {
        let Some(known) = self.known else { return };
        let (change, answer) = known.acceptor.proposed(Proposal::OWN, 0);
        self.force_acceptor_change(change);
        self.wait_for_acceptors();
        self.handle_acceptor_response(protocol, answer);
    }

    /// Leads a ballot in order to abort. This node may not abort alone, because the acceptors may
    /// have all votes already.
    pub(crate) fn propose_abort(&mut self, why: Reason) {
        let (Some(known), Some(Lead::Paxos { is_timed, .. })) = (self.known, &self.live.lead)
        else {
            return;
        };
        // While the timer is running, this node waits for acceptors already.
        if let (false, Some(protocol)) = (*is_timed, &known.protocol) {
            self.claim_ballot(known, protocol, Some(why));
        }
    }

    /// Claims a ballot of its own, above all known ones. If an acceptor has forgotten the run, the
    /// run is so old that the members may have ended it long ago. So they are asked, too.
    pub(crate) fn claim_ballot(&mut self, known: &Known, protocol: &Protocol, why: Option<Reason>) {
        let fresh = || Lead::Paxos { leader: Leader::default(), is_timed: false, reason: None };
        let lead = self.live.lead.get_or_insert_with(fresh);
        let Lead::Paxos { leader, reason, .. } = lead else { return };
        if reason.is_none() {
            *reason = why;
        }
        let used = known.claimed.max(known.acceptor.promised);
        // `None` only after a peer sent an absurdly high ballot. Then other processes must decide.
        let Some(ballot) = leader.claim(0, used, protocol) else { return };
        let is_old = !leader.retired.is_empty();
        self.out.force(Record::Claimed { ballot });
        for acceptor in protocol.acceptor_numbers() {
            self.send_to_peer(protocol, Content::Claim { ballot, acceptor });
        }
        if is_old {
            self.ask_members_for_outcome(protocol);
        }
        self.wait_for_acceptors();
    }

    /// The acceptors did not answer in time, or another leader holds a higher ballot.
    pub(crate) fn handle_ballot_timeout(&mut self, known: &Known, protocol: &Protocol) {
        if let Some(Lead::Paxos { is_timed, .. }) = &mut self.live.lead {
            *is_timed = false;
            self.claim_ballot(known, protocol, None);
        }
    }

    /// Arms the timer after which this node claims a higher ballot, unless it is running.
    fn wait_for_acceptors(&mut self) {
        let (Some(known), Some(Lead::Paxos { leader, is_timed, .. })) =
            (self.known, &mut self.live.lead)
        else {
            return;
        };
        if !core::mem::replace(is_timed, true) {
            let after_ms = leader.wait_ms(0);
            self.arm_timer(Timer::Lead(known.run), after_ms);
        }
    }

    /// Handles a leader's message as acceptor 0, or an acceptor's message as leader.
    pub(crate) fn handle_paxos_message(&mut self, protocol: &Protocol, content: Content) {
        let Some(known) = self.known else { return };
        match content {
            Content::Claim { ballot, acceptor: 0 } => {
                let answer = known.acceptor.claimed(ballot, 0);
                self.answer_leader(known, protocol, ballot.leader(protocol), answer);
            }
            Content::Accept { proposal, acceptor: 0 } => {
                let answer = known.acceptor.proposed(proposal, 0);
                self.answer_leader(known, protocol, proposal.ballot.leader(protocol), answer);
            }
            content => self.handle_acceptor_response(protocol, content),
        }
    }

    /// Answers a leader as acceptor 0. If the run is decided, the answer is the decision: an abort
    /// after a vote no was never proposed to the acceptors.
    fn answer_leader(
        &mut self,
        known: &Known,
        protocol: &Protocol,
        to: u8,
        (change, content): (Option<Change>, Content),
    ) {
        match &known.decision {
            Some(decision) => {
                let commit = *decision == Decision::Commit;
                self.send_to_peer(protocol, Content::Decided { to, commit });
            }
            None => {
                self.force_acceptor_change(change);
                self.send_to_peer(protocol, content);
            }
        }
    }

    /// Handles an acceptor's answer as leader. After the decision this node no longer leads.
    fn handle_acceptor_response(&mut self, protocol: &Protocol, content: Content) {
        let Some(Lead::Paxos { leader, .. }) = &mut self.live.lead else { return };
        match leader.hear(content, protocol) {
            Heard::Nothing => {}
            Heard::Propose(proposal) => {
                for acceptor in protocol.acceptor_numbers() {
                    self.send_to_peer(protocol, Content::Accept { proposal, acceptor });
                }
            }
            Heard::Chosen(value) => self.decide_chosen_value(value),
            Heard::Outbid => self.wait_for_acceptors(),
            Heard::Forgotten => self.start_member_poll(protocol),
        }
    }

    /// F + 1 acceptors have accepted this value: that is the decision, and they keep it durable.
    /// The record of a commit is lazy here: if it is lost, any leader finds the same value. The
    /// record of an abort is forced: only this node knows its reason, and the answer to the caller
    /// must not change.
    fn decide_chosen_value(&mut self, value: Value) {
        let reason = match &mut self.live.lead {
            Some(Lead::Paxos { reason, .. }) => reason.take(),
            _ => None,
        };
        let decision = match value {
            Value::Prepared => Decision::Commit,
            Value::Aborted => Decision::Abort(reason.unwrap_or_else(takeover_reason)),
        };
        if let Decision::Abort(_) = decision {
            return self.decide(decision);
        }
        let record = self.end_voting(decision);
        self.out.note(record.clone());
        self.carry_out_new_decision(&record);
    }

    /// Forces a promise or an acceptance of acceptor 0, which must be durable before a leader hears
    /// of it.
    fn force_acceptor_change(&mut self, change: Option<Change>) {
        match change {
            Some(Change::Promised(ballot)) => self.out.force(Record::Promised { ballot }),
            Some(Change::Accepted(proposal)) => self.out.force(Record::Accepted { proposal }),
            None => {}
        }
    }
}
