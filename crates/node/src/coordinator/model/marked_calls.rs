//! Calls of a saga's functions, whose responses count only with the mark of their SDK.

use handfast_core::{
    plan::{Call, Responses},
    work::Work,
};

use super::requests::Begin;

/// The rule in `retry` that says so. As a rule it needs no field in the log, and a node of an
/// earlier release that takes the run over evaluates it, with nearly the same result.
const UNMARKED: &str = "status > 0 && !('handfast-answer' in headers)";

/// Requires the mark for all calls of a run whose path begins with `route`.
pub(crate) fn require_marks(begin: &mut Begin, route: &str) {
    for branch in &mut begin.branches {
        let Work::Calls(calls) = &mut branch.planned.work else { continue };
        let all = [&mut calls.act].into_iter().chain(&mut calls.undo);
        for Call { responses, .. } in all.filter(|call| call.path.starts_with(route)) {
            responses.get_or_insert_default().retry.push(UNMARKED.into());
        }
    }
}

/// Whether a call with these rules needs the mark.
pub(crate) fn needs_mark(rules: &Responses) -> bool {
    rules.retry.iter().any(|rule| rule == UNMARKED)
}

/// A call that an edit has replaced needs the mark if it still goes to a function of the same saga.
/// New rules must not drop the mark, and any other route cannot give one.
pub(super) fn keep_mark(new: &mut Call, old: &Call) {
    if !old.responses.as_deref().is_some_and(needs_mark) {
        return;
    }
    // The old path is `PREFIX/SAGA/VERSION/STEP`.
    let saga = old.path.rsplitn(3, '/').last().unwrap_or_default();
    let rules = new.responses.get_or_insert_default();
    rules.retry.retain(|rule| rule != UNMARKED);
    if new.path.strip_prefix(saga).is_some_and(|rest| rest.starts_with('/')) {
        rules.retry.push(UNMARKED.into());
    }
    new.responses.take_if(|rules| **rules == Responses::default());
}
