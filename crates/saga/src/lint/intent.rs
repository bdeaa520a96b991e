//! Refuses forms whose meaning is open, and names the form that states it.

mod quotes;

use std::sync::Arc;

use handfast_schema::Types;
use handfast_wire::{Branch, BranchKind, Responses, SagaDefinition, SagaFinding, template::Name};
use serde_json::Value;

use super::refusal;
use crate::{
    Expression, conditions,
    defaults::own_rules,
    expression::functions::Function,
    fields::calls,
    functions::{is_own_function, runs_function},
    order::kind,
    responses::{Form, Meaning, Rule, all_of, calls_service, rules_of},
    signals::undo_of,
    template::{self, GID},
};

const UNDO_WITHOUT_DONE: &str = "undo_without_done";
/// No service uses these statuses, so a rule that takes one of them takes a range.
const UNASSIGNED_STATUSES: [u16; 3] = [398, 478, 578];
/// A string in one of these formats is never an amount.
const TEXT_FORMATS: [&str; 6] = ["date", "date-time", "email", "time", "uri", "uuid"];

/// The errors that a valid definition has because of the `done` and `refused` rules in its
/// resources' settings, which `rules_at` gives by the resource's name.
pub fn errors_with_resources(
    definition: &SagaDefinition,
    rules_at: impl Fn(&str) -> Option<Responses>,
) -> Vec<SagaFinding> {
    let defaults = definition.defaults.as_ref().and_then(|it| it.responses.clone());
    let Ok(mut definition) = crate::expanded(definition) else { return Vec::new() };
    // The undo of a wait needs a rule of its own wherever that of a step does.
    for wait in &mut definition.branches {
        if let Some(mut step) = undo_of(wait).filter(calls_service) {
            step.act.iter_mut().for_each(|act| act.responses = None);
            (step.undo, step.responses) = (wait.undo.take(), defaults.clone());
            *wait = step;
        }
    }
    for branch in definition.branches.iter_mut().filter(|it| !runs_function(it)) {
        if let Some(of_resource) = rules_at(&branch.resource) {
            let own = own_rules(branch);
            *own = own.over(&of_resource);
        }
    }
    // The saga's author cannot change a resource's own conditions.
    errors(&definition).into_iter().filter(|it| it.code == UNDO_WITHOUT_DONE).collect()
}

/// The errors of an otherwise valid definition, whose branches have their defaults. They include
/// the forms that only may be guessed, because a type is not known before the run.
pub(super) fn errors(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let schema = definition.input.as_ref().unwrap_or(&Value::Bool(true));
    let types = Types::of(schema);
    let optional_steps = optional_steps_without_fields(definition);
    let may_be_string = |name: &[String]| may_be_numeric_string(name, schema, &types);
    let of_branch = |branch| {
        [
            two_strings(branch, &may_be_string),
            quotes::value_between_quotes(branch).or_else(|| quotes::value_in_syntax(branch)),
            undo_without_done(branch),
            rule_without_status(branch),
            null_error(branch),
            null_test(branch, &optional_steps),
        ]
    };
    definition.branches.iter().flat_map(of_branch).flatten().collect()
}

fn may_be_numeric_string(name: &[String], schema: &Value, types: &Types) -> bool {
    if name[0] != Name::INPUT {
        return !has_known_type(name);
    }
    let step =
        |part: &String| part.parse::<u64>().map_or_else(|_| Value::from(&**part), Value::from);
    let path = Vec::from_iter(name[1..].iter().map(step));
    let field = name[1..].iter().fold(schema, |schema, part| &schema["properties"][part]);
    types.allows(&path, "string")
        && !field["format"].as_str().is_some_and(|format| TEXT_FORMATS.contains(&format))
}

/// Whether the node itself gives a value: the gid, a status, an index, or a call such as `ran(x)`.
fn has_known_type(name: &[String]) -> bool {
    match name {
        [root] => [GID, "status", "index"].contains(&root.as_str()) || root.contains('('),
        [root, field] => root.contains('(') && field == "status",
        _ => false,
    }
}

/// The conditions among the rules for a branch's responses, each with the field that has it.
fn conditions_of_responses(branch: &Branch) -> Vec<(String, Arc<Expression>)> {
    let rules = all_of(branch).flat_map(|(field, responses)| {
        rules_of(responses).into_iter().map(move |it| (field.clone(), it))
    });
    let conditions = rules.filter(|(_, rule)| matches!(rule.form(), Form::Condition));
    conditions.filter_map(|(field, it)| Some((field, Expression::compile(it.text).ok()?))).collect()
}

fn null_error(branch: &Branch) -> Option<SagaFinding> {
    conditions_of_responses(branch).into_iter().find_map(|(field, condition)| {
        let name = condition.field_judged_by_name()?;
        let message = format!("in `{field}`, a rule reads {name} without saying what null means");
        let better = format!("add `{name} != null` after `has({name})`");
        Some(refusal("rule_without_null", Some(branch), message, better))
    })
}

fn two_strings(branch: &Branch, is_string: &dyn Fn(&[String]) -> bool) -> Option<SagaFinding> {
    let in_templates = template::expressions(branch).into_iter();
    let mut expressions = Vec::from_iter(in_templates.map(|(field, it)| (field.to_owned(), it)));
    expressions.extend(conditions_of_responses(branch));
    expressions.into_iter().find_map(|(field, expression)| {
        let (operator, [a, b]) = expression.operator_between(is_string)?;
        let (verb, other_form) = match operator {
            // It must give a list.
            Function::Add if field == "for_each" => return None,
            Function::Add => (
                "adds",
                format!("`string({a}) + string({b})` for text, or `[] + {a} + {b}` for lists"),
            ),
            Function::Equal(_) => {
                let forms = format!("`string({a})` and `string({b})` for text");
                ("compares", format!("{forms}, or `json({a})` and `json({b})` for any values"))
            }
            _ => (
                "orders",
                format!(
                    "`string({a})` and `string({b})` for text, `timestamp({a})` and \
                     `timestamp({b})` for times"
                ),
            ),
        };
        let message = format!("`{field}` {verb} {a} and {b}, which may be texts or amounts");
        let better = format!(
            "write `double({a})` and `double({b})` for numbers and amounts, or {other_form}"
        );
        Some(refusal("ambiguous_strings", Some(branch), message, better))
    })
}

fn undo_without_done(branch: &Branch) -> Option<SagaFinding> {
    let act = branch.act.as_ref().or(branch.attempt.as_ref())?;
    let of_act = rules_of(act.responses.as_deref().or(branch.responses.as_ref())?);
    let refuses_a_2xx = |rule: &Rule<'_>| {
        rule.meaning == Meaning::Refused
            && matches!(rule.form(), Form::Condition)
            && rule.may_match_2xx()
    };
    let judges_a_2xx = |rule: &Rule<'_>| rule.defines_success() || refuses_a_2xx(rule);
    let condition = of_act.into_iter().find(judges_a_2xx)?;
    let mut later = calls(branch).filter(|(field, _)| !matches!(*field, "do" | "try"));
    let (field, _) = later.find(|(_, call)| {
        let own = call.responses.as_deref().map(rules_of).unwrap_or_default();
        !own.iter().any(|rule| rule.meaning == Meaning::Done && rule.may_match_2xx())
    })?;
    let message = format!(
        "it has `{condition}`, but `{field}` has no `done` for a 2xx, so a response such as \
         `declined` counts as a success there"
    );
    let better = format!(
        "give `{field}` its own rule, such as `responses: {{done: [\"body.status == \
         'refunded'\"]}}`, or `done: [200, 201, 204]` if the status is enough"
    );
    Some(refusal(UNDO_WITHOUT_DONE, Some(branch), message, better))
}

fn rule_without_status(branch: &Branch) -> Option<SagaFinding> {
    let is_open = |rule: &Rule<'_>| {
        matches!(rule.meaning, Meaning::Done | Meaning::Refused)
            && matches!(rule.form(), Form::Condition)
            && Expression::compile(rule.text)
                .is_ok_and(|it| it.reads().iter().any(|read| read.root == "status"))
            && UNASSIGNED_STATUSES.iter().any(|status| rule.holds_by_status(*status).is_none())
    };
    all_of(branch).find_map(|(field, responses)| {
        let rule = rules_of(responses).into_iter().find(is_open)?;
        let message = format!(
            "in `{field}`, `{rule}` can hold for statuses outside 2xx that it does not name, and \
             may be ignored for them"
        );
        let better = "name each status, as in `status in [400, 500] && body.code == 'no_stock'`";
        Some(refusal("rule_without_status", Some(branch), message, better))
    })
}

/// The steps that may be skipped or refused, and of which nothing shows that they have an output.
/// The functions of a saga in code are left to their SDK, which knows what they return.
fn optional_steps_without_fields(definition: &SagaDefinition) -> Vec<&Branch> {
    let branches = &definition.branches;
    let uses = branches.iter().flat_map(|it| template::uses_in_definition(it).unwrap_or_default());
    let with_fields =
        Vec::from_iter(uses.filter(|it| !it.name.path.is_empty()).map(|it| it.name.root));
    let is_wanted = |step: &&Branch| {
        kind(step) == BranchKind::Step
            && (step.only_if.is_some() || step.continues_on_refusal())
            && step.act.is_some()
            && !is_own_function(definition, step)
            && !with_fields.contains(&step.name.as_str())
    };
    branches.iter().filter(is_wanted).collect()
}

fn null_test(branch: &Branch, optional_steps: &[&Branch]) -> Option<SagaFinding> {
    conditions::of(branch).flatten().find_map(|condition| {
        let step =
            optional_steps.iter().find(|it| condition.expression.compares_with_null(&it.name))?;
        let name = conditions::variable(&step.name);
        let message = format!(
            "`{}` compares {name} with null, which is also its output after a success without data",
            condition.field
        );
        let mut better = format!("ask with `ran({name})`");
        if step.continues_on_refusal() {
            better += &format!(" or `refused({name})`");
        }
        Some(refusal("step_compared_with_null", Some(branch), message, better))
    })
}
