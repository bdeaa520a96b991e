//! The live state of a transaction: its waiting callers, and the progress of each branch's calls.
//!
//! A crash loses all of it, so recovery assumes the worst of what it held: for example, that a call
//! may have arrived.

use alloc::{boxed::Box, collections::BTreeSet, string::String, vec::Vec};

use crate::{
    id::RequestId,
    protocol::{member_poll::MemberPoll, paxos::Leader},
    transaction::{
        AckWhen, CallFailure, Index, ItemCalls, QueuedFor, Reason, Tried, Voting,
        retries::FailureKind,
    },
    vote::{Reply, RetryAfter},
};

/// State that a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The run that waits for votes, until it is decided.
    pub voting: Option<Voting>,
    /// The state of the commit protocol.
    pub lead: Option<Lead>,
    /// Callers that wait for an answer.
    pub waiters: Vec<(RequestId, AckWhen)>,
    /// Callers that added a step, and wait for its output.
    pub adders: Vec<(RequestId, Index)>,
    /// The progress of each branch. Empty until branches are started in order, or the decision is
    /// applied.
    pub progress: Vec<Progress>,
    /// How often the caller's service was asked whether its local transaction committed.
    pub asks: u32,
    /// The last answer to that question that did not settle it.
    pub ask_answer: Option<String>,
    /// The failures that are newer than their calls' last records, as they will be recorded. Read
    /// them with [`Known::failures`](crate::transaction::Known::failures).
    pub unwritten_failures: Vec<CallFailure>,
}

impl Live {
    /// The current activity of a branch.
    pub fn activity(&self, branch: Index) -> Activity {
        self.progress.get(usize::from(branch)).map_or(Activity::Idle, |entry| entry.activity)
    }
}

/// How a run with a commit protocol is being decided.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lead {
    /// As a leader of Paxos commit. In ballot 0 the leader also collects the votes.
    Paxos {
        /// Ballot and answers.
        leader: Leader,
        /// Whether the timer `Lead` is running.
        is_timed: bool,
        /// Why it wants to abort, if it does. The chosen value may be commit all the same.
        reason: Option<Reason>,
    },
    /// Three-phase: all voted yes, and these members are precommitted.
    PreCommit(BTreeSet<Index>),
    /// The members are asked for the outcome: with three-phase commit after a restart, since they
    /// decide then; with Paxos commit when most acceptors have forgotten the run.
    MemberPoll(MemberPoll),
}

/// Progress of one branch: of its prepare, do or try, and then of applying the decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Progress {
    /// The current activity.
    pub activity: Activity,
    /// Whether it was started since the node started.
    pub is_begun: bool,
    /// Whether its do, try or prepare may take effect, whatever is answered from now on. For a
    /// delayed delivery that is begun: whether a call may have arrived.
    pub may_be_done: bool,
    /// Whether a do or try was sent, or may have been, and has no final answer. It may still
    /// arrive, unless one is known to be done.
    pub may_be_late: bool,
    /// Whether the service answered that it works on the do or try, and has given no final answer
    /// since.
    pub is_worked_on: bool,
    /// Whether the driver was asked to check its rules, and has not answered.
    pub is_checked: bool,
    /// Whether an operator has changed the rules for the responses to its do or try.
    pub has_new_rules: bool,
    /// Why it is `Waiting` without a timer; see [`Live::queued`].
    pub queued: Option<QueuedFor>,
    /// Whether an attempt of its do has ended after the current undo began.
    pub repeats_undo: bool,
    /// Failed calls that may have arrived, since the node started.
    pub tries: u32,
    /// Failed calls that do not count as tries, since then: they did not arrive, or the service did
    /// not take them. They only cost time.
    pub unsent: u32,
    /// Time of calls and waits, in ms, since the node started.
    pub spent_ms: u64,
    /// Its last answer that was not success.
    pub last_answer: Option<Box<str>>,
    /// Tries that were answered, and how long the last one took; not reset with `tries`.
    pub tried: Option<Tried>,
    /// The calls of its items. Its own tries and time are those of the item that fails worst.
    pub items: Option<Box<ItemCalls>>,
}

/// The current activity of a branch. A prepare is not one: the vote shows when it is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Activity {
    /// Nothing.
    #[default]
    Idle,
    /// Its do or try was called, and has not answered.
    Doing,
    /// The decision, or an order to roll back, was sent to it, and it has not answered.
    Applying,
    /// It is not called before its timer fires or an operator asks for a retry. The runtime may
    /// fire the timer early, when the resource answers again.
    Waiting,
    /// It answered that it has applied the decision, or rolled back.
    Finished,
}

impl Activity {
    /// Whether an answer is awaited.
    pub fn is_called(self) -> bool {
        matches!(self, Self::Doing | Self::Applying)
    }
}

impl Progress {
    /// All failed calls, whether they count as tries or not.
    pub fn calls(&self) -> u32 {
        self.tries.saturating_add(self.unsent)
    }

    /// Starts counting tries and time again.
    pub(crate) fn reset_tries(&mut self) {
        self.tries = 0;
        self.unsent = 0;
        self.spent_ms = 0;
    }

    /// Ends a wait. Any other activity continues.
    pub(crate) fn end_wait(&mut self) {
        self.queued = None;
        if self.activity == Activity::Waiting {
            self.activity = Activity::Idle;
        }
    }

    /// Notes what follows from the answer to a do or try: whether it may have taken effect, and
    /// whether it may still do so later. A final answer covers everything that the service was
    /// working on.
    pub(crate) fn note_response(&mut self, reply: &Reply) {
        match reply {
            Reply::Done(_) | Reply::Refused(_) => self.is_worked_on = false,
            Reply::Broken(_) => {
                self.may_be_done = true;
                self.is_worked_on = false;
            }
            Reply::InProgress(_)
            | Reply::RetryAfter(RetryAfter { may_be_done: false, is_worked_on: true, .. }) => {
                self.may_be_done = true;
                self.is_worked_on = true;
            }
            Reply::RetryAfter(RetryAfter { may_be_done: true, .. }) | Reply::Unknown(_) => {
                self.mark_may_arrive()
            }
            Reply::RetryAfter(_) | Reply::Unsent(_) => {}
        }
    }

    /// A do or try may have been sent, and its result is not known.
    pub(crate) fn mark_may_arrive(&mut self) {
        self.may_be_done = true;
        self.may_be_late = true;
    }

    /// Counts a failed call.
    pub(crate) fn count_failure(&mut self, kind: FailureKind) {
        let tries = match kind {
            FailureKind::Unsent => &mut self.unsent,
            FailureKind::Unknown | FailureKind::Broken => &mut self.tries,
        };
        *tries = tries.saturating_add(1);
    }
}
