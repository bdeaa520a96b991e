//! Calls of functions in workers: `RUN /SAGA/VERSION/STEP`.

use handfast_core::id::check_name;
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
