//! Checks where the expectations lead. There are few types, so recursion is safe.

use std::collections::BTreeSet;

use handfast_wire::{FindingLevel, FlowDefinition, FlowMode, SagaFinding};

use super::{error, nearest};
use crate::{definition::listed, types};

type Kinds<'a> = BTreeSet<&'a str>;

pub(super) fn check(definition: &FlowDefinition) -> Vec<SagaFinding> {
    let mut search = Search { definition, path: vec![], seen: Kinds::new(), cycles: vec![] };
    search.visit(&definition.start);
    let reached = search.seen.clone();
    definition.expect.keys().for_each(|kind| search.visit(kind));
    let mut findings = search.cycles;

    let ends = || definition.completed.iter().chain(&definition.compensated);
    for kind in types(definition).into_iter().filter(|kind| !reached.contains(kind)) {
        let better = match nearest(kind, reached.iter().copied()) {
            Some(near) => format!("Is {near} meant?"),
            None => "Expect it after another type, unless it can arrive on its own.".into(),
        };
        let message = format!("nothing leads from {} to {kind}", definition.start);
        findings.push(warning("unreachable", kind, message, &better));
    }
    if ends().next().is_some() {
        let mut stuck = Kinds::new();
        let sure = sure_to_end(definition, ends().map(String::as_str).collect());
        descend(definition, &definition.start, &sure, &mut stuck);
        for kind in stuck.into_iter().filter(|kind| !definition.expect.contains_key(*kind)) {
            let message = format!("after {kind} a run can stay open, and is never overdue");
            let better = "Say in `expect` what must follow, or list it as an end.";
            findings.push(warning("dead_end", kind, message, better));
        }
    }
    findings
}

fn warning(code: &str, kind: &str, message: String, better: &str) -> SagaFinding {
    SagaFinding { level: FindingLevel::Warning, ..error(code, Some(kind), message, better) }
}

fn next<'a>(definition: &'a FlowDefinition, kind: &str) -> &'a [String] {
    definition.expect.get(kind).map_or(&[], |expectation| listed(expectation).1)
}

struct Search<'a> {
    definition: &'a FlowDefinition,
    path: Vec<&'a str>,
    seen: Kinds<'a>,
    /// At most one for each type that a cycle returns to.
    cycles: Vec<SagaFinding>,
}

impl<'a> Search<'a> {
    fn visit(&mut self, kind: &'a str) {
        if self.seen.insert(kind) {
            self.path.push(kind);
            next(self.definition, kind).iter().for_each(|next| self.visit(next));
            self.path.pop();
        } else if let Some(from) = self.path.iter().position(|before| *before == kind)
            && self.cycles.iter().all(|cycle| cycle.branch.as_deref() != Some(kind))
        {
            let message = format!("a cycle: {} → {kind}", self.path[from..].join(" → "));
            let better = "Services that follow it may never stop. End it with another type.";
            self.cycles.push(error("cycle", Some(kind), message, better));
        }
    }
}

/// Adds the types after which a run gets an end event, whichever way its expectations are met.
/// One way of an `all_of` is enough for that: a refund need not lead anywhere.
fn sure_to_end<'a>(definition: &'a FlowDefinition, mut sure: Kinds<'a>) -> Kinds<'a> {
    loop {
        let before = sure.len();
        for (kind, expectation) in &definition.expect {
            let is_sure = match listed(expectation) {
                (FlowMode::OneOf, next) => next.iter().all(|next| sure.contains(next.as_str())),
                (FlowMode::AllOf, next) => next.iter().any(|next| sure.contains(next.as_str())),
            };
            sure.extend(is_sure.then_some(kind.as_str()));
        }
        if sure.len() == before {
            return sure;
        }
    }
}

/// Collects the types that a run can reach without being sure to end.
fn descend<'a>(definition: &'a FlowDefinition, kind: &'a str, sure: &Kinds, to: &mut Kinds<'a>) {
    if !sure.contains(kind) && to.insert(kind) {
        next(definition, kind).iter().for_each(|next| descend(definition, next, sure, to));
    }
}
