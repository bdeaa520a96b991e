//! Builds the lines of a list of transactions, one for each transaction, for `page.rs`.
//!
//! A line comes from a state machine in memory, or from the log's index. The index has a label of
//! words for each transaction: its resources, and words that begin with `!` for other facts, such
//! as `!stuck` and `!saga=order@3`. Parsing these words spares a list from reading the records of
//! most transactions.

use handfast_core::{
    labels,
    transaction::{Known, Live, Saved, Voting},
};
use handfast_log::{Line, LogReader};
use handfast_node_base::platform::scope::Scope;
use handfast_runtime::now_ms;
use handfast_wire as wire;

use crate::model::view::{WAITING, details::recorded_steps, rules, state, stuck, voting_state};

/// The beginning of the saga's part of a label.
pub(super) const SAGA: &str = "!saga=";

pub(super) fn saga_of(voting: &Voting) -> Option<&String> {
    voting.plan.as_ref()?.terms.saga.as_ref()
}

pub(super) fn voting_line(
    gid: &str,
    voting: &Voting,
    since_ms: Option<u64>,
) -> wire::TransactionLine {
    let changed_at_ms = since_ms.unwrap_or_else(now_ms);
    let mut line = wire::TransactionLine::new(gid.into(), voting_state(voting), changed_at_ms);
    line.resources.extend(voting.branches.iter().map(|voter| voter.resource.clone()));
    line.resources.sort_unstable();
    line.resources.dedup();
    line.saga = saga_of(voting).cloned();
    line
}

/// The saga of a line, with its version.
pub(super) fn saga_in(line: &Line) -> Option<&str> {
    line.label.split(' ').find_map(|word| word.strip_prefix(SAGA))
}

pub(crate) fn is_in_scope(line: &Line, scope: &Scope) -> bool {
    let words = || line.label.split(' ');
    let is_joined = |it| words().any(|word| word.strip_prefix(Known::JOINED) == Some(it));
    let resources = words().filter(|word| !word.starts_with('!') && !is_joined(*word));
    scope.has_transaction(&line.name, saga_in(line), resources)
}

/// Builds a line from the log's index. It gets its steps only if the transaction's records must be
/// read anyway.
pub(super) fn recorded_line(
    reader: &dyn LogReader,
    line: Line,
    has_steps: bool,
) -> wire::TransactionLine {
    let words: Vec<&str> = line.label.split(' ').collect();
    let resources = words.iter().filter(|word| !word.starts_with('!'));
    let is_stuck = words.contains(&"!stuck");
    let has_more = is_stuck || line.state.ends_with(WAITING);
    let saved = if has_more { recorded(reader, &line.name) } else { Saved::default() };
    let saga = saga_in(&line).map(String::from);
    let mut listed = wire::TransactionLine::new(line.name, state(&line.state), line.changed_at_ms);
    listed.saga = saga;
    listed.resources.extend(resources.map(|word| (*word).into()));
    listed.labels.extend(words.iter().copied().filter_map(labels::parse));
    listed.restarted = words.contains(&Known::RESTARTED);
    listed.stuck = is_stuck;
    if let Some(known) = &saved.known {
        listed.stuck_at = stuck::stuck_at(known, &Live::default());
        listed.waiting = rules::waiting(known);
        listed.queued = rules::queued_run(known);
    }
    if has_steps {
        listed.steps = recorded_steps(&saved);
    }
    listed
}

/// A transaction's state, replayed from the log. It is empty if the records cannot be read: the
/// list then still shows the other transactions.
pub(super) fn recorded(reader: &dyn LogReader, gid: &str) -> Saved {
    stuck::saved(&reader.stream(gid).unwrap_or_default())
}

pub(crate) fn page_of(
    lines: Vec<wire::TransactionLine>,
    next: Option<String>,
) -> wire::TransactionPage {
    let mut page = wire::TransactionPage::default();
    page.transactions = lines;
    page.next = next;
    page
}
