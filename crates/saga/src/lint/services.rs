//! Warnings about the rules and time limits of calls to services.

use handfast_wire::{Branch, Defaults, SagaDefinition, SagaFinding};

use super::warning;
use crate::{
    responses::{Meaning, Rule, all_of, hidden_unknown, rules_of},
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

/// Warns of a step at a broker that is done by a reply which a default rule seems to reject.
pub(super) fn unapplied_rule(branch: &Branch, defaults: Option<&Defaults>) -> Option<SagaFinding> {
    branch.act.as_ref()?.message.as_ref()?;
    let reads_content =
        |rule: &Rule<'_>| Rule { meaning: Meaning::Done, ..*rule }.defines_success();
    let rule = rules_of(defaults?.responses.as_ref()?).into_iter().find(reads_content)?;
    let message = format!(
        "`{rule}` of `defaults` does not apply to a reply through a broker, so the step is done \
         whatever the body says"
    );
    let better = "move the rule to the HTTP calls; let this service reply with `Handfast-Answer: \
                  refused`, or check its output with `require`";
    Some(warning("rule_not_applied", Some(branch), message, better))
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
