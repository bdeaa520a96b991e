//! Defines `Code`, one entry of the table of error codes.
//!
//! Clients match on its name, which never changes. Its texts are both sent in responses and printed
//! in docs/errors.md, so the two cannot differ. The "cure" tells the user what to do, and a
//! response may leave out a clause of it that does not apply.

use super::passing;

/// A clause of cures that does not always apply. The table names it in brackets.
macro_rules! clause {
    (new_gid) => {
        " under a new gid"
    };
    (or_raise) => {
        ", or raise the setting"
    };
}
pub(crate) use clause;

/// The words to leave out of a cure if the request has no gid.
pub const NEW_GID_CLAUSE: &str = clause!(new_gid);

/// A stable code and what it means.
#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// The code.
    pub name: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// The meaning of the code in a few words.
    pub title: &'static str,
    /// What causes it.
    pub cause: &'static str,
    /// What to do.
    pub cure: &'static str,
}

impl Code {
    /// Whether the same request may succeed later, unless the answer itself says otherwise.
    pub fn retryable(&self) -> bool {
        passing::PASSING.contains(&self.name) || self.status == 503
    }
}
