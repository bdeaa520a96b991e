//! Begins a run of a definition.

use std::borrow::Cow;

use handfast_wire::{
    BeginTransaction, Branch, FindingLevel, SagaDefinition, SagaFinding,
    template::{Name, Piece, pieces, unescape_braces, whole},
};
use serde_json::{Map, Value, json};

use crate::{Schema, finding, foresee, template::of_input_mut};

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
    let input = input.unwrap_or_else(|| Value::Object(Map::new()));
    schema.check(&input)?;
    let branches = definition.branches.iter().map(|branch| run(branch, &input));
    let branches = branches.collect::<Result<_, _>>().map_err(|missing| vec![missing])?;
    let locks = definition.locks.iter().map(|lock| {
        filled(lock, &input).map_err(|name| {
            let why = format!("`locks` uses {{{{{name}}}}}, and the input has no such field");
            vec![finding(FindingLevel::Error, "bad_input", None, why)]
        })
    });
    let locks = locks.collect::<Result<_, _>>()?;
    Ok(BeginTransaction {
        gid,
        locks,
        lock_wait_ms: definition.lock_wait_ms,
        isolation: definition.isolation,
        timeout_ms: definition.timeout_ms,
        deadline_ms: definition.deadline_ms,
        input: Some(input),
        branches,
        ..BeginTransaction::default()
    })
}

/// Converts a branch of a definition into one of a request. In a request, parameters of SQL, order
/// keys and names of streams are not templates, because they may come from users. In a definition
/// they are, since its author has written them.
fn run(branch: &Branch, input: &Value) -> Result<Branch, SagaFinding> {
    // The hint is only for lint.
    let mut branch = Branch { compensation: None, ..branch.clone() };
    let in_calls = [&mut branch.act, &mut branch.undo].into_iter().flatten();
    let statements = in_calls.filter_map(|call| call.sql.as_mut()).chain(&mut branch.sql).flatten();
    for param in statements.flat_map(|statement| &mut statement.1) {
        match param.as_str().and_then(whole) {
            Some(name) => *param = json!({ "output": name.to_string() }),
            None => unescape(param),
        }
    }
    let mut missing = None;
    for (field, text) in of_input_mut(&mut branch) {
        match filled(text, input) {
            Ok(filled) => *text = filled,
            Err(name) => missing = missing.or(Some((field, name))),
        }
    }
    match missing {
        None => Ok(branch),
        Some(_) if foresee(&branch, &input.to_string()) == Ok(false) => Ok(branch),
        Some((field, name)) => {
            let why = format!("`{field}` uses {{{{{name}}}}}, and the input has no such field");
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

/// Replaces names in a text by values of the input. The error is the name that has no value.
pub(crate) fn filled(text: &str, input: &Value) -> Result<String, String> {
    // An earlier version had no templates here, and accepted definitions with any text. So a text
    // that is not a valid template is used unchanged.
    let Ok(pieces) = pieces(text) else { return Ok(text.into()) };
    let piece = |piece: Piece<'_>| match piece {
        Piece::Text(text) => Ok(text.to_owned()),
        Piece::Name(name) => match find(&name, input) {
            Some(Value::String(text)) => Ok(text.clone()),
            Some(value) => Ok(value.to_string()),
            None => Err(name.to_string()),
        },
    };
    pieces.into_iter().map(piece).collect()
}

fn find<'v>(name: &Name<'_>, input: &'v Value) -> Option<&'v Value> {
    let input = (name.root == Name::INPUT).then_some(input)?;
    name.value_in(input)
}
