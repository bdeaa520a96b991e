//! The lines of a timeline about waits, conditions and replies.

use chrono::{DateTime, SecondsFormat};
use handfast_core::transaction::Response;
use handfast_wire::{BranchKind, BranchView};

use crate::legacy::timeline_kind::{ACCEPTED_FOR_LATER, WAITS};

/// What happened, and its detail.
pub(super) type Said = (&'static str, String);

/// A branch's turn has come, and its rules let it go on.
pub(super) fn reached(branch: &BranchView) -> Said {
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
pub(super) fn skipped(branch: &BranchView, cancelled: Option<String>) -> Said {
    match (cancelled, &branch.only_if) {
        (Some(note), _) => ("cancelled", note),
        (None, only_if) => {
            ("skipped", only_if.as_ref().map(|it| format!("false: {it}")).unwrap_or_default())
        }
    }
}

pub(super) fn waiting(branch: &BranchView, undo: bool, until_ms: Option<u64>) -> Said {
    let until = until_ms.and_then(|ms| DateTime::from_timestamp_millis(ms.try_into().ok()?));
    let until = until.map(|at| format!("until {}", at.to_rfc3339_opts(SecondsFormat::Secs, true)));
    let until = until.unwrap_or_else(|| "without a timeout".into());
    match &branch.signal {
        Some(signal) => (WAITS, format!("for the signal {signal}, {until}")),
        None if branch.wait || branch.kind == BranchKind::Deliver => (WAITS, until),
        None => (ACCEPTED_FOR_LATER, format!("its {} gets a reply, {until}", call(undo))),
    }
}

/// `refused` is the message of a refusal.
pub(super) fn replied(undo: bool, refused: Option<String>, late: bool) -> Said {
    let result = refused.map_or("is done".into(), |why| format!("is refused: {why}"));
    (if late { "replied too late" } else { "replied" }, format!("its {} {result}", call(undo)))
}

pub(super) fn responded(Response { status, rule, begins_polling, .. }: Response) -> Said {
    let rule = rule.map(|rule| format!(", which matches `{rule}`")).unwrap_or_default();
    let polled = if begins_polling { "; its result is polled" } else { "" };
    ("responded", format!("{status}{rule}{polled}"))
}

fn call(undo: bool) -> &'static str {
    if undo { "undo" } else { "do" }
}
