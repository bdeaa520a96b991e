//! Lists the error codes whose cause is transient, so that the same request may succeed later.
//!
//! `Code::retryable` reads the list, and responses report the result as `retryable`, by which
//! clients decide whether to retry. Codes with the status 503 are always retryable, and need no
//! entry.

/// Codes of problems that may pass by themselves.
pub(super) const PASSING: &[&str] = &[
    "deadlock",
    "lock_deadlock",
    "lock_held",
    "key_running",
    "events_prepared",
    "serialization",
    "lock_timeout",
    "resource_locked",
    "statement_timeout",
    "vote_timeout",
    "hold_timeout",
    "timeout",
    "aborted",
    "no_answer",
    "bad_answer",
    "call_stopped",
    "unreachable",
    "login_refused",
    "resource_down",
    "participant_lost",
    "prepared_slots",
    "step_timeout",
    "reply_timeout",
    "deadline",
    "node_restarted",
    "taken_over",
    "slow_body",
    "call_under_way",
];
