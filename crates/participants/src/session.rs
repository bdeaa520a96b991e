//! Session branches: the application works and prepares in its own connection.

use handfast_core::vote::{Cause, Refusal};

use crate::refusal::{WRONG_WORK, refusal};

/// The statements of a session branch. None has parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionSql {
    /// The dialect: `postgres` or `mysql`.
    pub database: &'static str,
    /// Sent before the work.
    pub begin: Vec<String>,
    /// Sent after the work.
    pub prepare: Vec<String>,
    /// Sent instead of `prepare`, to give up.
    pub rollback: Vec<String>,
    /// Whether the connection must be closed after `prepare`.
    pub close: bool,
}

pub(crate) fn not_taken() -> Refusal {
    refusal(WRONG_WORK, Cause::Request, "an application cannot prepare a branch there")
}
