//! Which tests of the server's API run again on a cluster, over PostgreSQL.

use super::job::Round;

/// The suite that has them.
pub const SUITE: &str = "server-tests";

/// Their modules.
pub const MODULES: [&str; 26] = [
    "api",
    "audit",
    "bulk",
    "calls",
    "deadlocks",
    "event_branches",
    "events",
    "fences",
    "foretold",
    "groups",
    "keys",
    "large_answers",
    "lock_client",
    "locks",
    "operate",
    "ordered",
    "protocols",
    "reservations",
    "responses",
    "sagas",
    "services",
    "sessions",
    "shown",
    "steps",
    "timeline",
    "workers",
];

/// The beginnings of the paths of tests that read or change the files of a data directory.
const ON_FILES: &[&str] = &[
    "audit::only_repairs_go_on_while_the_trail_cannot_be_written",
    "events::damage::",
    "workers::stops::a_run_that_has_ended_after_a_restore_keeps_no_lock_over_a_restart",
    "ordered::deliveries_that_are_retried_after_a_restore_keep_their_order",
    "sagas::restarts::causes::a_run_from_before_a_restore_is_left_out",
    "events::operate::the_node_gives_the_space_of_deleted_events_back",
    "api::a_damaged_transaction_does_not_stop_the_node",
    "events::operate::a_clock_that_was_ahead_is_reported_until_an_operator_resets_it",
    "events::operate::events_expire_by_when_they_were_appended",
    "events::personal::a_lost_key_does_not_pass_for_a_forgotten_one",
    "events::personal::forgetting_destroys_one_key_and_leaves_the_rest",
    "events::personal::the_events_beside_one_with_a_lost_key_can_be_read",
    "events::refusals::what_a_prepared_branch_relies_on_stays_until_it_ends",
    "events::schemas::events_whose_schema_is_lost_are_not_misread",
    "groups::a_damaged_event_that_is_not_for_the_group_holds_nobody_up",
    "groups::a_group_stops_just_before_an_event_that_it_cannot_hand_out_and_says_so",
    "groups::a_group_that_is_ahead_of_its_store_is_in_trouble",
    "groups::a_parked_stream_stops_before_a_damaged_event_and_skips_nothing",
    "groups::damage_in_an_event_that_is_handled_does_not_hold_up_its_parked_stream",
    "protocols::after_a_loss_of_the_log_the_members_tell_how_a_run_ended",
    "sagas::a_disk_that_does_not_take_it_is_no_bug",
    "sagas::erasure::no_file_has_the_text_of_an_erased_run",
    "sagas::outbox::restores::a_gap_in_the_copies_is_reported",
    "sagas::outbox::restores::rows_of_the_lost_period_are_listed_and_held",
    "sagas::outbox::bad_rows::rows_have_the_scope_of_the_tables_token",
    "sagas::slots::a_token_without_payloads_sees_no_key",
    "sagas::what_was_kept_without_limits_is_taken_again_and_runs",
    "services::after_a_restart_too_what_is_aborted_in_line_is_not_called",
    "sessions::leases::ending::a_decision_outlasts_a_start_with_other_names",
    "sessions::leases::ending::a_mark_that_another_database_lacks_proves_nothing",
    "sessions::tries::after_a_loss_the_marks_of_all_tries_count",
];

/// The same for tests that need their node in their own task: they read its log lines, or count on
/// a request, its body or its end having arrived at once, with no socket in between.
const IN_PROCESS: &[&str] = &[
    "api::a_panic_is_answered_as_unknown",
    "api::above_the_limit_requests_are_refused_at_once",
    // A standby refuses a token by itself.
    "audit::denials_are_listed_within_bounds_and_a_scope_sees_only_its_own",
    "bulk::all_pages_together_have_every_transaction_once",
    "events::followers::the_places_of_followers_are_limited",
    "events::followers::two_hundred_followers_get_all_events_and_free_their_places",
    "events::limits::a_long_search_ends_with_its_caller_or_with_the_node",
    "events::limits::long_bodies_wait_for_memory_and_short_ones_do_not",
    "events::limits::responses_that_nobody_reads_count_in_the_budget",
    "locks::waiters_are_served_in_order_and_a_gone_one_is_passed_over",
    "sagas::marks::the_node_warns_once_of_runs_that_do_not_require_the_marks_that_they_get",
    "services::a_step_that_waits_in_line_is_not_called_once_it_is_aborted",
    "services::no_more_calls_run_at_once_than_may",
    "api::a_resource_that_is_away_aborts_and_the_answer_never_changes",
    "steps::what_an_edit_carries_is_not_logged",
];

/// The same for tests that count on one node that has all transactions.
const NOT_SPREAD: &[&str] = &[
    // They need a node that has not heard of its resource yet, and the harness waits for shares.
    "calls::whether_a_node_is_ready_is_answered_at_once_though_a_resource_hangs",
    "locks::locks_of_a_transaction_that_never_was_are_free_after_a_restart",
    // A share knows who waits behind its deliveries only from its last read of the queue.
    "foretold::a_dry_run_tells_which_delivery_it_sets_free",
    // Each share has its own `open_max`, its own token, and its own pause after a 429.
    "responses::resources::a_service_that_fails_does_not_fill_the_node_for_others",
    "responses::resources::a_token_is_fetched_once_and_renewed_once_after_a_401",
    "responses::resources::an_abort_does_not_wait_for_its_step_that_another_calls_429_has_paused",
    // Each share has its own `waiting_max`, and counts a target's failures by itself.
    "responses::backlogs::at_waiting_max_only_new_work_for_the_backlog_is_refused",
    "sagas::outbox::bad_rows::a_full_node_leaves_rows_in_the_table",
    "sagas::outbox::outages::a_signal_passes_the_rows_that_wait_at_a_full_node",
    "responses::backlogs::bad_messages_at_both_ends_of_a_backlog_do_not_hold_it_back",
    // It asks the owner, and only the share that has found the branch is fenced.
    "sessions::strays::a_later_branch_of_a_node_stops_this_one",
];

/// Whether the test with this path runs again in a round on a cluster.
pub fn runs_in(round: Round, test: &str) -> bool {
    let is_among = |starts: &[&str]| starts.iter().any(|start| test.starts_with(start));
    test.split_once("::").is_some_and(|(module, _)| MODULES.contains(&module))
        && !is_among(ON_FILES)
        && !is_among(IN_PROCESS)
        && (round != Round::Spread || !is_among(NOT_SPREAD))
}
