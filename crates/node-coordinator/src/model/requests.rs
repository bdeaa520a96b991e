//! The requests that the coordinator takes after they are checked, and the reasons for which it
//! rejects them. `checks` produces a [`Begin`], and `api` runs it. A [`Rejected`] promises that
//! nothing has happened, and this file maps each one to an error code of the API.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::RequestId,
    plan::{Plan, Terms},
    transaction::{Branch, Command, Input, KnownBranch},
    work::Work,
};
use handfast_log::LogError;
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::NotTaken;
use handfast_wire as wire;

/// A whole transaction to run, checked and in the core's types.
#[derive(Clone, Debug)]
pub struct Begin {
    /// Its name.
    pub gid: String,
    /// The gid was generated for this request, so no earlier transaction has it.
    pub is_new: bool,
    /// In the caller's order.
    pub branches: Vec<Branch>,
    /// The terms of the whole plan, if there is one.
    pub terms: Option<Terms>,
    /// All branches must vote within this time.
    pub timeout_ms: u64,
    /// Whether the caller gets its response at the decision, or when that is applied.
    pub ack: wire::AckWhen,
    /// Whether to wait for `commit` after the votes.
    pub hold: bool,
    /// How commit or abort is decided.
    pub decide: wire::Decide,
    /// How it is isolated from others, across its resources.
    pub isolation: Option<wire::TransactionIsolation>,
    /// What makes two requests with one gid the same: a hash over branches, hold and decide.
    pub fingerprint: String,
    /// How long the caller waits; 0 = not at all.
    pub wait_ms: u64,
    /// The locks that it holds until it has ended.
    pub locks: WantedLocks,
    /// When it was requested, in ms since 1970. Its times must not have passed by then.
    pub requested_ms: u64,
}

/// Locks for a transaction.
#[derive(Clone, Debug, Default)]
pub struct WantedLocks {
    /// Their names.
    pub names: Vec<Arc<str>>,
    /// How long to wait for all of them.
    pub wait: Duration,
}

/// The current state of a transaction with a plan, to add or edit a branch.
#[derive(Clone, Debug)]
pub struct Present {
    /// Its name.
    pub gid: String,
    /// Its branches. Each has its output in `proof`.
    pub branches: Vec<KnownBranch>,
    /// The plan, whose branches are in the same order.
    pub plan: Arc<Plan>,
    /// Whether commit or abort is decided. No branch has a new output after that.
    pub is_decided: bool,
}

/// Why the node did not take a request. Nothing has happened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Rejected {
    /// A lock was refused.
    #[error(transparent)]
    Lock(#[from] handfast_node_features::locks::Refused),
    /// Too many requests wait, too many transactions are open, or the store or owner is away.
    #[error("the node's queue is full, or it cannot reach the store or the owner of its cluster")]
    Busy,
    /// The transaction's turn would not come in time.
    #[error("{0}")]
    Overloaded(String),
    /// A database cannot prepare so many branches of one transaction.
    #[error("{0}")]
    TooManyBranches(String),
    /// The node does not know yet whether this is possible.
    #[error("a resource has not answered since the node started")]
    NotReady,
    /// The node is stopping, or its log has failed.
    #[error("the node is stopping")]
    Stopping,
    /// The records of this transaction cannot be read.
    #[error("the records of this transaction are damaged; the node's own log says how")]
    Damaged,
    /// The gid was used with other content.
    #[error("this gid was used with other content")]
    OtherContent,
    /// The transaction has another branch of this name.
    #[error("the branch's name was used with other content")]
    OtherBranch(String),
    /// Others can join the transaction, and the caller is not its owner.
    #[error("other services can join this transaction, and `owner` is missing or not its owner")]
    NotOwner,
    /// Another run of the same call has joined the transaction.
    #[error("another run of this call has joined the transaction")]
    RepeatedCall,
    /// The gid is not known.
    #[error("no such transaction")]
    NoSuchTransaction,
    /// The log has lost its end, and databases hold branches of this gid from before.
    #[error(
        "the node's log does not know this gid any more, but it ran before; these branches \
         committed: {0}"
    )]
    RanBeforeLoss(String),
    /// The log has lost its end, and a resource cannot say whether the gid ran before.
    #[error(
        "the node's log has lost its end, and a resource cannot say whether this ran before: {0}"
    )]
    MarksUnknown(String),
    /// The lost part of the log may hold the decision.
    #[error("the decision may be in the lost part of the node's log")]
    DecisionLost,
    /// The transaction has no such branch.
    #[error("no such branch")]
    NoSuchBranch,
    /// No resource of this name is configured.
    #[error("no such resource: {0}")]
    NoSuchResource(String),
    /// A participant, or the acceptors that are needed besides, cannot decide in this way.
    #[error("{why}")]
    DecideUnsupported {
        /// The branch of that participant, if it is one.
        branch: Option<String>,
        /// What is missing.
        why: String,
    },
    /// The transaction is in a state where this cannot be done.
    #[error("{0}")]
    WrongState(String),
    /// The resource did not answer.
    #[error("the resource does not answer: {0}")]
    NoAnswer(String),
    /// An operator's declaration may turn out to be wrong.
    #[error("the branch can still end by itself")]
    EndsByItself,
    /// The command is possible when that call has ended.
    #[error("a call of the branch is under way")]
    CallUnderWay,
}

impl From<LogError> for Rejected {
    fn from(error: LogError) -> Self {
        tracing::error!(%error, "the log was not read");
        match error {
            LogError::DamagedStream { .. } => Self::Damaged,
            _ => Self::Stopping,
        }
    }
}

impl From<NotTaken> for Rejected {
    fn from(refusal: NotTaken) -> Self {
        match refusal {
            NotTaken::Full => Self::Busy,
            NotTaken::Stopped => Self::Stopping,
        }
    }
}

impl From<Rejected> for Problem {
    fn from(rejected: Rejected) -> Self {
        let code = match &rejected {
            Rejected::Lock(refused) => return refused.clone().into(),
            Rejected::Busy | Rejected::Overloaded(_) => codes::BUSY,
            Rejected::TooManyBranches(_) => codes::TOO_MANY_BRANCHES,
            Rejected::NotReady => codes::NOT_READY,
            Rejected::Stopping => codes::STOPPING,
            Rejected::Damaged => codes::DAMAGED,
            Rejected::RanBeforeLoss(_) | Rejected::DecisionLost => codes::RAN_BEFORE_LOSS,
            Rejected::MarksUnknown(_) => codes::NOT_READY,
            Rejected::OtherContent | Rejected::OtherBranch(_) => codes::OTHER_CONTENT,
            Rejected::NotOwner => codes::NOT_OWNER,
            Rejected::RepeatedCall => codes::REPEATED_CALL,
            Rejected::NoSuchTransaction => codes::NO_SUCH_TRANSACTION,
            Rejected::NoSuchBranch => codes::NO_SUCH_BRANCH,
            Rejected::NoSuchResource(_) => codes::NO_SUCH_RESOURCE,
            Rejected::DecideUnsupported { .. } => codes::DECIDE_UNSUPPORTED,
            Rejected::WrongState(_) => codes::WRONG_STATE,
            Rejected::NoAnswer(_) => codes::UNREACHABLE,
            Rejected::EndsByItself => codes::ENDS_BY_ITSELF,
            Rejected::CallUnderWay => codes::CALL_UNDER_WAY,
        };
        let problem = Self::new(&code, rejected.to_string());
        match rejected {
            Rejected::DecideUnsupported { branch: Some(branch), .. } => problem.branch(&branch),
            Rejected::OtherBranch(branch) => {
                problem.branch(&branch).cure("Give the new branch a name of its own.")
            }
            _ => problem,
        }
    }
}

/// The machine's input for a command, with its reason as the log keeps it.
pub fn command_input(request: RequestId, command: Command, reason: &str, by: &str) -> Input {
    let signed = reason_and_caller(reason, by);
    let reason = match command {
        Command::Retry { fresh_key: true, .. } => format!("a fresh key: {signed}"),
        _ => signed,
    };
    Input::Command { request, command, reason }
}

/// The reason of a command as the log keeps it.
pub(crate) fn reason_and_caller(reason: &str, by: &str) -> String {
    match reason.trim() {
        "" => format!("no reason given (by {by})"),
        reason => format!("{reason} (by {by})"),
    }
}

/// Returns an error if the outcome is not what the command wants.
pub(crate) fn check_outcome(command: &Command, outcome: wire::Outcome) -> Result<(), Rejected> {
    match outcome {
        wire::Outcome::Aborted if command.is_commit() => {
            Err(Rejected::WrongState("it is aborted".into()))
        }
        wire::Outcome::Committed if command.is_abort() => {
            Err(Rejected::WrongState("it is committed".into()))
        }
        _ => Ok(()),
    }
}

impl Begin {
    pub(crate) fn is_open(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.open)
    }

    pub(crate) fn only_calls(&self) -> bool {
        self.branches.iter().all(|branch| matches!(branch.planned.work, Work::Calls(_)))
    }

    /// Whether it has, or may get, a branch that needs a ticket of the queue.
    pub(crate) fn may_queue(&self) -> bool {
        self.is_open() || !self.only_calls()
    }

    pub(crate) fn is_serializable(&self) -> bool {
        self.isolation == Some(wire::TransactionIsolation::Serializable)
    }
}

/// The refusal of a query, for which `WrongState` means a wrong filter.
pub(crate) fn bad_query(rejected: Rejected) -> Problem {
    match rejected {
        Rejected::WrongState(why) => Problem::new(&codes::BAD_QUERY, why),
        rejected => rejected.into(),
    }
}
