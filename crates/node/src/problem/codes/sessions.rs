//! Codes of session branches, and of the locks that they and other serializable branches take.

use super::{Code, codes};

codes! {
    OF_SESSIONS:
    NOT_PREPARED "not_prepared" 409 "The application has not prepared its session branch"
        "At `:commit`, the database had no prepared transaction that Handfast could commit under \
         the branch's id. The statements of `begin` or `prepare` were not all sent, or went to \
         another database; a connection that must be closed was still open; or a statement failed \
         and its error was ignored, after which PostgreSQL rolls back instead of preparing."
        "Look for the first database error in the application, and see docs/reference/sessions.md. \
         Then run it again" [new_gid] ".";
    RESOURCE_LOCKED "resource_locked" 409 "The wait for a database's lock timed out"
        "A serializable transaction waited for nine tenths of its `timeout_ms` for the lock of a \
         database. The message names the blocking transaction. Often it has a session or `hold` \
         and a slow caller, or its commit has not reached the database."
        "Send it again" [new_gid] ". If this persists, inspect the holder with \
         `handfast tx show`.";
}
