//! The error of a node that did not start. A node has several logs and stores, and each has its own
//! way of repair. So the error names the part that failed, and points to the matching section of
//! the manual.

use std::io;

use handfast_log::LogError;
use handfast_storage::{Collection, LogName, OpenError, Part};

/// Why a node did not start. Nothing has happened.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log of locks could not be opened. Transactions are not concerned.
    #[error(
        "{0}. These are the locks; the transactions are intact. See \"The log of locks is lost or \
         damaged\" in docs/how-to/recover.md"
    )]
    Locks(LogError),
    /// The log of idempotency keys could not be opened. Transactions are not concerned.
    #[error(
        "{0}. These are the idempotency keys; the transactions are intact. See \"The log of \
         idempotency keys is lost or damaged\" in docs/how-to/recover.md"
    )]
    Keys(LogError),
    /// The event store could not be opened. Transactions are not concerned.
    #[error(
        "{0}. This is the event store; the transactions are intact. See \"The event store is lost \
         or damaged\" in docs/how-to/recover.md"
    )]
    Events(LogError),
    /// The log of the consumer groups could not be opened. All else is not concerned.
    #[error("{0}. This log is that of consumer groups: see docs/reference/consumer-groups.md")]
    Groups(LogError),
    /// The sagas could not be read.
    #[error("the sagas were not read: {0}")]
    Sagas(#[from] io::Error),
    /// A resource's settings are wrong.
    #[error("{0}")]
    Resource(String),
}

impl StartError {
    /// The definitions or the runs of flows could not be opened. They have no variant of their own,
    /// because programs match on all variants.
    #[doc(hidden)]
    pub fn flows(error: LogError) -> Self {
        use LogError::{Deposed, Unavailable, Unusable};
        Self::Log(match error {
            Deposed { .. } | Unavailable { .. } | Unusable { .. } => error,
            // Its own cure may be meant for the log of transactions.
            error => Unusable {
                location: "the storage of flows".into(),
                cause: error.to_string(),
                cure: "The transactions are intact. See \"Flows are lost or damaged\" in \
                       docs/how-to/recover.md."
                    .into(),
            },
        })
    }
}

impl From<OpenError> for StartError {
    fn from(OpenError { part, error }: OpenError) -> Self {
        match part {
            Part::Log(LogName::Transactions) | Part::Documents(Collection::State) => {
                Self::Log(error)
            }
            Part::Log(LogName::Locks) => Self::Locks(error),
            Part::Log(LogName::Keys) => Self::Keys(error),
            Part::Log(LogName::Groups) => Self::Groups(error),
            Part::Log(LogName::Flows) | Part::Documents(Collection::Flows) => Self::flows(error),
            Part::Store(_) | Part::Documents(Collection::Snapshots) => Self::Events(error),
            Part::Documents(Collection::Sagas) => Self::Sagas(io::Error::other(error)),
        }
    }
}
