//! Calls of functions in workers: `RUN /SAGA/VERSION/STEP`.

use handfast_core::{
    id::check_name,
    transaction::{Index, Known},
    work::Work,
};
use handfast_wire as wire;

/// The method of a call that a worker takes.
pub(crate) const RUN: &str = "RUN";
/// The longest text of an exception, with its stack.
pub(crate) const EXCEPTION_BYTES_MAX: usize = 4_000;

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

/// Whether the do of a branch is a function in a worker.
pub(crate) fn runs_function(branch: &wire::Branch) -> bool {
    branch.act.as_ref().is_some_and(is_function)
}

pub(crate) fn is_function(call: &wire::Call) -> bool {
    call.call.split_once(' ').is_some_and(|(method, _)| method == RUN)
}

/// Whether workers take the calls of a branch.
pub(crate) fn is_in_workers(known: &Known, at: Index) -> bool {
    let planned = known.plan.as_ref().and_then(|plan| plan.branches.get(usize::from(at)));
    planned.is_some_and(|it| matches!(&it.work, Work::Calls(calls) if calls.act.method == RUN))
}

/// The answer of a branch, as lists and logs show it. The answer of a service keeps its further
/// lines, because its first may be only a `{`.
pub(crate) fn without_stack<'a>(known: &Known, at: Index, answer: &'a str) -> &'a str {
    if is_in_workers(known, at) { first_line(answer) } else { answer }
}

/// The same for a text that may quote the answer of one of these branches.
pub(crate) fn quote_without_stack<'a>(branches: &[wire::BranchView], text: &'a str) -> &'a str {
    let mut calls = branches.iter().flat_map(|branch| &branch.calls);
    let has_function = calls.any(|it| it.call.split(' ').next() == Some(RUN));
    if has_function { first_line(text) } else { text }
}

/// Of an exception: its type and the beginning of its message.
pub(crate) fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
