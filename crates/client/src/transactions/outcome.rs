//! The result of a transaction: an outcome, or an error, which means that nothing has happened.

use serde::de::DeserializeOwned;

use crate::wire::{self, BranchView, Problem, State};

/// The outcome of a transaction, as far as it is known.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a transaction may be aborted or unknown"]
pub enum Outcome {
    /// The transaction has committed: all of it happens. Rows that statements returned are in
    /// `results`.
    Committed(wire::Transaction),
    /// The transaction has aborted: nothing of it happens.
    Aborted(Abort),
    /// The transaction is not decided, or its outcome is not known here. Ask again, or send the
    /// same request again.
    Unknown(Unknown),
}

/// Why a transaction was aborted.
#[derive(Clone, Debug, PartialEq)]
pub struct Abort {
    /// The branch that caused it; `None` if it was not a branch.
    pub branch: Option<String>,
    /// A stable code, explained in docs/errors.md.
    pub code: String,
    /// What happened, for people.
    pub message: String,
    /// What to do about it, if that is known.
    pub cure: Option<String>,
    /// The answer of the service, if a service refused.
    pub body: Option<serde_json::Value>,
    /// Whether the same work may succeed if sent again under a new gid.
    pub retryable: bool,
    /// The transaction as the node knows it.
    pub transaction: wire::Transaction,
}

/// A transaction whose outcome is not known here.
#[derive(Clone, Debug, PartialEq)]
pub struct Unknown {
    /// The gid. It is always safe to send the same content under it again.
    pub gid: String,
    /// The address at which to ask for the outcome.
    pub ask_at: String,
    /// Why the outcome is not known, for people.
    pub why: String,
    /// The transaction as the node returned it; `None` if the node did not answer.
    pub transaction: Option<wire::Transaction>,
}

impl Unknown {
    /// True if every branch voted yes and the transaction waits for `commit` or `abort`.
    pub fn is_held(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.state == State::Held)
    }

    /// True if the node has answered, and goes on with the transaction.
    pub fn is_running(&self) -> bool {
        self.transaction.is_some()
    }

    /// The step that has used up its retries and waits for an operator, if the run is paused. Its
    /// `last_answer` has the error.
    pub fn paused_step(&self) -> Option<&BranchView> {
        self.transaction.as_ref().and_then(paused_step)
    }

    /// The signals, times and replies for which the transaction waited when the node answered.
    pub fn waiting(&self) -> &[wire::Waiting] {
        self.transaction.as_ref().map_or(&[], |transaction| &transaction.waiting)
    }
}

impl Outcome {
    /// Whether the transaction has committed.
    pub fn is_committed(&self) -> bool {
        matches!(self, Self::Committed(_))
    }

    /// Whether the transaction has aborted.
    pub fn is_aborted(&self) -> bool {
        matches!(self, Self::Aborted(_))
    }

    /// The transaction, if the node returned it.
    pub fn transaction(&self) -> Option<&wire::Transaction> {
        match self {
            Self::Committed(transaction) => Some(transaction),
            Self::Aborted(abort) => Some(&abort.transaction),
            Self::Unknown(unknown) => unknown.transaction.as_ref(),
        }
    }

    /// The output of a step or reservation. Its numbers keep all digits that `T` can hold, so all
    /// of them in a `u128` or a [`RawJson`](wire::RawJson).
    ///
    /// # Errors
    /// There is no such branch in the answer, or its output is not a `T`.
    pub fn output<T: DeserializeOwned>(&self, branch: &str) -> Result<T, NoOutput> {
        let branches = self.transaction().map_or(&[][..], |transaction| &transaction.branches);
        let view = branches.iter().find(|view| view.name == branch);
        let view = view.ok_or_else(|| NoOutput::NoBranch(branch.into()))?;
        let exact = view.output_json.as_deref().and_then(|text| serde_json::from_str(text).ok());
        exact
            .map_or_else(|| serde_json::from_value(put_out(view)), Ok)
            .map_err(|e| NoOutput::Different { branch: branch.into(), why: e.to_string() })
    }

    pub(crate) fn of(transaction: wire::Transaction, ask_at: String) -> Self {
        match transaction.outcome {
            wire::Outcome::Committed => Self::Committed(transaction),
            wire::Outcome::Aborted => Self::Aborted(Abort::of(transaction)),
            wire::Outcome::Unknown => Self::Unknown(Unknown {
                gid: transaction.gid.clone(),
                ask_at,
                why: why_undecided(&transaction),
                transaction: Some(transaction),
            }),
        }
    }
}

fn paused_step(transaction: &wire::Transaction) -> Option<&BranchView> {
    transaction.branches.iter().find(|branch| branch.is_paused())
}

fn why_undecided(transaction: &wire::Transaction) -> String {
    let Some(step) = paused_step(transaction) else {
        return "it was not decided when the node answered".into();
    };
    let error = step.last_answer.as_deref().and_then(|it| it.lines().next()).unwrap_or_default();
    format!("it is paused at `{}` until an operator retries it: {error}", step.name)
}

impl Abort {
    fn of(transaction: wire::Transaction) -> Self {
        let reason = transaction.reason.clone();
        let code = reason.as_ref().map_or("aborted", |r| &r.code).into();
        let message = reason.as_ref().map_or("no reason is recorded", |r| &r.message).into();
        let retryable = reason.as_ref().is_some_and(|r| r.retryable);
        let (branch, cure, body) =
            reason.map_or((None, None, None), |r| (r.branch, r.cure, r.body));
        Self { branch, code, message, cure, body, retryable, transaction }
    }
}

/// Why there is no such output.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NoOutput {
    /// The transaction, as far as it is known, has no such branch. An erased one has none.
    #[error("there is no branch `{0}`, or the transaction's data are erased")]
    NoBranch(String),
    /// The output is not of this type. A branch without an output has the output null.
    #[error("the output of `{branch}` has an unexpected type: {why}")]
    Different {
        /// The branch.
        branch: String,
        /// How the output differs.
        why: String,
    },
}

/// The output of a branch; null if there is none.
pub(crate) fn put_out(branch: &BranchView) -> serde_json::Value {
    branch.output.clone().unwrap_or_default()
}

/// Why a call failed.
///
/// From [`run`](crate::Transaction::run), every error means that the transaction did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The address, token, CA file or a value given to the client cannot be used. Nothing was sent.
    #[error("failed to set up the client: {0}")]
    Setup(String),
    /// The request is wrong, or is not possible in the current state. Nothing has happened.
    #[error("{}: {}", .0.title, .0.detail)]
    BadRequest(Box<Problem>),
    /// The token is missing or unknown, or its role does not allow the request.
    #[error("{}: {}", .0.title, .0.detail)]
    Refused(Box<Problem>),
    /// There is no such transaction, branch or resource.
    #[error("{}: {}", .0.title, .0.detail)]
    NotFound(Box<Problem>),
    /// The node cannot accept the request now, even after retries. Nothing has happened.
    #[error("{}: {}", .0.title, .0.detail)]
    Busy(Box<Problem>),
    /// There was no connection to the node, so certainly nothing was sent.
    #[error("failed to reach {url}: {why}")]
    Unreachable {
        /// The node's address.
        url: String,
        /// The error of the last attempt.
        why: String,
    },
    /// The request was sent, but the answer did not come. It is safe to send it again.
    #[error("no answer from {url}: {why}")]
    NoAnswer {
        /// The node's address.
        url: String,
        /// The error of the last attempt.
        why: String,
    },
    /// What answers at this address is not a Handfast node.
    #[error("the answer of {url} is not that of a Handfast node: {why}")]
    NotHandfast {
        /// The address.
        url: String,
        /// What is wrong with the answer.
        why: String,
    },
    /// Another system than Handfast, which keeps the locks, refused the request.
    #[error("{url} refused the request: {why}")]
    SystemRefused {
        /// The system's address.
        url: String,
        /// Its reason.
        why: String,
    },
    /// The node reports an error of its own.
    #[error("{}: {}", .0.title, .0.detail)]
    Broken(Box<Problem>),
}

impl Error {
    /// The node's description of the problem, if it sent one.
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::BadRequest(p)
            | Self::Refused(p)
            | Self::NotFound(p)
            | Self::Busy(p)
            | Self::Broken(p) => Some(p),
            Self::Setup(_)
            | Self::Unreachable { .. }
            | Self::NoAnswer { .. }
            | Self::NotHandfast { .. }
            | Self::SystemRefused { .. } => None,
        }
    }

    /// Whether a run no longer waits for this signal or reply, or a delivery may have left.
    pub fn is_too_late(&self) -> bool {
        self.problem().is_some_and(|problem| problem.code == "too_late")
    }

    pub(crate) fn of(problem: Problem, status: u16) -> Self {
        let problem = Box::new(problem);
        match status {
            401 | 403 => Self::Refused(problem),
            404 => Self::NotFound(problem),
            429 | 503 => Self::Busy(problem),
            500.. => Self::Broken(problem),
            _ => Self::BadRequest(problem),
        }
    }
}
