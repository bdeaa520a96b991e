//! The messages of a world.

use std::rc::Rc;

use handfast_core::{
    protocol,
    shard::Inquired,
    vote::{Ack, Reply, Vote},
};

use super::{Branch, Place, Setup};

/// A message under way. It may arrive now, or after any other; be lost; be doubled.
pub type Packet = Rc<Message>;

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    /// A coordinator calls a branch.
    Call(Branch, Call),
    /// A branch answers the prepare.
    Vote(Branch, Vote),
    /// A service answers the do of a step.
    Reply(Branch, Reply),
    /// A branch answers the decision.
    Ack(Branch, Ack),
    /// A coordinator asks, at the place of a branch, whether the caller's local transaction
    /// committed.
    Ask(Branch),
    /// It has, or never will.
    AskedBack(Branch, bool),
    /// A shard asks for the decision about a branch.
    Inquiry(Branch),
    /// The answer to that.
    Answer(Branch, Inquired),
    /// A message of a commit protocol, from one node to another.
    Peer(Place, Place, protocol::Message),
}

/// What a branch is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Do its work and vote. In one phase it keeps the work open instead of preparing.
    Prepare { one_phase: bool },
    /// Commit. In one phase this decides.
    Commit { one_phase: bool },
    /// Roll back.
    Abort,
    /// Do a step.
    Do,
    /// Undo a step.
    Undo,
    /// Take a delivery.
    Take,
    /// End as a search for orphans found it. Nobody waits for the answer.
    Orphan { committed: bool },
}

impl Message {
    /// Where it comes from, and where it goes.
    pub fn route(&self, setup: &Setup) -> (Place, Place) {
        match (self, self.branch()) {
            (Self::Peer(from, to, _), _) => (*from, *to),
            (_, None) => unreachable!("all other messages are about a branch"),
            (message, Some(branch)) => {
                let coordinator = Place::Coordinator(branch.coordinator);
                let participant = setup.branch(branch).at;
                match message {
                    Self::Call(..) | Self::Answer(..) | Self::Ask(_) => (coordinator, participant),
                    _ => (participant, coordinator),
                }
            }
        }
    }

    /// The branch that it is about, if it is about one.
    pub fn branch(&self) -> Option<Branch> {
        match self {
            Self::Call(branch, _)
            | Self::Ask(branch)
            | Self::AskedBack(branch, _)
            | Self::Vote(branch, _)
            | Self::Reply(branch, _)
            | Self::Ack(branch, _)
            | Self::Inquiry(branch)
            | Self::Answer(branch, _) => Some(*branch),
            Self::Peer(..) => None,
        }
    }

    /// Whether it is a call of a branch for whose answer the coordinator waits, or that answer.
    pub fn is_awaited(&self) -> bool {
        match self {
            Self::Call(_, call) => !matches!(call, Call::Orphan { .. }),
            _ => matches!(self, Self::Vote(..) | Self::Reply(..) | Self::Ack(..)),
        }
    }
}
