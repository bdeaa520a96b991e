//! Why a backup, a restore or a move failed.

use std::{io, path::Path};

use handfast_log::LogError;

use crate::FORMAT;

/// Why a backup, a restore or a move failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bytes are not a whole backup.
    #[error("{name} {what} (in {part}, at byte {offset})")]
    Invalid {
        /// The file, or another name for the bytes.
        name: String,
        /// Such as "the part `events`".
        part: String,
        /// Where the frame with the fault begins, or where the bytes end.
        offset: u64,
        /// What is wrong, such as "is cut off".
        what: String,
    },
    /// A newer program wrote it.
    #[error("{name} has format {found}, and this program reads formats up to {FORMAT}")]
    Newer {
        /// The file.
        name: String,
        /// Its format.
        found: u32,
    },
    /// The arguments do not fit the files. Nothing was changed.
    #[error("{cause}")]
    Refused {
        /// What does not fit.
        cause: String,
        /// What to do.
        cure: String,
    },
    /// A file could not be used.
    #[error("failed to {doing} {name}: {source}")]
    Io {
        /// Such as "write".
        doing: &'static str,
        /// The file.
        name: String,
        /// The system's error.
        source: io::Error,
    },
    /// The storage or the target failed.
    #[error(transparent)]
    Storage(#[from] LogError),
}

impl Error {
    /// What to do, unless the message says it.
    pub fn cure(&self) -> Option<&str> {
        match self {
            Self::Invalid { .. } => Some("use another copy, or take a new backup"),
            Self::Newer { .. } => Some("use the release that wrote it, or a newer one"),
            Self::Refused { cure, .. } => Some(cure),
            Self::Io { .. } | Self::Storage(_) => None,
        }
    }

    pub(crate) fn refused(cause: impl Into<String>, cure: impl Into<String>) -> Self {
        Self::Refused { cause: cause.into(), cure: cure.into() }
    }

    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, name: path.display().to_string(), source }
    }
}
