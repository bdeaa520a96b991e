//! The `defaults` of a definition.

use handfast_wire::{
    BeginTransaction, Branch, BranchKind, Defaults, Responses, Retry, SagaDefinition,
};

use crate::{
    Fault, durations,
    order::kind,
    responses::{calls_service, defaults_for},
};

/// A branch with those defaults that its kind can have.
pub(crate) fn applied(branch: &Branch, defaults: Option<&Defaults>) -> Branch {
    let mut branch = branch.clone();
    let Some(defaults) = defaults else { return branch };
    let over = |own: Option<Retry>, default: Option<Retry>| {
        default.map(|default| own.unwrap_or_default().over(default)).or(own)
    };
    if branch.undo.is_some() || branch.cancel.is_some() {
        branch.undo_retry = over(branch.undo_retry, defaults.undo_retry);
    }
    if branch.wait {
        return branch;
    }
    if kind(&branch) != BranchKind::Prepare || branch.attempt.is_some() {
        branch.retry = over(branch.retry, defaults.retry);
    }
    if let Some(default) = defaults.responses.as_ref().filter(|_| calls_service(&branch)) {
        let has_poll = branch.poll.is_some();
        let own = own_rules(&mut branch);
        *own = own.over(&defaults_for(own, has_poll, default));
    }
    branch
}

/// The rules for the responses to a branch's `do`, `try` or `message`.
pub(crate) fn own_rules(branch: &mut Branch) -> &mut Responses {
    let call = branch.act.as_mut().or(branch.attempt.as_mut());
    match call.and_then(|call| call.responses.as_deref_mut()) {
        Some(own) => own,
        None => branch.responses.get_or_insert_default(),
    }
}

/// The `request` of a run, with those default rules too that do not apply to its branches; `None`
/// if all apply. They are part of the run's fingerprint, since an earlier release applied them.
pub fn with_all_default_rules(
    definition: &SagaDefinition,
    request: &BeginTransaction,
) -> Option<BeginTransaction> {
    let default = definition.defaults.as_ref()?.responses.as_ref()?;
    let mut complete: Option<BeginTransaction> = None;
    let branches = definition.branches.iter().enumerate();
    for (at, branch) in branches.filter(|(_, it)| !it.wait && calls_service(it)) {
        let own = own_rules(&mut branch.clone()).clone();
        if defaults_for(&own, branch.poll.is_some(), default).done.len() < default.done.len() {
            let complete = complete.get_or_insert_with(|| request.clone());
            *own_rules(complete.branches.get_mut(at)?) = own.over(default);
        }
    }
    complete
}

/// A definition as its runs see it: the branches have the defaults, and durations are in their
/// `_ms` fields. One that comes from the input has some valid value.
///
/// # Errors
/// A duration cannot be read.
pub fn expanded(definition: &SagaDefinition) -> Result<SagaDefinition, Fault> {
    let mut expanded = definition.clone();
    expanded.defaults = None;
    for branch in &mut expanded.branches {
        *branch = applied(branch, definition.defaults.as_ref());
    }
    durations::resolve_definition(&mut expanded).map(|()| expanded)
}
