//! Values of templates as parameters of statements.
//!
//! What a list, an object or a timestamp must be bound as depends on the statement, so the node
//! leaves that to the database's adapter.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use handfast_core::work::Param;
use serde_json::value::RawValue;

/// The field of an output with the UTC offsets of its `TIMESTAMP` columns: for each column, a list
/// with those of the first rows.
pub const OFFSETS: &str = "handfast.offsets";

/// PostgreSQL's arrays have no more dimensions.
const DEPTH_MAX: usize = 6;
const JSON: &str = "json";
const TIMESTAMP: &str = "timestamp";

/// A value that is bound according to its place in the statement.
///
/// [`Param`] cannot get more variants without breaking its users, so this travels as a list that
/// begins with an output. Requests cannot contain such a list, and it is never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateValue<'a> {
    /// A list or an object, as JSON.
    Json(&'a str),
    /// A `TIMESTAMP` of MariaDB or MySQL.
    Timestamp {
        /// As its session showed it: `2027-01-31 10:00:00`.
        local: &'a str,
        /// The offset of that session at that time, if it is known: `+01:00`.
        offset: Option<&'a str>,
    },
}

impl<'a> TemplateValue<'a> {
    /// The value that a parameter holds, if it is one.
    pub fn of(param: &'a Param) -> Option<Self> {
        use Param::{List, Output, Text};
        let List(parts) = param else { return None };
        match &parts[..] {
            [Output(kind), Text(json)] if kind == JSON => Some(Self::Json(json)),
            [Output(kind), Text(local), offset] if kind == TIMESTAMP => {
                let offset = if let Text(offset) = offset { Some(&**offset) } else { None };
                Some(Self::Timestamp { local, offset })
            }
            _ => None,
        }
    }

    /// The value as it is shown, and as a text column stores it.
    pub fn text(self) -> &'a str {
        match self {
            Self::Json(text) | Self::Timestamp { local: text, .. } => text,
        }
    }
}

impl From<TemplateValue<'_>> for Param {
    fn from(value: TemplateValue<'_>) -> Self {
        let text = Self::Text(value.text().into());
        Self::List(match value {
            TemplateValue::Json(_) => vec![Self::Output(JSON.into()), text],
            TemplateValue::Timestamp { offset, .. } => {
                let offset = offset.map_or(Self::Null, |offset| Self::Text(offset.into()));
                vec![Self::Output(TIMESTAMP.into()), text, offset]
            }
        })
    }
}

/// Converts a value to a parameter. A number that does not fit into 64 bits becomes a text, with
/// all its digits.
pub fn as_param(value: &RawValue) -> Param {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'n') => Param::Null,
        Some(b't') => Param::Bool(true),
        Some(b'f') => Param::Bool(false),
        Some(b'{' | b'[') => TemplateValue::Json(text).into(),
        Some(b'"') => Param::Text(serde_json::from_str(text).unwrap_or_else(|_| text.into())),
        _ => {
            let int = || text.parse().ok().map(Param::Int);
            let real = || {
                let real: f64 = text.parse().ok()?;
                // If the number is not written back as the same text, digits would be lost.
                (real.to_string() == text).then(|| Param::Real(real.into()))
            };
            int().or_else(real).unwrap_or_else(|| Param::Text(text.into()))
        }
    }
}

/// The bytes of `{"bytes": "<base64>"}`, as which a binary column is put out.
pub fn as_bytes(json: &str) -> Option<Vec<u8>> {
    let fields: BTreeMap<String, String> = serde_json::from_str(json).ok()?;
    BASE64.decode(fields.get("bytes").filter(|_| fields.len() == 1)?).ok()
}

/// A JSON list as the list that a request would hold. `None` if no request can hold it: it has
/// objects other than bytes, or is nested too deep.
pub(crate) fn as_list(json: &str) -> Option<Param> {
    list(json, DEPTH_MAX)
}

fn list(json: &str, depth: usize) -> Option<Param> {
    let (items, depth) =
        (serde_json::from_str::<Vec<&RawValue>>(json).ok()?, depth.checked_sub(1)?);
    let item = |item: &RawValue| match item.get().as_bytes().first()? {
        b'[' => list(item.get(), depth),
        b'{' => as_bytes(item.get()).map(Param::Bytes),
        _ => Some(as_param(item)),
    };
    items.into_iter().map(item).collect::<Option<_>>().map(Param::List)
}
