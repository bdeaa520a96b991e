//! Checks the reason that an operator gives with a command. The reason is stored for the audit
//! trail, so its length is limited, and some commands require one. The commands for transactions,
//! locks, keys and consumer groups all use these checks.

use handfast_core::limits::REASON_BYTES_MAX;

use crate::problem::{Problem, codes};

/// Checks the reason of a command that needs one.
///
/// # Errors
/// There is no reason, or it is too long.
pub fn needed_reason(reason: String) -> Result<String, Problem> {
    if reason.trim().is_empty() {
        return Err(Problem::new(&codes::BAD_REASON, "there is no reason"));
    }
    self::reason(reason)
}

/// Checks the reason of a command.
///
/// # Errors
/// The reason is too long.
pub fn reason(reason: String) -> Result<String, Problem> {
    if reason.len() > REASON_BYTES_MAX {
        let detail = format!("the reason has {} bytes", reason.len());
        return Err(Problem::new(&codes::BAD_REASON, detail));
    }
    Ok(reason)
}
