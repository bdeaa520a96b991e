//! Why branches are refused: the stable codes that adapters share, explained in `docs/errors.md`.

use handfast_core::{
    limits::REASON_BYTES_MAX,
    vote::{Cause, Refusal},
};

use crate::fence;

/// The text is not SQL that this database understands, or names what does not exist.
pub(crate) const SQL_SYNTAX: &str = "sql_syntax";
/// A parameter is missing, too many, of the wrong type, or cannot be read as its type.
pub(crate) const SQL_PARAMETER: &str = "sql_parameter";
/// The statement may not run in a prepared transaction.
pub(crate) const SQL_NOT_ALLOWED: &str = "sql_not_allowed";
/// A value went out of range or could not be computed, such as a division by zero.
pub(crate) const SQL_VALUE: &str = "sql_value";
/// Any other error of the database.
pub(crate) const SQL_ERROR: &str = "sql_error";
/// A statement affected (or returned) another number of rows than expected.
pub(crate) const ROWS_MISMATCH: &str = "rows_mismatch";
/// The statements return more than may be handed back.
pub(crate) const RESULT_TOO_LARGE: &str = "result_too_large";
/// A returned column has a type that is not handed back; a cast to text helps.
pub(crate) const RESULT_TYPE: &str = "result_type";
/// A unique, foreign key, check or not-null constraint says no.
pub(crate) const CONSTRAINT: &str = "constraint";
/// The resource has seen a newer fencing token of the lock.
pub(crate) const FENCED_OFF: &str = "fenced_off";
/// The database chose this branch as the victim of a deadlock.
pub(crate) const DEADLOCK: &str = "deadlock";
/// The branch cannot be put in one order with others.
pub(crate) const SERIALIZATION: &str = "serialization";
/// A lock was not granted in time.
pub(crate) const LOCK_TIMEOUT: &str = "lock_timeout";
/// A statement took too long.
pub(crate) const STATEMENT_TIMEOUT: &str = "statement_timeout";
/// The branch as a whole did not vote in time.
pub(crate) const TIMEOUT: &str = "timeout";
/// The database cannot be reached, or went away before the branch was prepared.
pub(crate) const UNREACHABLE: &str = "unreachable";
/// The database does not let us in: user, password or database name.
pub(crate) const LOGIN_REFUSED: &str = "login_refused";
/// Prepared transactions are off, or all of their slots are taken.
pub(crate) const PREPARED_SLOTS: &str = "prepared_slots";
/// The database user may not do this.
pub(crate) const PERMISSION: &str = "permission";
/// The work is of a kind that this participant does not do.
pub(crate) const WRONG_WORK: &str = "wrong_work";
/// This branch was prepared, held or aborted before; it cannot be worked on again.
pub(crate) const BRANCH_REUSED: &str = "branch_reused";
/// The step's undo came first, or has run.
pub(crate) const STEP_BARRED: &str = "step_barred";
/// The application has not prepared its session branch.
pub(crate) const NOT_PREPARED: &str = "not_prepared";
/// The branch was told to abort while it worked.
pub(crate) const ABORTED: &str = "aborted";

/// A refusal whose message keeps to the bound.
pub fn refusal(code: &str, cause: Cause, message: impl Into<String>) -> Refusal {
    let mut message = message.into();
    if code == SQL_SYNTAX && message.contains(fence::TABLE) {
        message += "; `handfast lock guard` prints the statement that creates this table";
    }
    Refusal { code: code.into(), message: bounded(message), cause }
}

/// The refusal of a branch that writes to a read-only database. `setting` is what makes it so.
pub(crate) fn read_only(setting: &str) -> Refusal {
    let message = format!(
        "the database is read-only ({setting} is on), as an old primary is after a switch-over"
    );
    refusal(PERMISSION, Cause::Passing, message)
}

/// `text`, cut to the longest reason that is kept.
pub(crate) fn bounded(text: impl Into<String>) -> String {
    let mut text = text.into();
    text.truncate(text.floor_char_boundary(REASON_BYTES_MAX));
    text
}

/// An error with its causes: a driver's own text may say only "connection closed".
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
