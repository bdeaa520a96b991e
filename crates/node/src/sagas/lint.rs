//! Checks a definition without a running node, for `saga lint`, `saga test` and `saga apply`.
//!
//! An error means that every node refuses the definition, whatever its settings and resources.
//! No rule is written twice: this module calls the checks that a node calls to store a version,
//! with the highest limits that settings allow and with resources that fit the branches.

mod every_run;
mod fitting_rules;

use handfast_node_base::problem::{Problem, codes};
use handfast_node_coordinator::checks::Rules;
use handfast_wire::{self as wire, FindingLevel, SagaDefinition, SagaFinding};

pub(super) use self::{every_run::check_runs_can_begin, fitting_rules::ResourceKind};
use super::BYTES_MAX;

/// The errors of a definition, or, if there are none, its warnings. `now_ms` is the time since
/// 1970.
pub fn findings(definition: &SagaDefinition, now_ms: u64) -> Vec<SagaFinding> {
    check(definition, now_ms).err().unwrap_or_else(|| handfast_saga::lint(definition))
}

/// The reasons why no node would store a definition.
pub fn errors(definition: &SagaDefinition, now_ms: u64) -> Vec<SagaFinding> {
    let mut errors = findings(definition, now_ms);
    errors.retain(|finding| finding.level == FindingLevel::Error);
    errors
}

/// Returns the rules of a node that could run the definition. An earlier release may have stored
/// it, so it need not pass as a new version.
pub(super) fn check(definition: &SagaDefinition, now_ms: u64) -> Result<Rules, Vec<SagaFinding>> {
    check_size(definition).map_err(|problem| vec![finding(problem)])?;
    let errors = handfast_saga::validate(definition);
    if !errors.is_empty() {
        return Err(errors);
    }
    let rules = fitting_rules::of(definition)?;
    rules.check_definition(definition).map_err(|problem| vec![finding(problem)])?;
    check_runs_can_begin(definition, &rules, now_ms)?;
    Ok(rules)
}

/// This check comes first, because the others take longer for a longer definition.
pub(super) fn check_size(definition: &SagaDefinition) -> Result<(), Problem> {
    let bytes = serde_json::to_vec(definition).expect("text keys only").len();
    if bytes > BYTES_MAX {
        let why = format!("it has {bytes} bytes; the limit is {BYTES_MAX}");
        return Err(Problem::new(&codes::SAGAS_FULL, why));
    }
    Ok(())
}

/// A node's refusal as an error of lint, with the same code.
fn finding(problem: Problem) -> SagaFinding {
    let wire::Problem { code, branch, detail, cure, .. } = problem.into();
    SagaFinding { level: FindingLevel::Error, code, branch, message: detail, better: cure }
}
