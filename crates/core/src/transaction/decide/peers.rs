//! Passes the messages and timeouts of a [commit protocol](crate::protocol) to Paxos commit or
//! three-phase commit.
//!
//! The peers are the shards that are members or acceptors of the run. Their messages may be lost,
//! repeated or late, and they may decide the run without this node.

use crate::{
    id::RunId,
    protocol::{Algorithm, Content, Message, Protocol},
    transaction::{Decision, Effect, Known, Lead, Reason, transition::Transition},
    vote::Cause,
};

impl Transition<'_> {
    /// Handles a message of a peer. It counts only if it is about this gid's run and commit
    /// protocol; all others are ignored.
    pub(crate) fn on_peer_message(&mut self, message: &Message) {
        let known = self.known.filter(|known| known.run == message.protocol.run);
        let voting = self.live.voting.as_ref();
        let protocol =
            known.map_or(voting.and_then(|v| v.protocol.as_ref()), |known| known.protocol.as_ref());
        if protocol != Some(&message.protocol) {
            return;
        }
        let undecided = known.is_none_or(Known::is_left_to_protocol);
        match (message.content, message.protocol.algorithm) {
            (Content::Decided { to: 0, commit }, _) if undecided => {
                self.adopt_members_decision(commit)
            }
            (content @ (Content::Told { .. } | Content::Forgotten { .. }), _) if undecided => {
                self.handle_member_message(&message.protocol, content);
            }
            (content, Algorithm::Paxos) => self.handle_paxos_message(&message.protocol, content),
            (content, Algorithm::ThreePhase) if undecided => {
                self.handle_member_message(&message.protocol, content)
            }
            (_, Algorithm::ThreePhase) => {}
        }
    }

    /// Records a decision that the members have made without this node.
    pub(crate) fn adopt_members_decision(&mut self, commit: bool) {
        let decision = if commit { Decision::Commit } else { Decision::Abort(takeover_reason()) };
        self.decide(decision);
    }

    /// The acceptors or the members have not answered in time.
    pub(crate) fn on_protocol_timeout(&mut self, run: RunId) {
        let Some(known) = self.known.filter(|k| k.run == run && k.is_left_to_protocol()) else {
            return;
        };
        match &known.protocol {
            Some(protocol) if matches!(self.live.lead, Some(Lead::Paxos { .. })) => {
                self.handle_ballot_timeout(known, protocol);
            }
            Some(protocol) => self.handle_members_timeout(protocol),
            None => {}
        }
    }

    /// Sends a message to the process that its content names.
    pub(crate) fn send_to_peer(&mut self, protocol: &Protocol, content: Content) {
        if let Some(to) = content.to(protocol) {
            self.out.effect(Effect::Send {
                to,
                message: Message { protocol: protocol.clone(), content },
            });
        }
    }
}

/// The reason of an abort, if this node cannot know the real one.
pub(crate) fn takeover_reason() -> Reason {
    let message = "decided without this node, or after its restart, before all had voted";
    Reason::from_coordinator(None, "taken_over", message.into(), Cause::Passing)
}
