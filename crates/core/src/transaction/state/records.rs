//! The records that a transaction writes to the log.
//!
//! Replaying them rebuilds the saved state: `apply.rs` says what each one changes. Their names and
//! fields are the stored format, so a new field must be optional, and none may be renamed.

use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};

use crate::{
    plan::Plan,
    protocol::{
        Protocol,
        paxos::{Ballot, Proposal},
    },
    rules::Rules,
    tagged::records,
    transaction::{
        Branch, CallFailure, Case, Decision, ErasedRun, Index, ItemEnd, ItemIndex, NextTry,
        PauseChange, PauseFacts, Response, Tried, state::record_parts::is_empty,
    },
    vote::JsonText,
    work::Work,
};

records! {
    /// A record of a transaction. In the log it is JSON with the kind as tag.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum Record {
        /// The only writing branch was asked to commit in one phase: its outcome is the decision.
        Delegated(Case),
        /// Commit or abort, final. Its sync is the commit point. Only after the log has lost its
        /// end can a commit replace an abort: see
        /// [`crate::transaction::Transaction::recover_commit`].
        Decided {
            /// The decision.
            decision: Decision,
            /// The run and its branches. Absent if earlier records contain them, such as
            /// `Delegated`.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            case: Option<Case>,
        },
        /// A branch was found finished against the decision.
        Heuristic {
            /// The index of the branch in its transaction.
            branch: Index,
            /// What was found.
            detail: String,
        },
        /// Only an operator can resolve what a branch's participant answers.
        Stuck {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The answer.
            detail: String,
            /// The pause that begins or ends with this. Without one, the branch is still retried.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            pause: Option<PauseChange>,
        },
        /// An operator declared a branch finished.
        Resolved {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Whether the operator saw the branch committed.
            committed: bool,
            /// Whether the branch could still end by itself. If so, it is ordered to end as
            /// declared.
            #[serde(default, skip_serializing_if = "is_false")]
            open: bool,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// The participant's data show another outcome than the known or declared one.
        Found {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Whether its effect is there.
            committed: bool,
            /// How this was found.
            detail: String,
        },
        /// An operator runs a lost branch again.
        Rerun {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// A run began, and the gid can never begin another one, because a crash of this node does
        /// not end the run: its members may commit without this node (Paxos commit), or it calls
        /// services, which cannot list their branches (a plan).
        Begun {
            /// The run and its branches, before any vote.
            case: Case,
            /// The commit protocol, which is sent to the members.
            #[serde(rename = "pact", default, skip_serializing_if = "Option::is_none")]
            protocol: Option<Protocol>,
            /// The plan.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            plan: Option<Arc<Plan>>,
        },
        /// A branch was added to an open run.
        Added(Branch),
        /// The caller asked to commit an open run. Its branches may prepare from here on.
        Sealed,
        /// A step is done. Also a try that succeeded after the run was aborted.
        Done {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Its output.
            #[serde(default, skip_serializing_if = "is_empty")]
            output: JsonText,
            /// The reason, and who gave the command, if an operator declared this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            declared: Option<String>,
            /// Tries and time of the call, if the service answered this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            tried: Option<Tried>,
        },
        /// A branch has applied the decision: its step is undone, its delivery has arrived, or it
        /// has committed or rolled back. Recorded with a plan, and for branches that ran again.
        Applied {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Tries and time of the call; absent if no call was needed.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            tried: Option<Tried>,
        },
        /// The caller's `:commit` did not come, but its service answered that the local transaction
        /// has committed. Only shown in timelines; no state machine reads it.
        AskedBack,
        /// The question whether the caller's local transaction committed got an answer that only an
        /// operator can resolve.
        AskStuck {
            /// The answer.
            detail: String,
        },
        /// An operator replaced the calls of a branch.
        Edited {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Its new calls.
            work: Work,
            /// They use the outputs of these branches; absent if these are the same as before.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            uses: Option<Vec<Index>>,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// Three-phase: all voted yes, and the members are informed.
        PreCommitted {
            /// The run and its branches.
            case: Case,
            /// The commit protocol.
            #[serde(rename = "pact")]
            protocol: Protocol,
        },
        /// Paxos, as leader: this ballot was used, and is never used again.
        Claimed {
            /// The ballot.
            ballot: Ballot,
        },
        /// Paxos, as acceptor: nothing below this ballot is accepted any more.
        Promised {
            /// The ballot.
            ballot: Ballot,
        },
        /// Paxos, as acceptor: this proposal was accepted, for all branches at once.
        Accepted {
            /// The value and its ballot.
            proposal: Proposal,
        },
        /// Every branch is proved or declared finished.
        Finished,
        /// As `Added`, for a branch with rules.
        AddedWith {
            /// The index of the branch in its transaction.
            branch: Branch,
            /// Its rules.
            rules: Box<Rules>,
        },
        /// A branch may be called from here on: its conditions hold, it is due, or it is the point
        /// of no return.
        Reached {
            /// The index of the branch in its transaction.
            branch: Index,
        },
        /// A branch is never called: its condition is false, or it was cancelled.
        Skipped {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The reason, and who gave the command, if it was cancelled.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            cancelled: Option<String>,
        },
        /// A branch begins to wait: for a signal, for a time, or for the reply to a call that its
        /// service has accepted.
        Waiting {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Whether the accepted call is the undo.
            #[serde(default, skip_serializing_if = "is_false")]
            undo: bool,
            /// Since when, in ms since 1970.
            since_ms: u64,
            /// Until when, in ms since 1970; absent for a signal without a timeout.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            until_ms: Option<u64>,
        },
        /// A signal or a reply did not come in time.
        TimedOut {
            /// The index of the branch in its transaction.
            branch: Index,
        },
        /// The signal of a wait came, perhaps before the wait's turn.
        Signalled {
            /// The wait.
            branch: Index,
            /// The signal's data, as JSON.
            data: JsonText,
        },
        /// A service replied. `Done`, `Applied`, `Decided` or `Stuck` say what follows from that.
        Replied {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Whether it replied to the undo.
            #[serde(default, skip_serializing_if = "is_false")]
            undo: bool,
            /// Its reason, if it refused.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            refused: Option<String>,
            /// Whether it came too late to count.
            #[serde(default, skip_serializing_if = "is_false")]
            late: bool,
        },
        /// The output of a database's branch that prepares.
        Returned {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The output.
            output: JsonText,
        },
        /// A service's response has matched a rule, or is needed later.
        Responded {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The response.
            response: Response,
        },
        /// The list of a branch with items. It counts once the branch is `Reached`.
        Listed {
            /// The index of the branch in its transaction.
            branch: Index,
            /// Each item as JSON.
            items: Arc<[JsonText]>,
        },
        /// An item of a branch has come to a result.
        ItemEnded {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The item.
            item: ItemIndex,
            /// The result.
            end: ItemEnd,
            /// The output, if it is done.
            #[serde(default, skip_serializing_if = "is_empty")]
            output: JsonText,
            /// The reason, and who gave the command, if an operator declared this.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            declared: Option<String>,
        },
        /// A service has certainly refused a branch, and the run goes on without it.
        Refused {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The refusal's code.
            code: String,
            /// What the service answered.
            message: String,
        },
        /// An operator has moved the time until which a branch waits.
        Rescheduled {
            /// The index of the branch in its transaction.
            branch: Index,
            /// The new time, in ms since 1970.
            until_ms: u64,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// A step is not called until an operator resumes it.
        Paused {
            /// The index of the step.
            branch: Index,
            /// Its last answer.
            detail: String,
            /// What else is known of it.
            #[serde(default, skip_serializing_if = "PauseFacts::is_empty")]
            facts: PauseFacts,
        },
        /// An operator lets a paused step be called again.
        Resumed {
            /// The index of the step.
            branch: Index,
        },
        /// An attempt of a step has ended after its undo began, so the undo is repeated. With
        /// items, the run is mixed instead when its undos are over.
        LateResult {
            /// The index of the step.
            branch: Index,
            /// The attempt's lease.
            attempt: String,
        },
        /// An attempt of a call has failed. Not every attempt has a record.
        Failed {
            /// The failure, which replaces the earlier one of its call.
            failure: Box<CallFailure>,
        },
        /// An operator has restarted the aborted run. The next try begins only after this record.
        Restarted {
            /// The next try.
            next: Box<NextTry>,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// The run waits in its queue. Its plan says so too, because the log may end before this.
        Queued,
        /// A queued run has its locks, and may be called from here on.
        LeftQueue {
            /// When, in ms since 1970. Its deadline counts from then.
            at_ms: u64,
        },
        /// An operator has moved the deadline.
        Extended {
            /// By how much, in ms.
            by_ms: u64,
            /// The reason, and who gave the command.
            reason: String,
        },
        /// Somebody has asked to abort a run that could abort no more. If it has aborted, no
        /// restart is wanted.
        Cancelled {
            /// The reason, and who gave the command.
            reason: String,
        },
        /// The data of a finished run are erased. It is a snapshot, so the log drops all earlier
        /// records.
        Erased {
            /// What stays.
            left: Box<ErasedRun>,
            /// The reason, and who gave the command.
            reason: String,
        },
    }
}

impl Record {
    /// A branch is stuck, and is still retried.
    pub fn stuck(branch: Index, detail: String) -> Self {
        Self::Stuck { branch, detail, pause: None }
    }
}

fn is_false(flag: &bool) -> bool {
    !flag
}
