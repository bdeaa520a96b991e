//! Replaces `{{branch.field}}` and `{{input.field}}` in calls, as a node does.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{
    connection::link::escape,
    template::{Name, Piece, pieces},
};

/// The values that a template can use: outputs by branch, and `input`.
pub type Known = BTreeMap<String, Value>;

/// Why a text cannot be filled: a name has no value, or the text is not a valid template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing(pub String);

/// Fills a path. Each value is percent-encoded.
pub fn path(text: &str, known: &Known) -> Result<String, Missing> {
    fill(&pieces(text).map_err(Missing)?, known, escape)
}

/// Fills the value of a header.
pub fn header(text: &str, known: &Known) -> Result<String, Missing> {
    fill(&pieces(text).map_err(Missing)?, known, str::to_owned)
}

/// Fills a body. A string that is only one name becomes the value itself.
pub fn body(value: &Value, known: &Known) -> Result<Value, Missing> {
    Ok(match value {
        Value::String(text) => match &pieces(text).map_err(Missing)?[..] {
            [Piece::Name(name)] => find(name, known)?.clone(),
            pieces => fill(pieces, known, str::to_owned)?.into(),
        },
        Value::Array(items) => {
            items.iter().map(|item| body(item, known)).collect::<Result<_, _>>()?
        }
        Value::Object(fields) => {
            let filled = fields.iter().map(|(name, item)| Ok((name.clone(), body(item, known)?)));
            Value::Object(filled.collect::<Result<_, _>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    })
}

fn fill(pieces: &[Piece<'_>], known: &Known, write: fn(&str) -> String) -> Result<String, Missing> {
    let piece = |piece: &Piece<'_>| {
        let name = match piece {
            Piece::Text(text) => return Ok((*text).into()),
            Piece::Name(name) => name,
        };
        Ok(write(&match find(name, known)? {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }))
    };
    pieces.iter().map(piece).collect()
}

fn find<'k>(name: &Name<'_>, known: &'k Known) -> Result<&'k Value, Missing> {
    let missing = || Missing(format!("there is no `{name}`"));
    let whole = known.get(name.root).ok_or_else(missing)?;
    name.value_in(whole).ok_or_else(missing)
}
