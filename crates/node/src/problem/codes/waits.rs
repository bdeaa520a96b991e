//! Codes of waits, conditions, replies and SQL steps.

use super::{Code, codes};

codes! {
    OF_WAITS:
    BAD_WAIT "bad_wait" 422 "The fields of a wait do not go together"
        "A wait has no `resource`, and one of `delay_ms`, `until` and `signal`, or only `require`. \
         A signal may have `within_ms` or `until` as its timeout, and its name is used by one wait \
         only. A delivery may have `delay_ms` or `until`, and a step `reply_within_ms`."
        "Give the fields that the message names.";
    BAD_TIME "bad_time" 422 "A time cannot be waited for"
        "`until` is not a time in RFC 3339 with its zone, is in the past, or is more than 366 days \
         away; or a duration is out of range. A time from an output is checked when the branch's \
         turn comes; if that one has passed, the wait ends at once."
        "Give a time within the next 366 days, as `YYYY-MM-DDThh:mm:ss+02:00` or with `Z`.";
    BAD_EXPRESSION "bad_expression" 422 "A condition cannot be used"
        "`if` or `require` is not an expression in CEL, or is beyond the limits of expressions, or \
         fails with this input."
        "Correct the expression at the place that the message names.";
    BAD_NO_RETURN "bad_no_return" 422 "The point of no return cannot be there"
        "One step of a transaction may have `no_return`, and it has no `undo`. No branch of that \
         transaction prepares, because its vote could still abort."
        "Mark one step, and use SQL steps or deliveries in place of branches that prepare.";
    UNKNOWN_SIGNAL "unknown_signal" 400 "The transaction has no wait for this signal"
        "No branch has this name in `signal`. The message lists the names. Nothing is kept."
        "Send one of these names. In an open transaction, add the wait first.";
    TOO_LATE "too_late" 409 "It comes too late"
        "The wait has timed out or was skipped, the transaction is aborted, or the delivery may \
         have left. The message says which. The transaction goes on without it."
        "Do not send it again. If it reports something that has happened, such as a payment, take \
         that back yourself.";
    WAIT_TIMEOUT "wait_timeout" 409 "A signal did not come in time"
        "The timeout of a wait was over before its signal came. The steps before it are undone."
        "Handle it as a no of the business, or give the wait `on_timeout: continue`.";
    REPLY_TIMEOUT "reply_timeout" 409 "A service did not reply in time"
        "It accepted a step with 202, and sent no reply within `reply_within_ms`. Whether the step \
         was done is not known, so it is undone."
        "See the service's log. Send it again under a new gid, perhaps with a longer time.";
    REQUIRE_FAILED "require_failed" 409 "A requirement is not met"
        "The `require` of a branch was false when its turn came. The message is its `reason`, or \
         else the expression."
        "Handle it as a no of the business.";
    TEST_CLOCK_OFF "test_clock_off" 409 "The node has no test clock"
        "Only a node that was started with `--test-clock` lets callers move its clock. Nothing has \
         changed."
        "In tests, start the node with `handfast serve --test-clock`. Never do so in production.";
    STEP_BARRED "step_barred" 409 "The step may not run any more"
        "The undo of a SQL step came first, or has run. Its statements were not run."
        "Send it again under a new gid.";
}
