//! Checks a definition.

mod action;
mod paths;

use std::collections::BTreeSet;

use handfast_saga::{WAIT_MS_MAX, span};
use handfast_wire::{FindingLevel, FlowDefinition, FlowExpectation, SagaFinding};

use crate::{DEFINITION_BYTES_MAX, TEXT_BYTES_MAX, TYPES_MAX, definition::listed, types};

const NAME_BYTES_MAX: usize = 64;

/// Everything that is wrong with a definition or doubtful in it, errors first. `branch` is the type
/// that a finding is about. Only a node can check whether the saga or resource of `on_overdue`
/// exists.
pub fn lint(definition: &FlowDefinition) -> Vec<SagaFinding> {
    // What follows takes the limits for granted, and repeats types in its messages.
    if let Some(finding) = size(definition).or_else(|| spelling(definition)) {
        return vec![finding];
    }
    let mut findings = Vec::from_iter(name("flow", &definition.flow));
    findings.extend(definition.expect.iter().flat_map(|(kind, it)| expectation(kind, it)));
    findings.extend(ends(definition));
    findings.extend(definition.on_overdue.iter().flat_map(action::check));
    findings.extend(starts_again(definition));
    findings.extend(paths::check(definition));
    findings.sort_by_key(|finding| finding.level != FindingLevel::Error);
    findings
}

fn error(code: &str, kind: Option<&str>, message: String, better: &str) -> SagaFinding {
    let (code, branch, better) = (code.into(), kind.map(Into::into), better.into());
    SagaFinding { level: FindingLevel::Error, code, branch, message, better }
}

/// The text among `known` that `text` may be a misspelling of.
fn nearest<'a>(text: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = text.to_lowercase();
    let distance = |other: &'a str| (strsim::osa_distance(&lower, &other.to_lowercase()), other);
    // The distance takes time by the product of both lengths.
    let is_short = |other: &&str| text.len().max(other.len()) <= 256;
    let (distance, other) = known.into_iter().filter(is_short).map(distance).min()?;
    (distance <= (text.len() / 3).min(2)).then_some(other)
}

fn size(definition: &FlowDefinition) -> Option<SagaFinding> {
    let kinds = types(definition).len();
    let bytes = serde_json::to_vec(definition).map_or(0, |json| json.len());
    let message = if kinds > TYPES_MAX {
        format!("the flow names {kinds} types; the limit is {TYPES_MAX}")
    } else if bytes > DEFINITION_BYTES_MAX {
        format!("the definition has {bytes} bytes as JSON; the limit is {DEFINITION_BYTES_MAX}")
    } else {
        return None;
    };
    Some(error("too_large", None, message, "Make it smaller, or split it into several flows."))
}

fn spelling(definition: &FlowDefinition) -> Option<SagaFinding> {
    let is_bad = |kind: &&str| {
        !(1..=TEXT_BYTES_MAX).contains(&kind.len()) || kind.contains(char::is_control)
    };
    let kind = types(definition).into_iter().find(is_bad)?;
    let better = format!("A type has 1 to {TEXT_BYTES_MAX} bytes, and no control characters.");
    Some(error("bad_type", None, format!("{} is no type", quoted(kind)), &better))
}

fn quoted(text: &str) -> String {
    let shown = &text[..text.floor_char_boundary(NAME_BYTES_MAX)];
    format!("{shown:?}{}", if shown.len() < text.len() { "…" } else { "" })
}

fn name(field: &str, name: &str) -> Option<SagaFinding> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    // Clients remove `.` and `..` from a path.
    let is_good = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(is_allowed)
        && !matches!(name, "." | "..");
    let better = format!("A name has 1 to {NAME_BYTES_MAX} letters, digits and `. _ -`.");
    let message = format!("`{field}` cannot be {}", quoted(name));
    (!is_good).then(|| error("bad_name", None, message, &better))
}

fn expectation(kind: &str, expectation: &FlowExpectation) -> Vec<SagaFinding> {
    let mut findings = Vec::new();
    let mut wrong = |code, what: &str, better: &str| {
        findings.push(error(code, Some(kind), format!("`expect.{kind}` {what}"), better));
    };
    let either = "Give `one_of` if one of the types is enough, or `all_of` if each is needed.";
    match (expectation.one_of.is_empty(), expectation.all_of.is_empty()) {
        (true, true) => wrong("bad_expectation", "lists no type", either),
        (false, false) => wrong("bad_expectation", "has both `one_of` and `all_of`", either),
        _ => {}
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = listed(expectation).1.iter().find(|next| !seen.insert(*next)) {
        let better = "List it once. A flow does not count events.";
        wrong("bad_expectation", &format!("lists {twice} twice"), better);
    }
    let range = format!("Give the longest time that is normal, 1 ms to {}.", span(WAIT_MS_MAX));
    match expectation.within_ms {
        None => wrong("no_deadline", "has no `within_ms`, so it could never be overdue", &range),
        Some(1..=WAIT_MS_MAX) => {}
        Some(ms) => wrong("bad_deadline", &format!("has a `within_ms` of {ms}"), &range),
    }
    findings
}

fn starts_again(FlowDefinition { start, on_overdue, .. }: &FlowDefinition) -> Option<SagaFinding> {
    on_overdue.as_ref()?.message.as_ref().filter(|message| message.kind == *start)?;
    let message = format!("`on_overdue` publishes {start}, which starts the flow");
    let better = "Publish another type. Services would do their work again, and the event joins \
                  the overdue run instead of beginning a new one.";
    let finding = error("starts_again", Some(start), message, better);
    Some(SagaFinding { level: FindingLevel::Warning, ..finding })
}

fn ends(FlowDefinition { completed, compensated, .. }: &FlowDefinition) -> Vec<SagaFinding> {
    if completed.is_empty() && compensated.is_empty() {
        let better = "List the types that end a run in `completed` and `compensated`.";
        return vec![error("no_end", None, "no type ends the flow".into(), better)];
    }
    let undone: BTreeSet<_> = compensated.iter().collect();
    let both: BTreeSet<_> = completed.iter().filter(|kind| undone.contains(kind)).collect();
    let finding = |kind: &String| {
        let message = format!("{kind} is in both `completed` and `compensated`");
        error("two_ends", Some(kind), message, "Keep it in one of them.")
    };
    both.into_iter().map(finding).collect()
}
