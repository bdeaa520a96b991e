//! Calls of functions in workers: `RUN /SAGA/VERSION/STEP`.

use handfast_wire::{Branch, BranchView, SagaDefinition};

/// The method of a call that a worker takes.
pub const RUN: &str = "RUN";

/// Whether a worker takes a call, which is given as `METHOD PATH`.
pub fn is_function_call(call: &str) -> bool {
    call.split_once(' ').is_some_and(|(method, _)| method == RUN)
}

/// Whether the do of a branch is a function in a worker.
pub fn runs_function(branch: &Branch) -> bool {
    branch.act.as_ref().is_some_and(|act| is_function_call(&act.call))
}

/// Whether the do of a branch is a function of this saga, in a worker or on a route.
pub(crate) fn is_own_function(definition: &SagaDefinition, branch: &Branch) -> bool {
    let path = format!("/{}/{}/{}", definition.name, definition.version, branch.name);
    branch.act.as_ref().is_some_and(|act| act.call.ends_with(&path))
}

/// Whether an SDK runs any of a saga's branches.
pub(crate) fn has_functions(definition: &SagaDefinition) -> bool {
    definition.branches.iter().any(|it| runs_function(it) || is_own_function(definition, it))
}

/// Whether workers take the calls of a branch of a transaction.
pub fn is_function(branch: &BranchView) -> bool {
    branch.calls.iter().any(|it| is_function_call(&it.call))
}
