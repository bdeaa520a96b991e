//! The answers of participants: votes, acknowledgements, and what is known after a failure.

use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The answer of a branch that was asked to prepare.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Vote {
    /// Prepared durably: it can commit or abort, whichever is decided, for ever.
    Yes(Proof),
    /// It wrote nothing and holds nothing: it drops out of the second phase.
    ReadOnly,
    /// It certainly holds nothing and never will for this branch id.
    No(Refusal),
    /// Not known: it may be prepared, now or when a late message arrives.
    Lost(Refusal),
}

/// Data that a participant gets back with the decision, to prove later how the branch ended. For
/// databases: the server that ran the branch, and when it began. Opaque to machines; empty if the
/// participant needs nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Proof(pub String);

/// JSON that the machines keep and pass on without parsing it: the output of a branch, the data of
/// a signal, or an item of a list. Empty if there is none.
///
/// It is an alias and no type of its own, because released signatures carry such data as a
/// [`Proof`], and a step's output is stored in the place of its vote's proof.
pub type JsonText = Proof;

impl Proof {
    /// Of an output: whether an object in it has the field that marks it as kept only in part.
    pub fn is_partial(&self) -> bool {
        self.0.contains("\"handfast.omitted\"")
    }
}

/// Why a branch did not prepare, or an attempt did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Refusal {
    /// A stable code from `docs/errors.md`, such as `rows_mismatch`.
    pub code: String,
    /// What happened, as text without secrets, of at most 1024 bytes. If a service refused a do or
    /// a try: its answer as JSON, at most as long as an output.
    pub message: String,
    /// Its cause.
    pub cause: Cause,
}

impl Refusal {
    /// Whether it shows a mistake in a program or a definition, and is nobody's decision. A value
    /// that does not fit its column is one, although other data might fit.
    pub fn is_fault(&self) -> bool {
        self.cause == Cause::Request || self.code == "sql_value"
    }
}

/// The cause of a refusal, which shows what can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The request itself is wrong: the same request will fail again.
    Request,
    /// The data do not allow it (expected rows not met, a constraint): a retry helps only if they
    /// change.
    Business,
    /// Circumstances (deadlock, timeout, server away): the same request may succeed later.
    Passing,
}

impl Cause {
    /// Whether the same request may succeed if simply sent again.
    pub fn retryable(self) -> bool {
        self == Self::Passing
    }
}

/// The answer of a participant to the decision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ack {
    /// The branch is finished as ordered, now or before, and that is proved.
    Finished,
    /// The branch was finished against the decision by someone else, and that is proved.
    Heuristic(String),
    /// Not known to be finished; try again.
    Unknown(String),
    /// This call certainly did not arrive; try again. It does not count as a try.
    Unsent(String),
    /// A service does not take this call now; try again, but not before the time that it asks for.
    RetryAfter(RetryAfter),
    /// A service works on it; ask again after this time, in ms.
    InProgress(u64),
    /// The participant's answer makes no sense, or it refuses access: an operator must look. The
    /// call is retried all the same.
    Broken(String),
}

/// The answer of a service that was asked to do a step.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reply {
    /// It is done, with this output as JSON; empty if there is none.
    Done(JsonText),
    /// It is certainly not done and never will be, for business reasons.
    Refused(Refusal),
    /// The service works on it; ask again after this time, in ms.
    InProgress(u64),
    /// This call certainly did not arrive.
    Unsent(String),
    /// The service does not take this call now; ask again, but not before the time that it asks
    /// for.
    RetryAfter(RetryAfter),
    /// Not known whether it is done.
    Unknown(String),
    /// The service's answer makes no sense: an operator must look.
    Broken(String),
}

/// A service refused a call for now.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RetryAfter {
    /// Its answer.
    pub detail: String,
    /// The least wait, in ms, or [`Self::NEVER`].
    pub after_ms: u64,
    /// Whether the call may have taken effect all the same.
    pub may_be_done: bool,
    /// Whether the service may still work on an earlier try of the same call. Then this one costs
    /// time, but is no failed try. Without `may_be_done`, the service has said that it works on it,
    /// so the call has arrived.
    pub is_worked_on: bool,
}

impl RetryAfter {
    /// Another call may have another effect, so only an operator repeats it.
    pub const NEVER: u64 = u64::MAX;
}

/// The meaning of a service's answer after the decision. A refusal is not possible then.
impl From<Reply> for Ack {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Done(_) => Self::Finished,
            Reply::InProgress(after_ms) => Self::InProgress(after_ms),
            Reply::Unsent(detail) => Self::Unsent(detail),
            Reply::RetryAfter(later) => Self::RetryAfter(later),
            Reply::Unknown(detail) => Self::Unknown(detail),
            Reply::Refused(refusal) => Self::Broken(["it refused: ", &refusal.message].concat()),
            Reply::Broken(detail) => Self::Broken(detail),
        }
    }
}
