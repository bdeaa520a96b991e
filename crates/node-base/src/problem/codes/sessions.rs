//! The error codes of session branches (which run on the application's own connection), of services
//! that join a transaction, and of the locks that serializable branches take.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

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
    NO_SESSION_LEASE "no_session_lease" 409 "The node gives no lease for these sessions"
        "None of the resources can have a lease now, the node cannot keep one, or the lease of \
         the gid has ended. The message says why. Nothing has happened."
        "Open the transaction at the node, as the SDKs then do: see \
         docs/reference/session-leases.md.";
    TAKE_LEASE "take_lease" 409 "This transaction is to begin under a lease"
        "The request has `Handfast-Lease: accept`, and a database of its token has `may_decide` or \
         `session_leases`. An SDK gets this response for its first block. Nothing has happened."
        "Take a lease, as the SDKs then do, or send the request without that header: see \
         docs/reference/session-leases.md.";
    UNREPORTED_BRANCH "unreported_branch" 409 "The reports of called services are incomplete"
        "At `:commit`, `joined` did not list exactly the branches that other services had added. \
         A service failed after it had joined, was still at work, or its response was lost; or the \
         caller did not read `Handfast-Joined` from the response."
        "Pass every response to `tx.joined`, and see docs/reference/joining.md. Then run it again"
        [new_gid] ".";
    BAD_TICKET "bad_ticket" 403 "The ticket is not valid for this transaction"
        "`Handfast-Join` or `Handfast-Owner` is malformed or missing, the ticket is that of \
         another transaction or cluster, or the transaction is not joinable. Nothing was done."
        "Send the caller's `Handfast-Join` unchanged, with a random `Handfast-Owner`, to the \
         cluster that the caller uses. Do not do the work.";
    NOT_OWNER "not_owner" 403 "Only the transaction's owner can do this"
        "A joinable transaction commits only with the `owner` that opened it. A ticket only allows \
         to abort, and to add sessions and deliveries that use no values of the transaction. \
         Nothing was done."
        "Leave this to the service that opened the transaction. Anybody else can only abort it.";
    REPEATED_CALL "repeated_call" 409 "This call has joined the transaction before"
        "A request with the same `Handfast-Join` arrived twice, or the caller used one header for \
         two calls. The first run keeps the call. Nothing was done."
        "Refuse the request, and do not abort. The caller needs new headers for each call.";
    UNDO_PENDING "undo_pending" 503 "An earlier try is still being undone"
        "An earlier try of this gid has aborted, and its undos could still revert the work of the \
         new try. Nothing has happened."
        "Call the retry helper again with the same gid. If this persists, repair the service that \
         `handfast tx show` names for the earlier try.";
    UNDO_STUCK "undo_stuck" 409 "An earlier try could not be undone"
        "An earlier try of this gid has aborted, but is stuck or mixed, so some of its work may \
         remain. The new try has not begun."
        "Finish the earlier try with `handfast tx retry` or `handfast tx resolve`. Then call the \
         retry helper again with the same gid. After `resolve --done`, its work stays, and no try \
         follows.";
    EARLIER_TRY "earlier_try" 409 "An earlier try has not aborted"
        "A gid that ends in `:try` and a number names a later try of the gid before that. An \
         earlier try has committed, or still may. The new try has not begun."
        "Call the retry helper with the gid of the first try, to learn the outcome. Give other \
         work a gid that does not end so.";
    TRIES_USED_UP "tries_used_up" 409 "All tries of this gid have aborted"
        "A gid has at most 9,999 tries within the retention period. None of them has committed."
        "Fix the cause that `handfast tx show` gives for the last try. Then do the work under a \
         new gid, and stop every caller that uses the old one.";
    RESOURCE_LOCKED "resource_locked" 409 "The wait for a database's lock timed out"
        "A serializable transaction waited for nine tenths of its `timeout_ms` for the lock of a \
         database. The message names the blocking transaction. Often it has a session or `hold` \
         and a slow caller, or its commit has not reached the database."
        "Send it again" [new_gid] ". If this persists, inspect the holder with \
         `handfast tx show`.";
}
