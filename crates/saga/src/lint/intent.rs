//! Warnings about forms whose meaning is open. Each names the form that states it.

use std::collections::BTreeMap;

use handfast_schema::Types;
use handfast_wire::{Branch, BranchKind, Definition, SagaFinding, template::Name};
use serde_json::Value;

use super::warning;
use crate::{
    Expression, conditions,
    expression::functions::Function,
    fields::calls,
    messages_of,
    order::kind,
    responses::{Form, Meaning, Rule, all_of, rules_of},
    template::{self, BodyType, Placeholder, Segment},
};

/// No service uses these statuses, so a rule that takes one of them takes a range.
const UNASSIGNED_STATUSES: [u16; 3] = [398, 478, 578];
/// A string in one of these formats is never an amount.
const TEXT_FORMATS: [&str; 6] = ["date", "date-time", "email", "time", "uri", "uuid"];

pub(super) fn warnings(definition: &Definition) -> Vec<SagaFinding> {
    let schema = definition.input.as_ref().unwrap_or(&Value::Bool(true));
    let types = Types::of(schema);
    let optional_steps = optional_steps_without_fields(definition);
    let of_branch = |branch| {
        [
            two_strings(branch, &|name| may_be_numeric_string(name, schema, &types)),
            value_between_quotes(branch),
            undo_without_done(branch),
            rule_without_status(branch),
            null_test(branch, &optional_steps),
        ]
    };
    definition.branches.iter().flat_map(of_branch).flatten().collect()
}

fn may_be_numeric_string(name: &[String], schema: &Value, types: &Types) -> bool {
    let step =
        |part: &String| part.parse::<u64>().map_or_else(|_| Value::from(&**part), Value::from);
    let path = Vec::from_iter(name[1..].iter().map(step));
    let field = name[1..].iter().fold(schema, |schema, part| &schema["properties"][part]);
    name[0] == Name::INPUT
        && types.allows(&path, "string")
        && !types.allows(&path, "array")
        && !field["format"].as_str().is_some_and(|format| TEXT_FORMATS.contains(&format))
}

fn two_strings(branch: &Branch, is_string: &dyn Fn(&[String]) -> bool) -> Option<SagaFinding> {
    template::expressions(branch).into_iter().find_map(|(field, expression)| {
        let (operator, [a, b]) = expression.operator_between(is_string)?;
        let (verb, other_form) = match operator {
            Function::Add => ("adds", format!("`string({a}) + string({b})` for text")),
            Function::Equal(true) => ("compares", format!("`string({a}) == string({b})` for text")),
            Function::Equal(false) => {
                ("compares", format!("`string({a}) != string({b})` for text"))
            }
            _ => ("orders", format!("`timestamp({a})` and `timestamp({b})` for times")),
        };
        let message = format!(
            "`{field}` {verb} the strings {a} and {b}, which can fail if both look like numbers"
        );
        let better = format!("write {other_form}, or `double({a})` and `double({b})` for amounts");
        Some(warning("ambiguous_strings", Some(branch), message, better))
    })
}

fn value_between_quotes(branch: &Branch) -> Option<SagaFinding> {
    let of_calls = calls(branch).map(|(_, call)| (&call.headers, &call.body));
    let of_messages = messages_of(branch).map(|(_, message)| (&message.headers, &message.data));
    let mut exempt = Vec::new();
    for (headers, body) in of_calls.chain(of_messages) {
        // The quotes of an entity tag or a file name are HTTP's own.
        exempt
            .extend(headers.values().map(String::as_str).filter(|it| !it.starts_with(['{', '['])));
        let text = body.as_ref().and_then(Value::as_str);
        exempt.extend(text.filter(|text| has_declared_syntax(headers, text)));
    }
    template::texts(branch).into_iter().find_map(|(field, text)| {
        let value = first_between_quotes(text).filter(|_| !exempt.contains(&text))?;
        let message = format!(
            "in `{field}`, {value} stands between quotes, and is escaped only if the text looks \
             like JSON or a query"
        );
        let name = crate::quoted(value.0.trim_end_matches('?'));
        let better = format!(
            "write `{{{{json({name})}}}}` in place of the quoted string, or `{{{{raw({name})}}}}` \
             to insert the text unchanged"
        );
        Some(warning("value_between_quotes", Some(branch), message, better))
    })
}

fn has_declared_syntax(headers: &BTreeMap<String, String>, body: &str) -> bool {
    let header = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
    match header.map(|(_, content_type)| BodyType::of(content_type)) {
        Some(BodyType::Plain | BodyType::Unknown | BodyType::Form) => false,
        Some(_) => true,
        // The resource may declare XML, for which neither cure is right.
        None => body.trim_start().starts_with('<'),
    }
}

fn first_between_quotes(text: &str) -> Option<Placeholder<'_>> {
    let mut quotes = 0;
    for segment in template::segments(text).ok()? {
        match segment {
            Segment::Text(text) => {
                quotes += text.matches('"').count() - text.matches("\\\"").count();
                quotes += text.matches("%22").count();
            }
            Segment::Value(value) if quotes % 2 == 1 && !value.is_raw() => return Some(value),
            Segment::Value(_) => {}
        }
    }
    None
}

fn undo_without_done(branch: &Branch) -> Option<SagaFinding> {
    let act = branch.act.as_ref().or(branch.attempt.as_ref())?;
    let of_act = rules_of(act.responses.as_deref().or(branch.responses.as_ref())?);
    let condition = of_act.into_iter().find(Rule::defines_success)?;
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
         'refunded'\"]}}`, or `done: [2xx]` if the status is enough"
    );
    Some(warning("undo_without_done", Some(branch), message, better))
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
        Some(warning("rule_without_status", Some(branch), message, better))
    })
}

/// The steps that may be skipped or refused, and of which nothing shows that they have an output.
/// The functions of a saga in code are left to their SDK, which knows what they return.
fn optional_steps_without_fields(definition: &Definition) -> Vec<&Branch> {
    let Definition { name, version, branches, .. } = definition;
    let uses = branches.iter().flat_map(|it| template::uses_in_definition(it).unwrap_or_default());
    let with_fields =
        Vec::from_iter(uses.filter(|it| !it.name.path.is_empty()).map(|it| it.name.root));
    let is_wanted = |step: &&Branch| {
        let function_path = format!("/{name}/{version}/{}", step.name);
        kind(step) == BranchKind::Step
            && (step.only_if.is_some() || step.continues_on_refusal())
            && step.act.as_ref().is_some_and(|act| !act.call.ends_with(&function_path))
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
        Some(warning("step_compared_with_null", Some(branch), message, better))
    })
}
