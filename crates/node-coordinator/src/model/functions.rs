//! Recognises the calls that run a saga's function in a *worker*, which is a process of the user
//! that polls the node for work. The plan stores such a call like an HTTP request, as `RUN
//! /SAGA/VERSION/STEP`, so the state machine needs no special case for it. The checks, `execution`
//! and the views use these helpers where functions do differ, such as to leave the stack of an
//! exception out of a list.

use std::sync::Arc;

use handfast_core::{
    id::check_name,
    plan::{Kind, Plan},
    transaction::{Index, Known},
    work::Work,
};
pub(crate) use handfast_saga::functions::RUN;
pub use handfast_saga::functions::runs_function;
use handfast_saga::functions::{self, is_function_call};
use handfast_wire as wire;

/// The values of the response that is recorded for a refused step, before the undo that precedes
/// its fallback. From then on the step's function is never run again.
pub(crate) const UNDO_BEFORE_FALLBACK: &str = r#"{"needs_undo":true}"#;
/// The longest text of an exception, with its stack.
pub(crate) const EXCEPTION_BYTES_MAX: usize = 4_000;
/// Stands for a text that may have a function's exception.
pub(crate) const NOT_QUOTED: &str = "`handfast tx show` has what the function said";
/// The longest name of a function in the application's code.
const NAME_BYTES_MAX: usize = 128;

/// Where an attempt has run, as far as that is known.
#[derive(Clone, Default)]
pub(crate) struct AttemptOrigin {
    pub(crate) worker: Option<Arc<str>>,
    /// The function's name in the application's code, which may differ from that of its step.
    pub(crate) function: Option<String>,
}

impl AttemptOrigin {
    /// The function's name is the application's text, so it is cut, and loses control characters.
    pub(crate) fn new(worker: Option<&Arc<str>>, function: Option<&str>) -> Self {
        let plain = |name: &str| {
            name[..name.floor_char_boundary(NAME_BYTES_MAX)].replace(char::is_control, "")
        };
        Self { worker: worker.cloned(), function: function.map(plain).filter(|it| !it.is_empty()) }
    }
}

/// The function that a call names.
pub(crate) struct Function<'a> {
    pub(crate) saga: &'a str,
    pub(crate) version: u32,
    pub(crate) step: &'a str,
}

impl<'a> Function<'a> {
    pub(crate) fn at(path: &'a str) -> Option<Self> {
        let mut parts = path.strip_prefix('/')?.splitn(3, '/');
        let (saga, version, step) = (parts.next()?, parts.next()?.parse().ok()?, parts.next()?);
        check_name(saga).and(check_name(step)).ok().map(|()| Self { saga, version, step })
    }
}

pub(crate) fn is_function(call: &wire::Call) -> bool {
    is_function_call(&call.call)
}

/// Whether the undo that precedes a step's fallback may have begun.
pub(crate) fn has_undo_before_fallback(known: &Known, at: Index) -> bool {
    known.response(at).is_some_and(|values| values.0 == UNDO_BEFORE_FALLBACK)
}

/// Whether workers take the calls of a branch.
pub(crate) fn is_in_workers(known: &Known, at: Index) -> bool {
    let planned = known.plan.as_ref().and_then(|plan| plan.branches.get(usize::from(at)));
    planned.is_some_and(|it| is_for_workers(&it.work))
}

/// Whether a run may have to wait for a worker before it is decided.
pub(super) fn has_step_in_workers(plan: &Plan) -> bool {
    plan.branches.iter().any(|it| it.kind == Kind::Step && is_for_workers(&it.work))
}

fn is_for_workers(work: &Work) -> bool {
    matches!(work, Work::Calls(calls) if calls.act.method == RUN)
}

/// The function that a branch of workers calls.
pub(crate) fn function_of(known: &Known, at: Index) -> Option<Function<'_>> {
    match &known.plan.as_ref()?.branches.get(usize::from(at))?.work {
        Work::Calls(calls) if calls.act.method == RUN => Function::at(&calls.act.path),
        _ => None,
    }
}

/// The answer of a branch, as lists show it. The answer of a service keeps its further
/// lines, because its first may be only a `{`.
pub(crate) fn without_stack<'a>(known: &Known, at: Index, answer: &'a str) -> &'a str {
    if is_in_workers(known, at) { first_line(answer) } else { answer }
}

/// The answer of a branch, as a log may have it. An exception may quote personal data.
pub(crate) fn without_exception<'a>(known: &Known, at: Index, answer: &'a str) -> &'a str {
    if is_in_workers(known, at) { NOT_QUOTED } else { answer }
}

/// The message of an abort, for a place that the role `read` sees, or a log.
pub fn message_without_exception<'a>(
    run: &wire::Transaction,
    reason: &'a wire::AbortReason,
) -> &'a str {
    let is_cause = |it: &&wire::BranchView| reason.branch.as_ref().is_none_or(|at| *at == it.name);
    let may_quote = run.branches.iter().filter(is_cause).any(functions::is_function);
    if may_quote { NOT_QUOTED } else { quote_without_stack(&run.branches, &reason.message) }
}

/// Removes the stack from a text that may quote the answer of one of these branches.
pub(crate) fn quote_without_stack<'a>(branches: &[wire::BranchView], text: &'a str) -> &'a str {
    if branches.iter().any(functions::is_function) { first_line(text) } else { text }
}

/// The first line of an exception has its type and the beginning of its message.
pub(crate) fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
