//! The text output of `handfast saga`.

use std::fmt::Write as _;

use handfast_client::wire::{
    Branch, Call, FindingLevel, Saga, SagaDefinition, SagaFinding, SagaLine,
};
use handfast_saga::{
    Order,
    words::{kind_of, line_of, notes_of, wait_of},
};

use crate::{
    cmd::tx::labels_text,
    output::{clean, relative, table, utc},
};

pub fn lines(sagas: &[SagaLine], now_ms: u64) -> String {
    let row = |line: &SagaLine| {
        let version = line.versions.last().map(u32::to_string).unwrap_or_default();
        vec![
            line.name.clone(),
            version,
            line.versions.len().to_string(),
            relative(line.applied_at_ms, now_ms),
            line.description.clone(),
        ]
    };
    let head = ["NAME", "VERSION", "KEPT", "APPLIED", "DESCRIPTION"];
    table(&head, &sagas.iter().map(row).collect::<Vec<_>>())
}

pub fn applied(saga: &Saga) -> String {
    let SagaDefinition { name, version, .. } = &saga.definition;
    format!("{name} {version} is stored\n{}", findings(&saga.findings))
}

pub fn saga(saga: &Saga) -> String {
    let SagaDefinition {
        name, version, description, timeout_ms, deadline_ms, locks, branches, ..
    } = &saga.definition;
    let mut text = format!("{name} {version}  {}\n\n", clean(description));
    let _ = writeln!(text, "  Applied {}", utc(saga.applied_at_ms));
    for (what, ms) in [("Votes within", timeout_ms), ("Decided within", deadline_ms)] {
        if let Some(ms) = ms {
            let _ = writeln!(text, "  {what} {ms} ms");
        }
    }
    let SagaDefinition { timeout, deadline, .. } = &saga.definition;
    for (what, written) in [("Votes within", timeout), ("Decided within", deadline)] {
        let _ =
            written.iter().try_for_each(|written| writeln!(text, "  {what} {}", clean(written)));
    }
    if saga.definition.isolation.is_some() {
        text.push_str("  Its runs are serializable; their steps and deliveries are not isolated\n");
    }
    if !locks.is_empty() {
        let _ = writeln!(text, "  Holds the locks {}", clean(&locks.join(", ")));
    }
    if let Some(queue) = &saga.definition.queue {
        let runs =
            queue.concurrency.map_or("any number".into(), |count| format!("at most {count}"));
        let key = queue.key.as_ref().map(|key| format!(" for each {}", clean(key)));
        let _ = writeln!(text, "  Queue: {runs} at once{}", key.unwrap_or_default());
    }
    if !saga.definition.labels.is_empty() {
        let _ = writeln!(text, "  Labels: {}", labels_text(&saga.definition.labels));
    }
    for (step, options) in saga.definition.defaults.iter().flat_map(|defaults| &defaults.steps) {
        let Some(limit) = &options.limit else { continue };
        let at_once = limit.concurrency.map(|count| format!("{count} at once"));
        let limits = Vec::from_iter(at_once.into_iter().chain(limit.rate.clone())).join(" and ");
        let _ = writeln!(text, "  The calls of {} are limited to {}", clean(step), clean(&limits));
    }
    let _ = writeln!(text, "  Its runs: handfast tx ls --saga {name}");
    text.push('\n');
    text.push_str(&branch_table(branches));
    text.push_str(&notes(branches));
    if !saga.findings.is_empty() {
        text.push('\n');
        text.push_str(&findings(&saga.findings));
    }
    text
}

fn branch_table(branches: &[Branch]) -> String {
    let order = Order::of(branches).ok();
    let call = |call: &Option<Call>| call.as_ref().map(line_of);
    let row = |(index, branch): (usize, &Branch)| {
        let near = order.iter().flat_map(|order| order.right_before(index));
        let after: Vec<_> = near.map(|at| branches[at].name.as_str()).collect();
        let work = call(&branch.act)
            .or_else(|| call(&branch.attempt))
            .or_else(|| wait_of(branch))
            .or_else(|| branch.message.as_ref().map(handfast_saga::words::message_line))
            .or_else(|| Some(branch.sql.as_ref()?.first()?.0.clone()))
            .unwrap_or_default();
        vec![
            branch.name.clone(),
            kind_of(branch).into(),
            branch.resource.clone(),
            after.join(", "),
            work,
            call(&branch.undo).or_else(|| call(&branch.cancel)).unwrap_or_default(),
        ]
    };
    let head = ["BRANCH", "KIND", "RESOURCE", "AFTER", "WORK", "UNDO"];
    table(&head, &branches.iter().enumerate().map(row).collect::<Vec<_>>())
}

/// Conditions and delays, which are too long for the table.
fn notes(branches: &[Branch]) -> String {
    let mut text = String::new();
    for branch in branches {
        for note in notes_of(branch) {
            let _ = writeln!(text, "  {}: {}", branch.name, clean(&note));
        }
    }
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// The findings of lint about a file.
pub fn verdict(file: &str, found: &[SagaFinding]) -> String {
    let count = |level| found.iter().filter(|finding| finding.level == level).count();
    let (errors, warnings) = (count(FindingLevel::Error), count(FindingLevel::Warning));
    format!("{file}: {errors} errors, {warnings} warnings\n{}", findings(found))
}

pub fn findings(findings: &[SagaFinding]) -> String {
    let mut text = String::new();
    for SagaFinding { level, code, branch, message, better } in findings {
        let level = match level {
            FindingLevel::Ok => "ok",
            FindingLevel::Warning => "warning",
            FindingLevel::Error => "error",
        };
        let branch = branch.as_ref().map(|branch| format!("{branch}: ")).unwrap_or_default();
        let line = clean(&format!("{branch}{message}"));
        let _ = writeln!(text, "  {level:8} {line} [{code}]");
        if !better.is_empty() {
            let _ = writeln!(text, "           better: {}", clean(better));
        }
    }
    text
}
