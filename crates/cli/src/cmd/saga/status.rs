//! The text output of `handfast saga status`.

use std::fmt::Write as _;

use handfast_client::wire::{
    BranchRuns, FailingStep, RunFailure, RunsWindow, SagaRuns, VersionRuns,
};

use super::pending_starts;
use crate::{
    cmd::tx::step_name,
    output::{table, utc},
};

/// Shows the last version, and each other one that has runs or pending starts.
pub fn text(runs: &SagaRuns) -> String {
    let mut text = String::new();
    for what in &runs.unchecked {
        let _ = writeln!(text, "Not counted: {}\n", crate::output::clean(what));
    }
    for (age, version) in runs.versions.iter().rev().enumerate() {
        let VersionRuns { version: number, open, stuck, committed, aborted, mixed, .. } = version;
        let starts = runs.pending_starts.iter().find(|starts| starts.version == *number);
        if age > 0 && open + committed + aborted + mixed == 0 && starts.is_none() {
            continue;
        }
        let _ = write!(text, "{} {number}: {open} open, {stuck} of them stuck", runs.name);
        let _ = match version.waiting {
            0 => writeln!(text),
            waiting => writeln!(text, ", {waiting} waiting"),
        };
        if let Some(starts) = starts {
            let _ = writeln!(text, "Pending starts: {}", pending_starts::line(&runs.name, starts));
        }
        let _ = writeln!(text, "Decided: {committed} commit, {aborted} abort, {mixed} mixed\n");
        let _ = writeln!(text, "{}", branches(&version.branches));
        if !version.failures.is_empty() {
            let _ = writeln!(text, "{}", failures(&version.failures));
        }
    }
    let RunsWindow { runs: count, since_ms, complete, .. } = runs.window;
    let since = since_ms.map(|at| format!(", since {}", utc(at))).unwrap_or_default();
    let which = if complete { "all" } else { "the last" };
    let _ = writeln!(text, "Decided runs that are counted: {which} {count}{since}");
    if !runs.failing_steps.is_empty() {
        text.push_str("\nAmong the last runs that had a failure:\n");
        text.push_str(&failing_steps(&runs.failing_steps));
    }
    text
}

fn failing_steps(steps: &[FailingStep]) -> String {
    let row = |step: &FailingStep| {
        let last = &step.last_failure;
        vec![
            step_name(&last.branch, &last.verb, last.function.as_deref()),
            step.version.to_string(),
            step.runs.to_string(),
            step.failed_attempts.to_string(),
            step.gid.clone(),
            last.message.clone(),
        ]
    };
    let head = ["STEP", "VERSION", "RUNS", "FAILURES", "NEWEST", "MESSAGE"];
    table(&head, &steps.iter().map(row).collect::<Vec<_>>())
}

fn branches(branches: &[BranchRuns]) -> String {
    // The last count is shown only if a run waits.
    let shown = if branches.iter().all(|branch| branch.waiting.is_empty()) { 3 } else { 4 };
    let row = |BranchRuns { name, doing, undoing, stuck, waiting }: &BranchRuns| {
        let examples = [stuck, undoing, doing, waiting];
        let example = examples.into_iter().find_map(|runs| runs.gids.first());
        let counts = [doing, undoing, stuck, waiting].map(|runs| runs.count.to_string());
        [&[name.clone()][..], &counts[..shown], &[example.cloned().unwrap_or_default()]].concat()
    };
    let counts = ["DOING", "UNDOING", "STUCK", "WAITING"];
    let head = [&["BRANCH"], &counts[..shown], &["FOR EXAMPLE"]].concat();
    table(&head, &branches.iter().map(row).collect::<Vec<_>>())
}

fn failures(failures: &[RunFailure]) -> String {
    let row = |RunFailure { branch, code, message, runs }: &RunFailure| {
        let place = branch.clone().unwrap_or_else(|| "-".into());
        let newest = runs.gids.first().cloned().unwrap_or_default();
        vec![place, runs.count.to_string(), code.clone(), newest, message.clone()]
    };
    let head = ["FAILED AT", "RUNS", "CODE", "NEWEST", "MESSAGE"];
    table(&head, &failures.iter().map(row).collect::<Vec<_>>())
}
