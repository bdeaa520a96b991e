//! Codes of session branches.

use super::{Code, codes};

codes! {
    OF_SESSIONS:
    NOT_PREPARED "not_prepared" 409 "The application has not prepared its session branch"
        "At `:commit`, the database had no prepared transaction that Handfast could commit under \
         the branch's id. The statements of `begin` or `prepare` were not all sent, or went to \
         another database; a connection that must be closed was still open; or a statement failed \
         and its error was ignored, after which PostgreSQL rolls back instead of preparing."
        "Look for the first database error in the application, and see \
         docs/reference/sessions.md. Then run it again under a new gid.";
}
