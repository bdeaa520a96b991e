//! What the check of a participant finds.

/// One thing that [`check`](crate::Participant::check) found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How bad it is.
    pub level: Level,
    /// A stable code, such as `prepared_transactions_off`.
    pub code: &'static str,
    /// The fact.
    pub message: String,
    /// The command or change that corrects it; empty if there is nothing to do.
    pub cure: String,
}

impl Finding {
    pub(crate) fn new(
        level: Level,
        code: &'static str,
        message: impl Into<String>,
        cure: impl Into<String>,
    ) -> Self {
        Self { level, code, message: message.into(), cure: cure.into() }
    }
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// As it should be.
    Ok,
    /// It can take part, with a caveat.
    Warning,
    /// It cannot take part.
    Error,
}
