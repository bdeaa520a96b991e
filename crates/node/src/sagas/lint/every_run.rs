//! Finds the mistakes for which a node would refuse every start of a definition.
//!
//! The checks of a start are given a trial run without the parts that depend on the input or the
//! gid. So they never refuse a definition of which some run could begin.

use handfast_node_base::problem::{Problem, codes};
use handfast_node_coordinator::checks::{Rules, Trace};
use handfast_saga::{
    Expression, Schema, check_until, foresee,
    template::{self, GID, Segment, Use},
    time_ms,
};
use handfast_schema::Types;
use handfast_wire::{
    BeginTransaction, Branch, SagaDefinition, SagaFinding,
    template::{Name, constant},
};
use serde_json::Value;

use super::finding;

const JSON_TYPES: [&str; 6] = ["null", "boolean", "number", "string", "array", "object"];

/// Checks a definition that has passed `validate`, and `check_definition` of these rules.
pub(in crate::sagas) fn check_runs_can_begin(
    definition: &SagaDefinition,
    rules: &Rules,
    now_ms: u64,
) -> Result<(), Vec<SagaFinding>> {
    let expanded = handfast_saga::expanded(definition).map_err(|fault| vec![fault.into()])?;
    let never_skipped = || expanded.branches.iter().filter(|branch| !start_may_skip(branch));
    let mut errors = Vec::from_iter(never_skipped().filter_map(|it| past_time(it, now_ms)));
    if let Some(schema) = &expanded.input {
        let types = Types::of(schema);
        if types.allows(&[], "object") {
            errors.extend(never_skipped().filter_map(|branch| excluded_field(branch, &types)));
        } else {
            let detail = "the input of a run is an object, and the schema of `input` allows none";
            let cure = "Write `type: object`, and put the value into `properties`.";
            errors.push(finding(Problem::new(&codes::BAD_INPUT, detail).cure(cure)));
        }
    }
    match trial_run(&expanded) {
        Ok(run) => {
            errors.extend(rules.check_request(run, &Trace::default(), now_ms).err().map(finding))
        }
        Err(found) => errors.extend(found),
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// The request of a run that skips each branch whose checks need the input or the gid.
fn trial_run(expanded: &SagaDefinition) -> Result<BeginTransaction, Vec<SagaFinding>> {
    let mut trial = expanded.clone();
    trial.input = None;
    trial.locks = expanded.locks.iter().map(|lock| shortest_lock_name(lock)).collect();
    for branch in trial.branches.iter_mut().filter(|branch| uses_start_values(branch)) {
        branch.only_if = Some("false".into());
    }
    let schema = Schema::compile_stored(&trial).map_err(|error| vec![error])?;
    let mut run = handfast_saga::begin(&trial, &schema, Some("0".into()), None)?;
    // Names are filled in even if their branch is skipped, and an absent value makes them empty.
    for (filled, written) in run.branches.iter_mut().zip(&expanded.branches) {
        if uses_start_values(written) {
            filled.order_key.clone_from(&written.order_key);
            filled.events.clone_from(&written.events);
            filled.checks.clone_from(&written.checks);
            filled.read.clone_from(&written.read);
        }
    }
    Ok(run)
}

/// A lock's name with values that make it valid, if any do.
fn shortest_lock_name(lock: &str) -> String {
    let filled_with = |value: &'static str| -> String {
        let segments = template::segments(lock).unwrap_or_default().into_iter();
        let texts = segments.map(|segment| match segment {
            Segment::Text(text) => text,
            Segment::Value(_) => value,
        });
        texts.collect()
    };
    let (without_values, with_values) = (filled_with(""), filled_with("0"));
    let parts = without_values.split('/').zip(with_values.split('/'));
    let parts = parts.map(|(bare, full)| if matches!(bare, "" | "." | "..") { full } else { bare });
    Vec::from_iter(parts).join("/")
}

fn is_start_value(root: &str) -> bool {
    root == Name::INPUT || root == GID
}

fn reads_start_values(expression: &Expression) -> bool {
    expression.reads().iter().any(|read| is_start_value(&read.root))
}

fn uses_start_values(branch: &Branch) -> bool {
    let Ok(uses) = template::uses_in_definition(branch) else { return true };
    uses.iter().any(|used| is_start_value(used.name.root))
        || template::expressions(branch).iter().any(|(_, it)| reads_start_values(it))
}

/// Whether a start may find the `if` of a branch false, and so leave its values unchecked.
fn start_may_skip(branch: &Branch) -> bool {
    let Some(condition) = &branch.only_if else { return false };
    let alone = Branch { only_if: Some(condition.clone()), ..Branch::default() };
    Expression::compile(condition).is_ok_and(|it| reads_start_values(&it))
        || foresee(&alone, "{}") == Ok(false)
}

/// A time that is too far away is no error here, because it comes nearer.
fn past_time(branch: &Branch, now_ms: u64) -> Option<SagaFinding> {
    let until = constant(branch.until.as_ref()?)?;
    time_ms(&until).ok().filter(|at_ms| *at_ms < now_ms)?;
    check_until(branch, None, now_ms).err().map(Into::into)
}

/// A field of the input that a branch needs, and that the schema does not allow.
fn excluded_field(branch: &Branch, types: &Types) -> Option<SagaFinding> {
    // Other parts may be the index of a list, or an expression.
    let is_field = |part: &&&str| {
        !part.starts_with(|c: char| c.is_ascii_digit())
            && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let is_excluded = |used: &&Use<'_>| {
        let fields = used.name.path.iter().take_while(is_field);
        let path = Vec::from_iter(fields.map(|field| Value::from(*field)));
        !JSON_TYPES.iter().any(|kind| types.allows(&path, kind))
    };
    let uses = template::uses_in_definition(branch).ok()?;
    let mut needed = uses.iter().filter(|used| used.name.root == Name::INPUT && !used.is_optional);
    let Use { field, name, .. } = needed.find(is_excluded)?;
    let detail =
        format!("`{field}` uses {{{{{name}}}}}, which the schema of `input` does not allow");
    let cure = "Correct the name, or put the field into `properties` of `input`.";
    Some(finding(Problem::new(&codes::MISSING_INPUT, detail).cure(cure).branch(&branch.name)))
}
