//! The limits of steps. They are written in a definition, but are no part of its version.

use std::{collections::BTreeMap, time::Duration};

use handfast_wire::{
    Branch, Defaults, FindingLevel, SagaDefinition, SagaFinding, StepLimit, StepOptions,
    duration_ms,
};

use crate::{finding, quoted};

/// The highest `concurrency`.
const CONCURRENCY_MAX: u32 = 10_000;

/// The limits of one definition, by the names of its steps.
pub type StepLimits = BTreeMap<String, StepLimit>;

/// The time between two calls at a rate such as `25/s`. A number alone is for a second.
///
/// # Errors
/// The end of a sentence about the text.
pub fn interval(rate: &str) -> Result<Duration, &'static str> {
    let (calls, unit) = rate.split_once('/').unwrap_or((rate, "s"));
    let calls = calls.trim().parse::<u32>().ok().filter(|calls| *calls > 0);
    let ms = duration_ms(unit).or_else(|_| duration_ms(&format!("1{}", unit.trim()))).ok();
    let interval = ms.zip(calls).map(|(ms, calls)| Duration::from_millis(ms) / calls);
    let allowed = Duration::from_micros(1)..=Duration::from_secs(3600);
    interval.filter(|it| allowed.contains(it)).ok_or("not a rate between `1/h` and `1000000/s`")
}

/// Whether a branch makes calls that can wait for a limit or a suspension.
pub fn has_action(branch: &Branch) -> bool {
    branch.act.is_some() || branch.message.is_some()
}

/// Removes the limits from a definition, and returns them. What is left is the version.
pub fn take(definition: &mut SagaDefinition) -> StepLimits {
    let mut limits = StepLimits::new();
    let Some(defaults) = &mut definition.defaults else { return limits };
    defaults.steps.retain(|step, options| {
        let Some(limit) = options.limit.take() else { return true };
        limits.insert(step.clone(), limit);
        *options != StepOptions::default()
    });
    definition.defaults.take_if(|it| !limits.is_empty() && *it == Defaults::default());
    limits
}

/// Puts limits back into a version.
pub fn add(definition: &mut SagaDefinition, limits: StepLimits) {
    for (step, limit) in limits {
        let steps = &mut definition.defaults.get_or_insert_default().steps;
        steps.entry(step).or_default().limit = Some(limit);
    }
}

/// Whether two definitions without limits are the same version. Empty `defaults` say nothing, and
/// [`take`] cannot tell whether they were written.
pub fn is_same_version(one: &SagaDefinition, other: &SagaDefinition) -> bool {
    let with_defaults = |definition: &SagaDefinition| {
        let mut definition = definition.clone();
        definition.defaults.get_or_insert_default();
        definition
    };
    one == other || with_defaults(one) == with_defaults(other)
}

/// The errors in the limits of a definition.
pub(crate) fn errors(branches: &[Branch], defaults: Option<&Defaults>) -> Vec<SagaFinding> {
    let error_in = |branch: &Branch| {
        let limit = defaults?.steps.get(&branch.name)?.limit.as_ref()?;
        let why = check(branch, limit).err()?;
        Some(finding(FindingLevel::Error, "bad_branch", Some(&branch.name), why))
    };
    branches.iter().filter_map(error_in).collect()
}

fn check(branch: &Branch, limit: &StepLimit) -> Result<(), String> {
    if !has_action(branch) {
        return Err("only a step or a delivery can have `limit`: remove it".into());
    }
    if limit.concurrency.is_none() && limit.rate.is_none() {
        return Err("`limit` is empty: give it `concurrency`, `rate` or both, or remove it".into());
    }
    if let Some(count) = limit.concurrency.filter(|it| !(1..=CONCURRENCY_MAX).contains(it)) {
        return Err(format!(
            "`limit.concurrency` is {count}; the range is 1 to {CONCURRENCY_MAX}. To stop all \
             calls, use `handfast saga suspend`"
        ));
    }
    limit.rate.iter().try_for_each(|rate| {
        let refusal = |why| format!("`limit.rate` is {:?}, which is {why}", quoted(rate));
        interval(rate).map(drop).map_err(refusal)
    })
}
