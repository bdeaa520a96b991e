//! Labels, restarts, and the last failure of each step.

use std::fmt::Write as _;

use handfast_client::wire::{BranchState, Labels, State, StepFailure, Transaction};

use super::functions::stack_lines;
use crate::output::{clean, utc};

/// `customer=ann, region=eu`.
pub fn labels_text(labels: &Labels) -> String {
    let pairs: Vec<_> = labels.iter().map(|(name, text)| format!("{name}={text}")).collect();
    clean(&pairs.join(", "))
}

/// A call of a branch, for a table: `charge`, or `refund (compensation of charge)`.
pub fn step_name(branch: &str, verb: &str, function: Option<&str>) -> String {
    match (verb, function) {
        ("undo" | "cancel", Some(function)) => format!("{function} (compensation of {branch})"),
        ("undo" | "cancel", None) => format!("compensation of {branch}"),
        ("confirm" | "commit" | "abort", _) => format!("{verb} of {branch}"),
        _ => branch.into(),
    }
}

pub fn times(count: u32) -> String {
    if count == 1 { "once".into() } else { format!("{count} times") }
}

/// The labels, and the tries before and after this one.
pub fn lines(t: &Transaction) -> String {
    let mut text = String::new();
    if let Some(next) = &t.restarted_as {
        let _ = writeln!(text, "  It was RESTARTED as {next}: see `handfast tx show {next}`.");
    }
    if let Some(earlier) = &t.restart_of {
        let _ = writeln!(text, "  It is the restart of {earlier}.");
    }
    if let Some(parent) = &t.parent {
        let _ = writeln!(text, "  A step of {parent} has started it.");
    }
    if !t.labels.is_empty() {
        let _ = writeln!(text, "  Labels: {}", labels_text(&t.labels));
    }
    text
}

pub fn restart_hint(t: &Transaction) -> Option<String> {
    let applies = t.state == State::Aborted && t.saga.is_some() && t.restarted_as.is_none();
    (applies && !t.erased)
        .then(|| format!("  To run it again: `handfast tx restart {} --reason …`.\n", t.gid))
}

/// The last failure of each call. A stack that is in `elsewhere` is not repeated.
pub fn failures(t: &Transaction, failures: &[StepFailure], elsewhere: &str) -> String {
    let mut text = String::new();
    for failure in failures {
        let worker = failure.worker.as_ref().map(|name| format!(", on the worker {}", clean(name)));
        let _ = writeln!(
            text,
            "  {}{} failed {}, last at {}{}:\n    > {}",
            clean(&subject(failure)),
            present_state(t, failure),
            times(failure.failed_attempts),
            utc(failure.at_ms),
            worker.unwrap_or_default(),
            clean(&failure.message)
        );
        let stack = stack_lines(&failure.stack);
        if !elsewhere.contains(&stack) {
            text.push_str(&stack);
        }
    }
    text
}

fn subject(StepFailure { branch, verb, function, .. }: &StepFailure) -> String {
    match (verb.as_str(), function) {
        ("undo" | "cancel", Some(name)) => format!("The compensation `{name}` of `{branch}`"),
        ("undo" | "cancel", None) => format!("The compensation of `{branch}`"),
        ("do", _) => format!("The step `{branch}`"),
        ("deliver", _) => format!("The delivery `{branch}`"),
        _ => format!("The {verb} of `{branch}`"),
    }
}

fn present_state(t: &Transaction, failure: &StepFailure) -> &'static str {
    match t.branches.iter().find(|b| b.name == failure.branch) {
        _ if !failure.is_current => "",
        Some(b) if b.is_paused() => " is paused. It",
        Some(b) if b.state == BranchState::Stuck => " is stuck. It",
        _ => " is being retried. It",
    }
}
