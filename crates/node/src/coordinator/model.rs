//! The types of requests, their checks, and the views of transactions. Nothing here does I/O.

mod attempts;
pub mod checks;
mod conditions;
mod convert;
mod decider;
mod filling;
pub(super) mod functions;
mod growing;
mod items;
mod marked_calls;
mod messages;
pub(crate) mod next_try;
mod records;
mod replies;
pub(super) mod requests;
mod responses;
pub(crate) mod starts;
pub(super) mod trace_id;
pub(super) mod view;

pub(crate) use self::{
    attempts::{Attempt, Attempts, CallKind},
    conditions::{is_over_before_turn, verdict},
    decider::Decider,
    filling::{Filling, other_values},
    growing::{GROWTHS_MAX, Growing},
    marked_calls::{needs_mark, require_marks},
    messages::{
        NewOutput, Values, is_keyless, is_output_checked, is_wanted, messages_of, publishes,
    },
    records::{first_run_id, known_from, marked_run, parse_run, replay},
    replies::{SERVICE_REFUSED, fault, refusal, reply_input, unasked, unfilled},
    requests::{
        Begin, Present, Rejected, WantedLocks, bad_query, check_outcome, command_input,
        reason_and_caller,
    },
    responses::{Received, rules_of as response_rules},
    trace_id::is_made_for,
};
