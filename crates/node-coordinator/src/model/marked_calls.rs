//! Makes sure that the response to a saga's function comes from the SDK that ran it. The SDK
//! *marks* its responses with the header `Handfast-Answer`. A response without this mark may come
//! from a proxy or another route, so it must be retried, and count neither as done nor as refused.
//! The stored sagas add this requirement to a run's plan as a rule for responses, and edits keep
//! it.

use handfast_core::{
    plan::{Call, Responses},
    transaction::Known,
    work::Work,
};

use super::{checks::retry::yield_default_of_route, requests::Begin};

/// The rule in `retry` that requires the mark. As a rule it needs no field in the log, and a node
/// of an earlier release that takes the run over evaluates it, with nearly the same result. This
/// release checks the mark as it receives the response, and leaves the rule out.
pub(super) const UNMARKED: &str = "status > 0 && !('handfast-answer' in headers)";

/// The path of a function, `PREFIX/SAGA/VERSION/STEP`, without its step.
#[derive(PartialEq)]
struct FunctionPath<'a> {
    prefix: &'a str,
    saga: &'a str,
    version: &'a str,
}

impl<'a> FunctionPath<'a> {
    fn of(call: &'a Call) -> Option<Self> {
        Self::parse(&call.path)
    }

    fn parse(path: &'a str) -> Option<Self> {
        let mut parts = path.rsplitn(4, '/').skip(1);
        let (version, saga, prefix) = (parts.next()?, parts.next()?, parts.next()?);
        Some(Self { prefix, saga, version })
    }
}

/// Requires the mark for all calls of a run to the functions of its saga, which are below `prefix`.
pub fn require_marks(begin: &mut Begin, prefix: &str, saga: &str, version: &str) {
    let functions = Some(FunctionPath { prefix: prefix.trim_end_matches('/'), saga, version });
    for branch in &mut begin.branches {
        let Work::Calls(calls) = &mut branch.planned.work else { continue };
        if FunctionPath::of(&calls.act) == functions {
            yield_default_of_route(&mut branch.planned.patience);
        }
        let all = [&mut calls.act].into_iter().chain(&mut calls.undo);
        for Call { responses, .. } in all.filter(|call| FunctionPath::of(call) == functions) {
            responses.get_or_insert_default().retry.push(UNMARKED.into());
        }
    }
}

/// The prefix for which a run requires marks.
pub fn marked_route(known: &Known) -> Option<String> {
    known.plan.as_ref()?.branches.iter().find_map(|branch| {
        let Work::Calls(calls) = &branch.work else { return None };
        let mut all = [&calls.act].into_iter().chain(&calls.undo);
        let marked = all.find(|call| call.responses.as_deref().is_some_and(needs_mark))?;
        Some(FunctionPath::of(marked)?.prefix.into())
    })
}

/// Whether a call goes to a function of this saga, which is given as `NAME@VERSION`.
pub(super) fn is_function_of(call: &Call, saga: &str) -> bool {
    is_function_path(&call.path, saga)
}

/// Whether a path, which may follow its method, is that of a function of this saga.
pub(super) fn is_function_path(path: &str, saga: &str) -> bool {
    FunctionPath::parse(path).is_some_and(|it| saga.rsplit_once('@') == Some((it.saga, it.version)))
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
    let saga_of = |call| FunctionPath::of(call).map(|it| (it.prefix, it.saga));
    let is_same_saga = saga_of(new) == saga_of(old);
    let rules = new.responses.get_or_insert_default();
    rules.retry.retain(|rule| rule != UNMARKED);
    if is_same_saga {
        rules.retry.push(UNMARKED.into());
    }
    new.responses.take_if(|rules| **rules == Responses::default());
}
