//! The error type of requests about idempotency keys.
//!
//! Callers within the process match on its variants, to tell a request that is still running from
//! one whose outcome is unknown. It is made from the refusals of the key's state machine and the
//! errors of its log, and converts to a [`Problem`] for the API.

use handfast_core::key::{Answer, End};
use handfast_log::LogError;
use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_runtime::NotTaken;
use handfast_wire::KeyEnd;
use serde::{Deserialize, Serialize};

/// Why a request about a key was refused. Nothing of it has happened, except with
/// [`KeyError::NotWritten`]. The nodes of a spread cluster exchange it, so its
/// variants keep their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum KeyError {
    /// The request cannot be taken as it is; the text says why.
    #[error("{0}")]
    Wrong(String),
    /// The same request is running, and the wait is over.
    #[error("the same request is running; its lease ends in {lease_ends_in_ms} ms if not renewed")]
    Running {
        /// When the lease of the run ends if it is not renewed.
        lease_ends_in_ms: u64,
    },
    /// The key was used for another request, which differs in these parts.
    #[error("the key was used for another request, which differs in: {}", .0.join(", "))]
    Reused(Vec<String>),
    /// A run has ended, and it is not known what became of the request.
    #[error("run {attempt} has ended, and the outcome of the request is unknown")]
    Unknown {
        /// The number of the run.
        attempt: u32,
    },
    /// Another run has taken the place of this one, or an operator has released the key.
    #[error("another run has replaced this one, or an operator has released the key")]
    Superseded,
    /// Another end of this run was recorded before.
    #[error("the run has ended as `{}`", end_name(*.0))]
    Ended(KeyEnd),
    /// No request with this key was begun, or it is forgotten.
    #[error("no request with this key was begun, or it is forgotten")]
    NotFound,
    /// Too many requests wait.
    #[error("too many requests wait")]
    Busy,
    /// The log is closed, or is being closed.
    #[error("the log of the keys is being closed")]
    Stopped,
    /// The log failed or was closed before there was an answer. It is not known whether the request
    /// was carried out.
    #[error("the log failed or was closed; whether this was carried out is not known")]
    NotWritten,
    /// The records of the key are damaged.
    #[error("the records of this key are damaged, so the outcome of its request is unknown")]
    Damaged,
    /// Another node of the cluster may be at work; the text says how that is known.
    #[error("{0}")]
    NotAlone(String),
    /// The cluster's store does not answer.
    #[error("the store does not answer")]
    StoreUnavailable,
    /// The keys were restored or lost, and no operator has let the node resume.
    #[error("the node has lost some of its data, so this request may have run before")]
    OnHold,
}

impl KeyError {
    /// The refusal of a node that must not act.
    pub(super) fn inactive(refused: &Problem) -> Self {
        match refused.wire().code.as_str() {
            code if code == codes::NOT_ALONE.name => Self::NotAlone(refused.line()),
            code if code == codes::STORE_UNAVAILABLE.name => Self::StoreUnavailable,
            _ => Self::Stopped,
        }
    }

    /// The refusal in an answer of the machine.
    pub(super) fn of(answer: Answer) -> Self {
        match answer {
            Answer::Running { left_ms } => Self::Running { lease_ends_in_ms: left_ms },
            Answer::Reused { differs } => {
                Self::Reused(differs.into_iter().map(String::from).collect())
            }
            Answer::Unknown { attempt } => Self::Unknown { attempt },
            Answer::Busy => Self::Busy,
            Answer::OtherPoint => Self::Wrong("the step has another result already".into()),
            Answer::TooManyPoints => {
                let most = handfast_core::key::POINTS_MAX;
                Self::Wrong(format!("the request has {most} recovery points, which is the limit"))
            }
            Answer::OtherEnd { end } => Self::Ended(self::end(end)),
            Answer::Superseded => Self::Superseded,
            Answer::NoSuchKey => Self::NotFound,
            Answer::Runs { .. }
            | Answer::Done { .. }
            | Answer::Renewed { .. }
            | Answer::Ended { .. }
            | Answer::Released => unreachable!("the state machine returned an unexpected response"),
        }
    }
}

/// The end of a run in the API's terms, which are those that a run's owner can report.
pub(super) fn end(end: End) -> KeyEnd {
    match end {
        End::Done => KeyEnd::Done,
        End::Failed => KeyEnd::Failed,
        End::Retry | End::Released => KeyEnd::Retry,
        End::Unknown | End::LeaseOver => KeyEnd::Unknown,
    }
}

fn end_name(end: KeyEnd) -> &'static str {
    match end {
        KeyEnd::Done => "done",
        KeyEnd::Failed => "failed",
        KeyEnd::Retry => "retry",
        KeyEnd::Unknown => "unknown",
    }
}

impl From<NotAsked> for KeyError {
    fn from(not_asked: NotAsked) -> Self {
        match not_asked {
            NotAsked::NotTaken(not_taken) => not_taken.into(),
            NotAsked::Unknown => Self::NotWritten,
            NotAsked::Damaged => Self::Damaged,
        }
    }
}

impl From<NotTaken> for KeyError {
    fn from(not_taken: NotTaken) -> Self {
        match not_taken {
            NotTaken::Full => Self::Busy,
            NotTaken::Stopped => Self::Stopped,
        }
    }
}

/// Only for errors of reads. A failed write must become [`KeyError::NotWritten`].
impl From<LogError> for KeyError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::DamagedStream { .. } => Self::Damaged,
            error => {
                tracing::error!(%error, "the log of the keys could not be read");
                Self::Stopped
            }
        }
    }
}

impl From<KeyError> for Problem {
    fn from(error: KeyError) -> Self {
        let code = match &error {
            KeyError::Wrong(_) => codes::BAD_IDEMPOTENCY_KEY,
            KeyError::Running { .. } => codes::KEY_RUNNING,
            KeyError::Reused(_) => codes::KEY_REUSED,
            KeyError::Unknown { .. } => codes::KEY_UNKNOWN,
            KeyError::Superseded => codes::KEY_SUPERSEDED,
            KeyError::Ended(_) => codes::KEY_ENDED,
            KeyError::NotFound => codes::NO_SUCH_KEY,
            KeyError::Busy => codes::BUSY,
            KeyError::Stopped => codes::STOPPING,
            KeyError::NotWritten => codes::NOT_WRITTEN,
            KeyError::Damaged => codes::DAMAGED,
            KeyError::NotAlone(_) => codes::NOT_ALONE,
            KeyError::StoreUnavailable => codes::STORE_UNAVAILABLE,
            KeyError::OnHold => codes::ON_HOLD,
        };
        let problem = Self::new(&code, error.to_string());
        match error {
            KeyError::Reused(parts) => problem.differs(parts),
            _ => problem,
        }
    }
}
