//! Inputs, records, effects and answers of the shard machine.

use alloc::{collections::BTreeMap, string::String, vec::Vec};
use serde::{Deserialize, Serialize};

use super::{End, Prepared};
use crate::{
    id::{BranchId, RequestId},
    protocol::{
        Message, Peer, Protocol,
        paxos::{Acceptor, Ballot, Proposal},
    },
    tagged::records,
    vote::{Ack, Vote},
    work::{KeyOp, Rows, Value},
};

/// An input of a shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Input {
    /// A coordinator asks to do the work of a branch and to prepare it.
    Prepare {
        /// The request to answer with the vote.
        request: RequestId,
        /// The branch.
        branch: BranchId,
        /// Its operations, in order; each sees those before it.
        ops: Vec<KeyOp>,
        /// Longest wait for its locks, in ms; at most `LOCK_WAIT_MS`.
        lock_wait_ms: u64,
        /// The commit protocol, if the branch can be decided without the coordinator.
        protocol: Option<Protocol>,
    },
    /// A coordinator decided commit.
    Commit {
        /// The request to acknowledge.
        request: RequestId,
        /// The branch.
        branch: BranchId,
    },
    /// A coordinator decided abort.
    Abort {
        /// The request to acknowledge.
        request: RequestId,
        /// The branch.
        branch: BranchId,
    },
    /// An operator sets initial values, outside of any transaction.
    Load {
        /// The request to answer.
        request: RequestId,
        /// The values.
        keys: BTreeMap<String, Value>,
    },
    /// The coordinator answered an inquiry, or could not be asked.
    Answered {
        /// The branch.
        branch: BranchId,
        /// The answer.
        answer: Inquired,
    },
    /// A timer fired.
    Fired(Timer),
    /// A message of a peer about a run with a commit protocol.
    Received {
        /// The message.
        message: Message,
    },
}

/// The result of an inquiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Inquired {
    /// The decision is commit.
    Commit,
    /// The decision is abort, or there never will be one.
    Abort,
    /// Not decided yet.
    Pending,
    /// No answer, or none that could be read.
    Silent,
}

/// A timer of a shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Ends a branch's wait for locks.
    LockWait(BranchId),
    /// Waits before the coordinator is asked again.
    Inquire(BranchId),
    /// Waits for the peers that decide a branch with a commit protocol.
    Lead(BranchId),
}

impl From<Timer> for Input {
    fn from(timer: Timer) -> Self {
        Self::Fired(timer)
    }
}

records! {
    /// A record of a shard. In the log it is JSON with the kind as tag.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Record {
        /// Initial values were written.
        Loaded {
            /// The values.
            keys: BTreeMap<String, Value>,
        },
        /// A branch is prepared: it can commit or abort, whichever is decided, for ever.
        Prepared {
            /// The branch.
            branch: BranchId,
            /// What it did.
            #[serde(flatten)]
            prepared: Prepared,
        },
        /// A prepared branch was committed: the keys hold its writes now.
        Committed {
            /// The branch.
            branch: BranchId,
        },
        /// A branch was aborted, prepared or not, and can never be prepared.
        Aborted {
            /// The branch.
            branch: BranchId,
        },
        /// Three-phase: all members of this prepared branch's run voted yes.
        PreCommitted {
            /// The branch.
            branch: BranchId,
        },
        /// Paxos, as leader for this branch: this ballot was used, and is never used again.
        Claimed {
            /// The branch.
            branch: BranchId,
            /// The ballot.
            ballot: Ballot,
        },
        /// Paxos, as acceptor: nothing below this ballot is accepted any more.
        Promised {
            /// The run, named by its first branch.
            first: BranchId,
            /// The ballot.
            ballot: Ballot,
        },
        /// Paxos, as acceptor: this proposal was accepted, for all branches of a run at once.
        Accepted {
            /// The run, named by its first branch.
            first: BranchId,
            /// The value and its ballot.
            proposal: Proposal,
        },
        /// The result of all records before it.
        Snapshot(Snapshot),
    }
}

/// Everything a shard has saved, in one record.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Snapshot {
    /// The values of the keys.
    pub keys: BTreeMap<String, Value>,
    /// Branches in doubt.
    pub prepared: BTreeMap<BranchId, Prepared>,
    /// Finished branches that are remembered, oldest first.
    pub finished: Vec<(BranchId, End)>,
    /// For each cluster and share, the latest run that was forgotten.
    pub floors: Vec<BranchId>,
    /// Paxos: the promises as acceptor, by run, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acceptors: Vec<(BranchId, Acceptor)>,
    /// For each cluster and share, the latest run with forgotten promises.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acceptor_floors: Vec<BranchId>,
}

/// An effect that a shard requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Answer a caller.
    Reply {
        /// The request to answer.
        request: RequestId,
        /// The answer.
        answer: Answer,
    },
    /// Return the input `Fired(timer)` after this time.
    Arm {
        /// The timer.
        timer: Timer,
        /// The time, in ms.
        after_ms: u64,
    },
    /// Ask the coordinator for the decision. Its answer returns as `Answered`.
    Inquire {
        /// The branch.
        branch: BranchId,
    },
    /// Send a message to a peer. It may be lost.
    Send {
        /// The receiver.
        to: Peer,
        /// The message.
        message: Message,
    },
}

/// An answer to a caller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Answer {
    /// To a prepare.
    Voted {
        /// Yes, no with its reason, or read-only.
        vote: Vote,
        /// What the branch read, as `key` and `value`: a table of all `get`s, and one for each
        /// `scan`.
        rows: Vec<Rows>,
    },
    /// To a commit or abort.
    Acked(Ack),
    /// To a commit: the branch was finished so long ago that the outcome is forgotten, or it was
    /// never here.
    Forgotten,
    /// To a load: how many keys were written.
    Loaded(usize),
    /// To a load: this key is locked by a branch; nothing was written.
    Locked(String),
    /// Too many requests wait for this branch's vote already. The branch may be prepared all the
    /// same.
    Busy,
}
