//! Begins a run of a definition.

use std::borrow::Cow;

use handfast_wire::{
    BeginTransaction, Branch, FindingLevel, SagaDefinition, SagaFinding,
    template::{Name, unescape_braces},
};
use serde_json::{Map, Value, json};

use crate::{
    Schema, defaults, durations, finding, foresee,
    template::{
        Calculated, GID, Placeholder, Segment, TemplateOptions, of_input_mut, of_parameter,
        segments, without_exponent,
    },
};

/// The transaction that runs a definition with an input. It contains the whole definition, so a
/// version that is applied later changes nothing in it.
///
/// `schema` is the schema of this definition.
///
/// # Errors
/// Why the input does not fit the schema.
pub fn begin(
    definition: &SagaDefinition,
    schema: &Schema,
    gid: Option<String>,
    input: Option<Value>,
) -> Result<BeginTransaction, Vec<SagaFinding>> {
    let mut input = input.unwrap_or_else(|| Value::Object(Map::new()));
    schema.add_defaults(&mut input);
    begin_as_sent(definition, schema, gid, input)
}

/// As [`begin`], without the defaults of the input's schema.
///
/// # Errors
/// Why the input does not fit the schema.
pub fn begin_as_sent(
    definition: &SagaDefinition,
    schema: &Schema,
    gid: Option<String>,
    input: Value,
) -> Result<BeginTransaction, Vec<SagaFinding>> {
    schema.check(&input)?;
    let bad = |why: String| vec![finding(FindingLevel::Error, "bad_input", None, why)];
    let branches = definition.branches.iter().map(|branch| {
        run(defaults::applied(branch, definition.defaults.as_ref()), &input, gid.as_deref())
    });
    let branches = branches.collect::<Result<_, _>>().map_err(|missing| vec![missing])?;
    let locks = definition.locks.iter().map(|lock| filled(lock, &input, gid.as_deref()));
    let locks = locks.collect::<Result<_, _>>().map_err(|why| bad(format!("`locks` {why}")))?;
    let mut request = BeginTransaction {
        gid,
        locks,
        lock_wait_ms: definition.lock_wait_ms,
        lock_wait: definition.lock_wait.clone(),
        isolation: definition.isolation,
        timeout_ms: definition.timeout_ms,
        timeout: definition.timeout.clone(),
        deadline_ms: definition.deadline_ms,
        deadline: definition.deadline.clone(),
        input: Some(input),
        branches,
        ..Default::default()
    };
    durations::resolve(&mut request).map_err(|fault| bad(fault.detail))?;
    Ok(request)
}

/// Converts a branch of a definition into one of a request. In a request, parameters of SQL, order
/// keys and names of streams are not templates, because they may come from users. In a definition
/// they are, since its author has written them.
fn run(mut branch: Branch, input: &Value, gid: Option<&str>) -> Result<Branch, SagaFinding> {
    // The hint is only for lint.
    branch.compensation = None;
    let in_calls = [&mut branch.act, &mut branch.undo].into_iter().flatten();
    let statements = in_calls.filter_map(|call| call.sql.as_mut()).chain(&mut branch.sql).flatten();
    for param in statements.flat_map(|statement| &mut statement.1) {
        match of_parameter(param) {
            Some(Placeholder(text)) => *param = json!({ "output": text }),
            None => unescape(param),
        }
    }
    let mut missing = None;
    for (field, text) in of_input_mut(&mut branch) {
        match filled(text, input, gid) {
            Ok(filled) => *text = filled,
            Err(why) => missing = missing.or(Some((field, why))),
        }
    }
    match missing {
        None => Ok(branch),
        Some(_) if foresee(&branch, &input.to_string()) == Ok(false) => Ok(branch),
        Some((field, why)) => {
            let why = format!("`{field}` {why}");
            Err(finding(FindingLevel::Error, "bad_input", Some(&branch.name), why))
        }
    }
}

/// Replaces the quoted braces in an SQL parameter, and marks the result as text. The parser has
/// limited the depth of lists.
fn unescape(param: &mut Value) {
    if let Value::Array(items) = param {
        items.iter_mut().for_each(unescape);
    } else if let Some(Cow::Owned(text)) = param.as_str().map(unescape_braces) {
        *param = json!({ "text": text });
    }
}

/// Fills in a text with the input and the gid. The error continues a sentence about the text.
pub(crate) fn filled(text: &str, input: &Value, gid: Option<&str>) -> Result<String, String> {
    // An earlier version had no templates here, and accepted definitions with any text. So a text
    // that is not a valid template is used unchanged.
    let is_valid = |it: &Segment<'_>| !matches!(it, Segment::Value(it) if it.expression().is_err());
    let Some(segments) = segments(text).ok().filter(|all| all.iter().all(is_valid)) else {
        return Ok(text.into());
    };
    let segment = |segment: Segment<'_>| match segment {
        Segment::Text(text) => Ok(text.to_owned()),
        Segment::Value(placeholder) => text_of(placeholder, &json_of(placeholder, input, gid)?),
    };
    segments.into_iter().map(segment).collect()
}

/// The value of a placeholder. It is null if it is optional and absent.
pub(crate) fn json_of(
    placeholder: Placeholder<'_>,
    input: &Value,
    gid: Option<&str>,
) -> Result<String, String> {
    let gid = gid.map(Value::from);
    let find = |name: Name<'_>| match name.root {
        Name::INPUT => name.value_in(input),
        GID => name.value_in(gid.as_ref()?),
        _ => None,
    };
    let missing = || format!("uses {placeholder}, and the input has no such field");
    let optional = placeholder.optional_name();
    let json = match placeholder.name().and_then(find).or_else(|| find(optional.clone()?)) {
        Some(value) => value.to_string(),
        None => {
            let is_of_input = optional.is_some_and(|name| name.root == Name::INPUT);
            let gid = gid.as_ref().map(Value::to_string);
            let outputs = Vec::from_iter(gid.as_deref().map(|gid| (GID, gid)));
            let is_optional = placeholder.is_optional();
            let options = TemplateOptions { is_optional, ..TemplateOptions::default() };
            let expression = placeholder.expression()?;
            let value = expression.map(|it| it.calculate(&input.to_string(), &outputs, options));
            match value
                .transpose()
                .map_err(|why| format!("uses {placeholder}, which fails: {why}"))?
            {
                Some(Calculated::Json(json)) => json,
                Some(Calculated::Absent) => Value::Null.to_string(),
                None if is_of_input => Value::Null.to_string(),
                None | Some(Calculated::NeedsOutput) => return Err(missing()),
            }
        }
    };
    Ok(json)
}

/// The value of a placeholder as a part of a text.
pub(crate) fn text_of(placeholder: Placeholder<'_>, json: &str) -> Result<String, String> {
    match serde_json::from_str::<Option<String>>(json) {
        Ok(text) => Ok(text.unwrap_or_default()),
        Err(_) => without_exponent(json)
            .map(Cow::into_owned)
            .map_err(|why| format!("uses {placeholder}, which is {why}")),
    }
}
