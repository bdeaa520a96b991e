//! The error codes of a saga's waits, conditions, replies and SQL steps.
//!
//! Each has its HTTP status, title, cause and remedy. They are a part of the table in `codes.rs`,
//! from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_WAITS:
    BAD_WAIT "bad_wait" 422 "Invalid combination of wait fields"
        "A wait has a `resource` only for its `undo`. It has one of `delay_ms`, `until`, `signal` \
         and `signals`, or only `require`. A wait for a signal may have `within_ms` or `until` as \
         its timeout. Waits may share a signal only if the first can end without it, and the \
         second comes after it. A delivery may have `delay_ms` or `until`, and a step may have \
         `reply_within_ms`."
        "Use the fields that the message names.";
    BAD_TIME "bad_time" 422 "A time or duration is invalid"
        "`until` is not an RFC 3339 time with a zone, is in the past, or is more than 366 days \
         ahead; or a duration is out of range. A time from an output is checked when the branch \
         starts; if that time has passed, the wait ends immediately."
        "Give a time within the next 366 days, as `YYYY-MM-DDThh:mm:ss+02:00` or with `Z`.";
    BAD_EXPRESSION "bad_expression" 422 "A condition is invalid"
        "`if`, `require`, `accept` or `for_each` is not a CEL expression, exceeds the limits on \
         expressions, or fails with this input or signal."
        "Correct the expression at the position that the message names.";
    BAD_LIST "bad_list" 422 "`for_each` is invalid"
        "`for_each` does not give a list of at most 2000 items and 1 MiB, an item lacks a value \
         that a call uses, or the branch cannot have items. Nothing was run."
        "Correct the item or the field that the message names, or split the list among several \
         transactions.";
    BAD_NO_RETURN "bad_no_return" 422 "The point of no return is invalid"
        "Only one step of a transaction may have `no_return`, and that step must have no `undo`. \
         The transaction may have no branch that prepares, because its vote could still cause an \
         abort."
        "Mark one step, and use SQL steps or deliveries in place of branches that prepare.";
    UNKNOWN_SIGNAL "unknown_signal" 400 "The transaction has no wait for this signal"
        "No branch has this name in `signal`. The message lists the valid names. The signal was \
         not stored."
        "Send one of these names. In an open transaction, add the wait first.";
    TOO_LATE "too_late" 409 "The request came too late"
        "The wait has timed out or was skipped, the transaction is aborted, or the delivery may \
         already have been sent. The message says which. The request has no effect on the \
         transaction."
        "Do not send it again. If it reports a completed action, such as a payment, reverse that \
         action yourself.";
    WAIT_TIMEOUT "wait_timeout" 409 "A signal did not arrive in time"
        "A wait timed out before its signal arrived. The steps before it are undone."
        "Handle it as a business rejection, or give the wait `on_timeout: continue`.";
    REPLY_TIMEOUT "reply_timeout" 409 "A service did not reply in time"
        "The service accepted a step with 202, and sent no reply within `reply_within_ms`. The \
         step's outcome is unknown, so it is undone."
        "See the service's log. Send it again" [new_gid] ", perhaps with a longer timeout.";
    LIST_FAILED "list_failed" 409 "The list of `for_each` cannot be used"
        "When the branch was due to start, `for_each` failed, did not give a list of at most 2000 \
         items and 1 MiB, or gave an item that lacks a value which a call uses. No item was called."
        "Correct the expression or the call that the message names.";
    REQUIRE_FAILED "require_failed" 409 "A requirement is not met"
        "A branch's `require` was false when the branch was due to start. The message is its \
         `reason` if it has one, and otherwise the expression."
        "Handle it as a business rejection.";
    TEST_CLOCK_OFF "test_clock_off" 409 "The node has no test clock"
        "Only a node that was started with `--test-clock` lets callers move its clock. Nothing has \
         changed."
        "In tests, start the node with `handfast serve --test-clock`. Never do so in production.";
    STEP_BARRED "step_barred" 409 "The step can no longer run"
        "The undo of a SQL step arrived before the step, or has already run. The step's statements \
         were not run."
        "Send it again" [new_gid] ".";
}
