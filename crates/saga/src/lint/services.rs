//! Warnings about the rules and time limits of calls to services.

use handfast_wire::{Branch, SagaDefinition, SagaFinding};

use super::warning;
use crate::{
    responses::{all_of, hidden_unknown, rules_of},
    span,
};

/// Warns of a rule that takes an unknown result for a known one.
pub(super) fn unknown_results(branch: &Branch) -> Option<SagaFinding> {
    all_of(branch).find_map(|(field, responses)| {
        let message = format!("in `{field}`, {}", hidden_unknown(&rules_of(responses))?);
        let better = "leave it out, so that the call is retried; or add a condition on the body, \
                      such as `status == 500 && body.code == 'no_stock'`";
        Some(warning("rule_hides_unknown", Some(branch), message, better))
    })
}

/// Warns of calls that their resources cut off earlier than the definition says. `limit_ms` gives
/// the `call_timeout_ms` of a resource.
pub fn call_limits(
    definition: &SagaDefinition,
    limit_ms: impl Fn(&str) -> Option<u64>,
) -> Vec<SagaFinding> {
    let branches = crate::expanded(definition).map(|it| it.branches).unwrap_or_default();
    let one = |branch: &Branch| {
        let retries = [branch.retry, branch.undo_retry].into_iter().flatten();
        let call_ms = retries.filter_map(|retry| retry.call_ms).max()?;
        let limit_ms = limit_ms(&branch.resource).filter(|limit_ms| *limit_ms < call_ms)?;
        let setting = format!("`resources.{}.call_timeout_ms`", branch.resource);
        let message = format!(
            "it allows {} for a call, but {setting} ends each after {}",
            span(call_ms),
            span(limit_ms)
        );
        Some(warning("call_cut_short", Some(branch), message, format!("raise or remove {setting}")))
    };
    branches.iter().filter_map(one).collect()
}
