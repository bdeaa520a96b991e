//! The inputs of the machine: requests of callers, results of effects, and timers.

use alloc::{boxed::Box, string::String, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::{RequestId, RunId},
    plan::{Planned, Terms},
    protocol::{Message, Protocol},
    rules::{Rules, Verdict},
    transaction::{CallFailure, Command, ItemIndex, LeasedDecision, QueuedFor, Response, Tried},
    vote::{Ack, JsonText, Reply, Vote},
};

/// A branch's place in its transaction, from 0.
pub type Index = u8;

/// An input of a transaction.
///
/// Every response and timer names its run. If that is not the current run, the input is late and
/// changes nothing.
///
/// | source | inputs |
/// |---|---|
/// | a caller or an operator | `Begin`, `Add`, `AddWith`, `Command`, `Leased`, `Await` |
/// | `Effect::Prepare` | `Voted`, perhaps after `Returned` |
/// | a do or try | `Answered`, `Accepted` or `Queued`, perhaps after `Responded`, `Failed` |
/// | sending the decision | `Acked`; for a service also `Accepted` or `Queued` |
/// | `CallItem`, `Check` or `Ask` | `ItemAnswered`, `Checked` or `AskedBack` |
/// | a participant or a peer, unasked | `Inquired`, `Received`, `LateResult` |
/// | the driver itself | `Fired`, `Seen`, `SaveFailures`, `HasSlot`, `LeaveQueue` |
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(clippy::large_enum_variant, reason = "a boxed `Begin` costs every run an allocation")]
pub enum Input {
    /// A caller asks to run the transaction, or repeats the request.
    Begin(Begin),
    /// The vote of a database, a shard or the event store, which ends an `Effect::Prepare`.
    Voted {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its vote.
        vote: Vote,
        /// Tries and time of the prepare; absent if no record needs them.
        tried: Option<Tried>,
    },
    /// A participant's response to the *decision*: it ends an `Effect::Commit`, `Abort` or `Rerun`,
    /// or the `Call` of an undo, confirm, cancel or delivery. Calls before the decision end with
    /// `Answered`.
    Acked {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its answer.
        ack: Ack,
        /// How long the call took, in ms.
        took_ms: u64,
    },
    /// A service's result for the do of a step or the try of a reservation, which ends that
    /// `Effect::Call`. Calls after the decision end with `Acked`.
    Answered {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its answer.
        reply: Reply,
        /// How long the call took, in ms.
        took_ms: u64,
    },
    /// A timer fired.
    Fired(Timer),
    /// A participant asks what was decided for a run.
    Inquired {
        /// The request to answer.
        request: RequestId,
        /// The id of the run.
        run: RunId,
    },
    /// A command of a caller or an operator.
    Command {
        /// The request to answer.
        request: RequestId,
        /// The command.
        command: Command,
        /// The reason, and who gave the command.
        reason: String,
    },
    /// The caller of an open transaction adds a branch, or repeats that request.
    Add {
        /// The request to answer.
        request: RequestId,
        /// The index of the branch in its transaction.
        branch: Branch,
    },
    /// The driver has looked at a participant's data, and reports whether a finished branch's
    /// effect is there.
    Seen {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Whether its effect is there.
        committed: bool,
        /// How this was found.
        detail: String,
    },
    /// The caller's service has answered an `Effect::Ask`: whether the caller's local transaction
    /// committed.
    AskedBack {
        /// The id of the run.
        run: RunId,
        /// `Done`: it has committed. `Refused`: it never will.
        reply: Reply,
    },
    /// A shard's message in Paxos commit or three-phase commit. It may come at any time, and
    /// belongs to no effect.
    Received {
        /// The message.
        message: Message,
    },
    /// As `Add`, for a branch with rules.
    AddWith {
        /// The request to answer.
        request: RequestId,
        /// The index of the branch in its transaction.
        branch: Branch,
        /// Its rules.
        rules: Box<Rules>,
    },
    /// The driver has evaluated the rules of a branch, which ends an `Effect::Check`.
    Checked {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// What it found.
        verdict: Verdict,
    },
    /// A service has accepted the do or undo of a step that may reply later. It ends the call in
    /// place of `Answered` or `Acked`, and the result follows as [`Command::Reply`]. It has nothing
    /// to do with the record `Accepted` of Paxos commit.
    Accepted {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Whether the call was the undo.
        undo: bool,
        /// The time now, in ms since 1970.
        now_ms: u64,
    },
    /// The rows that a database's branch has returned, as its output. It ends no effect: the driver
    /// sends it just before the branch's `Voted`.
    Returned {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The output.
        output: JsonText,
    },
    /// The status and values of a service's response, which are to be recorded. It ends no effect:
    /// the driver sends it just before the input that ends the call.
    Responded {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The response.
        response: Box<Response>,
    },
    /// The do of a step is done, but a later branch could not work with its output.
    AnsweredInPart {
        /// The id of the run.
        run: RunId,
        /// The index of the step.
        branch: Index,
        /// What was kept of the output.
        output: JsonText,
        /// What is missing, for an operator.
        detail: String,
        /// How long the call took, in ms.
        took_ms: u64,
    },
    /// A service answered the call for one item, whatever its verb.
    ItemAnswered {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The item.
        item: ItemIndex,
        /// The answer.
        reply: Reply,
        /// How long the call took, in ms.
        took_ms: u64,
    },
    /// The decision about a run under a leased name.
    Leased(Box<LeasedDecision>),
    /// The answer to a `Call` that was not made. The driver fires `Timer::Retry` when it can be.
    Queued {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Why the call must wait.
        reason: QueuedFor,
    },
    /// A worker's attempt of a do has ended after its lease, and may have taken effect.
    LateResult {
        /// The id of the run.
        run: RunId,
        /// The index of the step.
        branch: Index,
        /// The item, if the step has items.
        item: Option<ItemIndex>,
        /// The attempt's lease, by which a repeated report is recognised.
        attempt: String,
    },
    /// An attempt of a call has failed. It must come before the call's answer.
    Failed {
        /// The id of the run.
        run: RunId,
        /// The failure. The machine sets its count.
        failure: Box<CallFailure>,
    },
    /// The live state is about to be dropped, so its failures are to be recorded.
    SaveFailures,
    /// The driver has taken the locks of a queued run.
    LeaveQueue {
        /// The id of the run.
        run: RunId,
        /// The time now, in ms since 1970.
        now_ms: u64,
    },
    /// The delay of a queued run is over, and its key has room for it.
    HasSlot {
        /// The time now, in ms since 1970.
        now_ms: u64,
    },
    /// A caller whose run has left its queue wants the answer that `Begin` would have got.
    Await {
        /// The caller.
        request: RequestId,
        /// When the caller is answered.
        ack: AckWhen,
    },
}

/// A transaction to run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Begin {
    /// The request to answer.
    pub request: RequestId,
    /// The id of the run, if this request starts one. It must never have been used before.
    pub run: RunId,
    /// Identifies the content: two requests with one gid are the same if their fingerprints are.
    pub fingerprint: String,
    /// Its branches: 1 to 64, with different names. The caller of the machine must have checked
    /// this.
    pub branches: Vec<Branch>,
    /// Whether the resource of its only branch can commit in one phase, with proof.
    pub one_phase: bool,
    /// All must vote within this time, in ms.
    pub timeout_ms: u64,
    /// When this caller is answered.
    pub ack: AckWhen,
    /// Whether to wait for [`Command::Commit`] after the votes, still within `timeout_ms`.
    pub hold: bool,
    /// Whether its branches prepare one after the other, in the order of their resources' names,
    /// because others compete for the same rows. Ignored with a commit protocol or a plan.
    pub in_order: bool,
    /// The commit protocol, if the transaction can be decided without the coordinator; `None` if
    /// only the coordinator's log decides. Its run must be `run`, its members the branches'
    /// resources, and `hold` false.
    pub protocol: Option<Protocol>,
    /// The settings of its plan; `None` if all branches are plain ones that prepare. They must have
    /// the same `timeout_ms` and `hold` as the run, and `protocol` must be absent.
    pub terms: Option<Terms>,
}

/// A branch as requested.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Branch {
    /// Its name within the transaction.
    pub name: String,
    /// Its resource.
    pub resource: String,
    /// What it does, and when. Without `terms` it is a plain branch that prepares.
    pub planned: Planned,
}

/// When a caller is answered "committed". "Aborted" is always answered at the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AckWhen {
    /// When the decision is durable.
    Decided,
    /// When every branch has applied it.
    Applied,
    /// When every branch that prepares has applied it. Deliveries may follow.
    PreparedApplied,
}

/// A timer of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Waits for the votes, or for the caller's `:commit` or `:abort` of a held transaction.
    Votes(RunId),
    /// Waits before a branch is called again.
    Retry(RunId, Index),
    /// Waits for the peers that decide a run with a commit protocol.
    Lead(RunId),
    /// The deadline of the decision.
    Deadline(RunId),
    /// The deadline after an operator has moved it, with the number of that extension.
    ExtendedDeadline(RunId, u32),
    /// The recorded time until which a branch waits, with the number of that wait at this branch.
    /// It must never fire early.
    Due(RunId, Index, u32),
}

impl From<Timer> for Input {
    fn from(timer: Timer) -> Self {
        Self::Fired(timer)
    }
}
