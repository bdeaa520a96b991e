//! The effects that the machine requests from its driver, and its answers to callers.
//!
//! The machine does no I/O itself. An effect leaves only after the forced records of its step are
//! durable. A crash may lose it or cause it to be repeated, and its result comes back as an
//! [`Input`](super::Input).

use alloc::{string::String, sync::Arc, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    plan::{CallContext, Verb},
    protocol::{Message, Peer, Protocol},
    transaction::{Index, Item, Late, Reason, Receipt, Timer},
    vote::{JsonText, Proof},
    work::{Sql, Work},
};

/// An effect that a transaction requests.
///
/// The driver must answer every `Prepare` with `Voted` and every `Commit` and `Abort` with `Acked`,
/// in bounded time. If the participant is silent, it answers `Lost` or `Unknown`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Let a branch do its work and vote. For a [session](Work::session): check that it is
    /// prepared.
    Prepare {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its resource.
        resource: String,
        /// Its work.
        work: Work,
        /// Keep the work open instead of preparing: one-phase commit follows.
        one_phase: bool,
        /// It must vote within this time, in ms.
        within_ms: u64,
        /// The commit protocol, if the branch can be decided without the coordinator.
        protocol: Option<Protocol>,
        /// The data that its work may use, if there is a plan.
        context: Option<CallContext>,
    },
    /// Commit a branch.
    Commit {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its resource.
        resource: String,
        /// The proof from its vote.
        proof: Proof,
        /// The branch is open, not prepared: its commit is the decision.
        one_phase: bool,
    },
    /// Roll back a branch, after stopping its work if that is still running. A
    /// [session](crate::transaction::Known::is_session) must also be barred from preparing later.
    Abort {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its resource.
        resource: String,
        /// The proof from its vote, if it voted.
        proof: Proof,
    },
    /// Run a committed branch again that was lost by its database, under its own id, and commit it.
    /// The answer is `Acked`, with `Heuristic` if this can never succeed.
    Rerun {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// Its resource.
        resource: String,
        /// The proof from its vote.
        proof: Proof,
        /// Its statements.
        sql: Arc<Sql>,
        /// The data that its work may use, if there is a plan.
        context: Option<CallContext>,
    },
    /// Call a service. A do or try is answered with `Answered`, all other calls with `Acked`.
    /// A call that cannot be made now may be answered with `Queued`.
    Call {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The service.
        resource: String,
        /// The purpose of the call.
        verb: Verb,
        /// It must answer within this time, in ms.
        within_ms: u64,
        /// The data that the call may use.
        context: CallContext,
    },
    /// Give an ordered delivery its place in its queue, unless it has one. Its `Call` follows when
    /// the transaction's databases have committed. There is no answer.
    KeepPlace {
        /// The id of the run.
        run: RunId,
        /// The delivery.
        branch: Index,
        /// Its receiver.
        resource: String,
        /// Its order key.
        key: String,
    },
    /// Give each [unused signal](super::Known::unused_signals) of a wait a transaction of its own,
    /// unless it has one. Answered with `Acked`, when those are durable.
    HandOver {
        /// The id of the run.
        run: RunId,
        /// The wait.
        branch: Index,
    },
    /// The run is aborted: calls of its steps and reservations that have not left yet need not
    /// leave. They are answered with `Unsent`.
    Recall {
        /// The id of the run.
        run: RunId,
    },
    /// Ask whether the caller's local transaction committed; answered with `AskedBack`.
    Ask {
        /// The id of the run.
        run: RunId,
        /// The service. The plan contains the call.
        resource: String,
        /// It must answer within this time, in ms.
        within_ms: u64,
        /// The data that the call may use.
        context: CallContext,
    },
    /// Return the input `Fired(timer)` after this time.
    Arm {
        /// The timer.
        timer: Timer,
        /// The time, in ms.
        after_ms: u64,
    },
    /// Return the input `Fired(timer)` at this time, in ms since 1970; at once if that is past.
    ArmAt {
        /// The timer.
        timer: Timer,
        /// The time.
        at_ms: u64,
    },
    /// Answer a caller.
    Reply {
        /// The request to answer.
        request: RequestId,
        /// The answer.
        answer: Answer,
    },
    /// This run is rolled back, and the transaction continues as another run. Data that the driver
    /// keeps for the first run, such as when it began, belong to the next one now.
    Again {
        /// The run that was taken back.
        run: RunId,
        /// The one that begins.
        next: RunId,
    },
    /// No more effects follow for this run: it is finished, or never began because its gid was
    /// known already.
    Close {
        /// The id of the run.
        run: RunId,
    },
    /// Alert an operator: a branch has ended otherwise than was decided or declared. Its run may
    /// have been closed, and is open again.
    Alarm {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// What was found.
        detail: String,
    },
    /// Send a message to a peer. It may be lost.
    Send {
        /// The receiver.
        to: Peer,
        /// The message.
        message: Message,
    },
    /// The turn of a branch with conditions or a time has come: evaluate its
    /// [rules](crate::plan::Plan::rules), and answer with `Checked`.
    Check {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The data that its rules may use.
        context: CallContext,
    },
    /// As `Call`, for one item of a branch, which has an idempotency key of its own. It is answered
    /// with `ItemAnswered`.
    CallItem {
        /// The id of the run.
        run: RunId,
        /// The index of the branch in its transaction.
        branch: Index,
        /// The item.
        item: Item,
        /// The service.
        resource: String,
        /// The purpose of the call.
        verb: Verb,
        /// It must answer within this time, in ms.
        within_ms: u64,
        /// The data that the call may use, besides the item.
        context: CallContext,
    },
}

/// An answer to a caller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Answer {
    /// The decision is commit. With `AckWhen::Applied`, every branch has applied it, except
    /// deliveries that are not due for long.
    Committed,
    /// The decision is abort.
    Aborted(Reason),
    /// All branches voted yes. The transaction waits for the caller's `:commit` or `:abort`.
    Held,
    /// The branch was added. It starts after the caller's `:commit`; a session may begin now.
    Added,
    /// The added step is done, with this output.
    Done(JsonText),
    /// Decided, but a branch was finished against the decision.
    Mixed,
    /// The transaction continues only after an operator has resolved what a branch's participant
    /// answers.
    Stuck,
    /// The gid was used with other content; nothing was done.
    OtherContent,
    /// Others can join the transaction, and the caller is not its owner; nothing was done.
    NotOwner,
    /// Another run of the same call has added a branch; nothing was done.
    RepeatedCall,
    /// Too many callers wait for this transaction already; nothing was done.
    Busy,
    /// There is no such transaction.
    NoSuchTransaction,
    /// It has no branch of that name.
    NoSuchBranch,
    /// The command is not possible in the named state, or for the named reason; nothing was done.
    WrongState(&'static str),
    /// The branch may still end by itself; nothing was done.
    EndsByItself,
    /// It cannot be done while a call of the branch is under way; nothing was done.
    CallUnderWay,
    /// An operator's command was carried out.
    Taken,
    /// To a participant: commit.
    InquiryCommit,
    /// To a participant: roll back.
    InquiryAbort,
    /// To a participant: not decided, ask again.
    InquiryPending,
    /// Nothing is decided, and the run waits for nothing but signals, and times that are longer
    /// than [`WAITS_BRIEFLY_MS`](crate::transaction::WAITS_BRIEFLY_MS).
    Waiting,
    /// A signal, a reply or a cancel is durable.
    Receipt {
        /// The name of the branch that it is for.
        branch: String,
        /// What became of it.
        status: Receipt,
    },
    /// A signal, a reply or a cancel does not count, and never will.
    TooLate(Late),
    /// No wait has that signal. These are the signals that there are.
    UnknownSignal(Vec<String>),
}
