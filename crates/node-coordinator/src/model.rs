//! The coordinator's logic that needs no I/O. It checks requests and converts them into the core's
//! types, fills in the templates of calls, interprets the responses of services, and converts
//! states into the API's views. All other parts of the coordinator build on it. Since it is pure,
//! dry runs and `saga test` can use the same code as a real run.

mod attempts;
pub mod call_rules;
pub mod checks;
mod conditions;
mod convert;
mod decider;
pub(crate) mod digits;
mod filling;
pub(super) mod functions;
mod items;
mod marked_calls;
mod messages;
pub mod next_try;
pub(super) mod output_users;
mod records;
mod replies;
pub(super) mod requests;
mod responses;
mod start_chains;
pub mod start_deliveries;
pub(super) mod trace_id;
pub(super) mod unused_signals;
mod versioned_table;
pub(super) mod view;

pub use self::{
    attempts::CallKind,
    conditions::verdict,
    filling::{Filling, other_values},
    marked_calls::require_marks,
    messages::{NewOutput, messages_of},
    records::known_from,
    replies::{SERVICE_REFUSED, fault, refusal, reply_input, unfilled},
    requests::{Begin, Rejected, command_input},
    responses::Received,
};
pub(crate) use self::{
    attempts::{Attempt, Attempts},
    call_rules::KeyHash,
    conditions::is_over_before_turn,
    decider::Decider,
    marked_calls::needs_mark,
    messages::{Values, is_keyless, is_output_checked, is_wanted, publishes},
    records::{first_run_id, marked_run, parse_run, replay},
    replies::unasked,
    requests::{Present, WantedLocks, bad_query, check_outcome, reason_and_caller},
    responses::rules_of as response_rules,
    start_chains::has_waited_before,
    trace_id::is_made_for,
    versioned_table::{GROWTHS_MAX, VersionedTable},
};
