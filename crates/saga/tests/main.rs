//! Definitions: read, checked, begun and drawn.
#![allow(clippy::unwrap_used)]

mod amounts;
mod begin;
mod bodies;
mod check;
mod defaults;
mod digits;
mod example;
mod expression;
mod fields;
mod graph;
mod intent;
mod labels;
mod lint;
mod lists;
mod lost;
mod messages;
mod order;
mod parse;
mod pauses;
mod responses;
mod schema;
mod template;
mod time;
mod waits;

use handfast_wire::{FindingLevel, SagaDefinition, SagaFinding};

/// The example of docs/reference/sagas.md.
fn example() -> SagaDefinition {
    handfast_saga::parse(&example::yaml()).unwrap()
}

/// A definition with these branches, in YAML's flow style.
fn saga(branches: &[&str]) -> SagaDefinition {
    let mut text =
        "name: s\nversion: 1\ntimeout_ms: 5000\ndeadline_ms: 86400000\nbranches: [\n".to_owned();
    for branch in branches {
        text.push_str(&format!("  {branch},\n"));
    }
    text.push(']');
    handfast_saga::parse(&text).unwrap_or_else(|e| panic!("{e}\n{text}"))
}

/// Code and branch of each finding; all of them must be of this level.
fn codes(findings: &[SagaFinding], level: FindingLevel) -> Vec<(&str, &str)> {
    assert!(findings.iter().all(|finding| finding.level == level), "{findings:?}");
    findings.iter().map(|f| (f.code.as_str(), f.branch.as_deref().unwrap_or(""))).collect()
}

/// Numbers that look random, and are the same in every run.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 24) % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len() as u64) as usize]
    }
}
