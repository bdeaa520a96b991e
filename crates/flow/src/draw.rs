//! Draws flows and runs as Mermaid flowcharts.

use handfast_saga::span;
use handfast_wire::{FlowDefinition, FlowMode, FlowRun};

use crate::{definition::listed, types};

/// A definition as a Mermaid flowchart. Arrows of `one_of` are dotted.
pub fn mermaid(definition: &FlowDefinition) -> String {
    let kinds: Vec<_> = types(definition).into_iter().collect();
    let node = |kind: &str| kinds.partition_point(|other| *other < kind);
    let mut lines = Vec::new();
    for (index, kind) in kinds.iter().enumerate() {
        let roles = [
            ("start", std::slice::from_ref(&definition.start)),
            ("completed", &definition.completed),
            ("compensated", &definition.compensated),
        ];
        lines.push(match roles.iter().find(|(_, kinds)| kinds.iter().any(|it| it == kind)) {
            Some((role, _)) => format!("t{index}([\"{}<br>{role}\"])", label(kind)),
            None => format!("t{index}[\"{}\"]", label(kind)),
        });
    }
    for (kind, expectation) in &definition.expect {
        let (mode, next) = listed(expectation);
        let arrow = if mode == FlowMode::OneOf && next.len() > 1 { "-.->" } else { "-->" };
        let within = expectation.within_ms.map(|ms| format!("|\"{}\"|", span(ms)));
        let from = format!("t{} {arrow}{}", node(kind), within.unwrap_or_default());
        lines.extend(next.iter().map(|next| format!("{from} t{}", node(next))));
    }
    flowchart(&lines)
}

/// A run as a Mermaid flowchart. Dotted arrows lead to what is missing.
pub fn mermaid_of_run(run: &FlowRun) -> String {
    let mut lines = Vec::new();
    for (index, event) in run.events.iter().enumerate() {
        let source = event.source.as_ref().map(|source| format!("<br>{}", label(source)));
        lines.push(format!("e{index}[\"{}{}\"]", label(&event.kind), source.unwrap_or_default()));
        lines.extend(event.cause.map(|cause| format!("e{cause} --> e{index}")));
    }
    for (index, expected) in run.expected.iter().enumerate() {
        let word = if expected.overdue { "overdue" } else { "expected" };
        let between = if expected.mode == FlowMode::OneOf { " or " } else { " and " };
        let missing = label(&expected.missing.join(between));
        lines.push(format!("m{index}([\"{missing}<br>{word}\"])"));
        lines.push(format!("e{} -.-> m{index}", expected.after));
    }
    flowchart(&lines)
}

fn flowchart(lines: &[String]) -> String {
    lines.iter().fold("flowchart TD\n".into(), |chart, line| chart + "  " + line + "\n")
}

/// A text that Mermaid reads neither as its own syntax nor as HTML.
fn label(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || " ._-/".contains(c);
    text.chars().map(|c| if is_plain(c) { c.into() } else { format!("#{};", c as u32) }).collect()
}
