//! The text of an error or a panic in a user's code.

use std::{any::Any, error::Error as StdError, iter::successors};

/// A chain of causes can be a cycle.
pub(crate) const CAUSES_MAX: usize = 32;

/// The error's message, and those of its causes that it does not contain. Many places show only
/// this text, and the message of tokio-postgres is just "db error".
pub(crate) fn with_causes(error: &dyn StdError) -> String {
    append_causes(error.to_string(), error)
}

/// As [`with_causes`], for a message that already describes the error.
pub(crate) fn append_causes(mut message: String, error: &dyn StdError) -> String {
    for cause in successors(error.source(), |&cause| cause.source()).take(CAUSES_MAX) {
        let cause = cause.to_string();
        if !message.contains(&cause) {
            message += &format!(": {cause}");
        }
    }
    message
}

pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("its value is no text")
}
