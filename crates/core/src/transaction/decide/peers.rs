//! A run with a commit protocol at its coordinator: messages of peers, and leading after a restart.

use crate::{
    id::RunId,
    protocol::{Algorithm, Content, Message, Protocol},
    transaction::{Decision, Effect, Known, Lead, Reason, transition::Step},
    vote::Cause,
};

impl Step<'_> {
    /// Handles a message of a peer. It counts only if it is about this gid's run and commit
    /// protocol; all others are ignored.
    pub(crate) fn received(&mut self, message: &Message) {
        let known = self.known.filter(|known| known.run == message.protocol.run);
        let voting = self.live.voting.as_ref();
        let protocol =
            known.map_or(voting.and_then(|v| v.protocol.as_ref()), |known| known.protocol.as_ref());
        if protocol != Some(&message.protocol) {
            return;
        }
        let undecided = known.is_none_or(Known::is_left_to_protocol);
        match (message.content, message.protocol.algorithm) {
            (Content::Decided { to: 0, commit }, _) if undecided => self.told_decision(commit),
            (content @ (Content::Told { .. } | Content::Forgotten { .. }), _) if undecided => {
                self.member_message(&message.protocol, content);
            }
            (content, Algorithm::Paxos) => self.paxos_message(&message.protocol, content),
            (content, Algorithm::ThreePhase) if undecided => {
                self.member_message(&message.protocol, content)
            }
            (_, Algorithm::ThreePhase) => {}
        }
    }

    /// The members have decided without this node.
    pub(crate) fn told_decision(&mut self, commit: bool) {
        let decision = if commit { Decision::Commit } else { Decision::Abort(taken_over()) };
        self.decide(decision);
    }

    pub(crate) fn lead_timed_out(&mut self, run: RunId) {
        let Some(known) = self.known.filter(|k| k.run == run && k.is_left_to_protocol()) else {
            return;
        };
        match &known.protocol {
            Some(protocol) if matches!(self.live.lead, Some(Lead::Paxos { .. })) => {
                self.ballot_over(known, protocol);
            }
            Some(protocol) => self.members_over(protocol),
            None => {}
        }
    }

    pub(crate) fn send(&mut self, protocol: &Protocol, content: Content) {
        if let Some(to) = content.to(protocol) {
            self.out.effect(Effect::Send {
                to,
                message: Message { protocol: protocol.clone(), content },
            });
        }
    }
}

/// The reason of an abort, if this node cannot know the real one.
pub(crate) fn taken_over() -> Reason {
    let message = "decided without this node, or after its restart, before all had voted";
    Reason::own(None, "taken_over", message.into(), Cause::Passing)
}
