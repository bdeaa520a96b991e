//! The `defaults` of a definition.

use handfast_wire::{Branch, BranchKind, Defaults, Retry, SagaDefinition};

use crate::{
    Fault, durations,
    order::kind,
    responses::{calls_service, defaults_for},
};

/// A branch with those defaults that its kind can have.
pub(crate) fn applied(branch: &Branch, defaults: Option<&Defaults>) -> Branch {
    let mut branch = branch.clone();
    let Some(defaults) = defaults.filter(|_| !branch.wait) else { return branch };
    let over = |own: Option<Retry>, default: Option<Retry>| {
        default.map(|default| own.unwrap_or_default().over(default)).or(own)
    };
    if kind(&branch) != BranchKind::Prepare || branch.attempt.is_some() {
        branch.retry = over(branch.retry, defaults.retry);
    }
    if branch.undo.is_some() || branch.cancel.is_some() {
        branch.undo_retry = over(branch.undo_retry, defaults.undo_retry);
    }
    if let Some(default) = defaults.responses.as_ref().filter(|_| calls_service(&branch)) {
        let call = branch.act.as_mut().or(branch.attempt.as_mut());
        let own = match call.and_then(|call| call.responses.as_deref_mut()) {
            Some(own) => own,
            None => branch.responses.get_or_insert_default(),
        };
        *own = own.over(&defaults_for(own, branch.poll.is_some(), default));
    }
    branch
}

/// A definition as its runs see it: the branches have the defaults, and durations are in their
/// `_ms` fields. One that comes from the input has some valid value.
///
/// # Errors
/// A duration cannot be read.
pub fn expanded(definition: &SagaDefinition) -> Result<SagaDefinition, Fault> {
    let mut expanded = SagaDefinition { defaults: None, ..definition.clone() };
    for branch in &mut expanded.branches {
        *branch = applied(branch, definition.defaults.as_ref());
    }
    durations::resolve_definition(&mut expanded).map(|()| expanded)
}
