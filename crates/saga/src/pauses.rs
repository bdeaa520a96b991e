//! The steps that wait for an operator when they have used up their retries.

use handfast_wire::{
    Branch, BranchKind, Defaults, FindingLevel, OnExhausted, SagaDefinition, SagaFinding,
    StepOptions,
};

use crate::{
    finding,
    order::{Order, kind},
    quoted,
};

/// The indexes of the steps that pause.
pub fn pausing_steps(definition: &SagaDefinition) -> Vec<u8> {
    let branches = &definition.branches;
    let asks = |branch: &Branch| {
        let chosen = chosen(branch, definition.defaults.as_ref());
        is_called_step(branch) && chosen != Some(OnExhausted::Abort)
    };
    if !branches.iter().any(asks) {
        return Vec::new();
    }
    let Ok(order) = Order::of(branches) else { return Vec::new() };
    (0..branches.len())
        .filter(|at| asks(&branches[*at]) && prepared_before(branches, &order, *at).is_none())
        .filter_map(|at| u8::try_from(at).ok())
        .collect()
}

/// The indexes of the other branches that pause at a fault, such as an `if` that cannot be
/// evaluated. They have no `on_exhausted` of their own.
pub fn pausing_at_faults(definition: &SagaDefinition) -> Vec<u8> {
    let defaults = definition.defaults.as_ref();
    let pauses =
        |it: &Branch| !is_called_step(it) && chosen(it, defaults) != Some(OnExhausted::Abort);
    (0..=u8::MAX).zip(&definition.branches).filter(|(_, it)| pauses(it)).map(|(at, _)| at).collect()
}

/// Whether a branch is a step whose own or default `on_exhausted` is `pause`.
pub(crate) fn asks_to_pause(branch: &Branch, defaults: Option<&Defaults>) -> bool {
    is_called_step(branch) && chosen(branch, defaults) == Some(OnExhausted::Pause)
}

/// The `on_exhausted` that the author has written for a branch, or for all.
fn chosen(branch: &Branch, defaults: Option<&Defaults>) -> Option<OnExhausted> {
    let own = defaults?.steps.get(&branch.name).and_then(|options| options.on_exhausted);
    own.or(defaults?.on_exhausted)
}

/// A branch that is prepared when this step begins, and would stay so during a pause.
fn prepared_before<'b>(branches: &'b [Branch], order: &Order, step: usize) -> Option<&'b Branch> {
    order.before(step).map(|at| &branches[at]).find(|it| kind(it) == BranchKind::Prepare)
}

fn is_called_step(branch: &Branch) -> bool {
    kind(branch) == BranchKind::Step && !branch.wait
}

/// The errors in the options of single steps.
pub(crate) fn errors(
    branches: &[Branch],
    defaults: Option<&Defaults>,
    order: &Order,
) -> Vec<SagaFinding> {
    let error_in = |(name, options): (&String, &StepOptions)| {
        let Some(at) = branches.iter().position(|branch| branch.name == *name) else {
            let why = format!(
                "`defaults.steps` has {:?}, but no branch has that name: correct or remove it",
                quoted(name)
            );
            return Some(finding(FindingLevel::Error, "unknown_name", None, why));
        };
        let why = match prepared_before(branches, order, at) {
            _ if options.on_exhausted.is_none() && options.limit.is_some() => return None,
            _ if !is_called_step(&branches[at]) => {
                "only a step with `do` can have `on_exhausted`: remove it".to_owned()
            }
            Some(Branch { name: prepared, .. }) if asks_to_pause(&branches[at], defaults) => {
                format!(
                    "`on_exhausted` is `pause`, but {prepared} would stay prepared meanwhile: \
                     let {prepared} come after it, or say `abort`"
                )
            }
            _ => return None,
        };
        Some(finding(FindingLevel::Error, "bad_branch", Some(name.as_str()), why))
    };
    defaults.into_iter().flat_map(|it| &it.steps).filter_map(error_in).collect()
}
