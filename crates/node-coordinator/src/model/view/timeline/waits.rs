//! Words the timeline's lines about waits, signals, conditions and the responses of services. These
//! records are terse, and their meaning depends on the rules of their branch: the same record may
//! mean a timer, a signal, or a reply that comes later. `timeline.rs` calls `describe` for each of
//! them.

use chrono::{DateTime, SecondsFormat};
use handfast_core::transaction::{Record, Response};
use handfast_node_base::platform::stored_texts::timeline_kind::{
    ACCEPTED_FOR_LATER, SIGNAL, WAITS,
};
use handfast_wire::{BranchKind, BranchView};

use super::bounded;
use crate::model::{functions::UNDO_BEFORE_FALLBACK, replies::refusal_text};

/// What happened, and its detail.
pub(super) type KindAndDetail = (&'static str, String);

/// What a record about the rules of a branch means; nothing for any other record.
pub(super) fn describe(branch: &BranchView, record: Record) -> KindAndDetail {
    match record {
        Record::Reached { .. } => reached(branch),
        Record::Skipped { cancelled, .. } => skipped(branch, cancelled),
        Record::Waiting { undo, until_ms, .. } => waiting(branch, undo, until_ms),
        Record::TimedOut { .. } => ("timed out", String::new()),
        Record::Signalled { data, .. } => (SIGNAL, bounded(data.0)),
        Record::Replied { undo, refused, late, .. } => replied(undo, refused.map(bounded), late),
        Record::Returned { output, .. } => ("returned", bounded(output.0)),
        Record::Responded { response, .. } => responded(response),
        Record::Refused { code, message, .. } => {
            ("refused", bounded(refusal_text(&code, &message)))
        }
        Record::Rescheduled { until_ms, reason, .. } => rescheduled(until_ms, &reason),
        _ => KindAndDetail::default(),
    }
}

/// A branch's turn has come, and its rules let it go on.
fn reached(branch: &BranchView) -> KindAndDetail {
    let conditions = [&branch.only_if, &branch.require].into_iter().flatten();
    let conditions = conditions.map(String::as_str).collect::<Vec<_>>().join("; ");
    match branch.kind {
        _ if branch.no_return => (
            "point of no return",
            "from here on, only a refusal of this step aborts the transaction".into(),
        ),
        BranchKind::Deliver => ("due", conditions),
        BranchKind::Step | BranchKind::Prepare => ("conditions hold", conditions),
    }
}

/// `cancelled` is the note of a cancellation.
fn skipped(branch: &BranchView, cancelled: Option<String>) -> KindAndDetail {
    match (cancelled, &branch.only_if) {
        (Some(note), _) => ("cancelled", note),
        (None, only_if) => {
            ("skipped", only_if.as_ref().map(|it| format!("false: {it}")).unwrap_or_default())
        }
    }
}

fn waiting(branch: &BranchView, undo: bool, until_ms: Option<u64>) -> KindAndDetail {
    let until = until(until_ms);
    match &branch.signal {
        Some(_) if !branch.signals.is_empty() => {
            (WAITS, format!("for the signal {}, {until}", branch.signals.join(" or ")))
        }
        Some(signal) => (WAITS, format!("for the signal {signal}, {until}")),
        None if branch.wait || branch.kind == BranchKind::Deliver => (WAITS, until),
        None => (ACCEPTED_FOR_LATER, format!("its {} gets a reply, {until}", call(undo))),
    }
}

fn rescheduled(until_ms: u64, reason: &str) -> KindAndDetail {
    ("rescheduled", format!("{}: {reason}", until(Some(until_ms))))
}

fn until(at_ms: Option<u64>) -> String {
    let at = at_ms.and_then(|ms| DateTime::from_timestamp_millis(ms.try_into().ok()?));
    let until = at.map(|at| format!("until {}", at.to_rfc3339_opts(SecondsFormat::Secs, true)));
    until.unwrap_or_else(|| "without a timeout".into())
}

/// `refused` is the message of a refusal.
fn replied(undo: bool, refused: Option<String>, late: bool) -> KindAndDetail {
    let result = refused.map_or("is done".into(), |why| format!("is refused: {why}"));
    (if late { "replied too late" } else { "replied" }, format!("its {} {result}", call(undo)))
}

fn responded(Response { status, rule, values, begins_polling, .. }: Response) -> KindAndDetail {
    if values.0 == UNDO_BEFORE_FALLBACK {
        return ("responded", "with a refusal; it is undone before the run goes on".into());
    }
    let rule = rule.map(|rule| format!(", which matches `{rule}`")).unwrap_or_default();
    let polled = if begins_polling { "; its result is polled" } else { "" };
    ("responded", format!("{status}{rule}{polled}"))
}

fn call(undo: bool) -> &'static str {
    if undo { "undo" } else { "do" }
}
