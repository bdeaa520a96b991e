//! The values of expressions.

use std::{collections::BTreeMap, sync::Arc};

use chrono::{DateTime, FixedOffset, TimeDelta};
use serde_json::value::RawValue;

use super::{
    Stop,
    evaluate::Run,
    number::{Number, TOO_LONG},
    times::{duration_text, timestamp_text},
};

/// The most levels of JSON that an expression can look into.
const DEPTH_MAX: usize = 32;
/// The field that marks an object or list of which the node has kept only a part.
const OMITTED: &str = "handfast.omitted";
/// The field of such an object that lists fields which the whole object did not have.
pub const ABSENT_FIELDS: &str = "handfast.absent";
/// Why such a value cannot be used as a whole.
pub(super) const NOT_KEPT: &str = "it needs a part of an answer that was too long to be kept";

pub(crate) type Fields = BTreeMap<String, Value>;

/// A value. Copies share their content.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(Arc<Number>),
    Text(Arc<str>),
    List(Arc<[Value]>),
    Object(Arc<Fields>),
    /// Some fields of an object, or some items of a list under their positions.
    Part(Arc<Fields>),
    Time(DateTime<FixedOffset>),
    Duration(TimeDelta),
    /// JSON that cannot be used, and why. It fails only the expressions that need it.
    Unusable(&'static str),
}

impl Value {
    /// Reads JSON with all digits of its numbers. An empty text is null.
    pub(super) fn of_json(json: &str) -> Self {
        Self::read(json.trim(), DEPTH_MAX).unwrap_or(Self::Unusable("a value is not JSON"))
    }

    fn read(json: &str, levels: usize) -> Option<Self> {
        let inner = |raw: &RawValue| {
            Self::read(raw.get(), levels - 1).unwrap_or(Self::Unusable("a text is not Unicode"))
        };
        Some(match json.bytes().next() {
            None => Self::Null,
            Some(b'[' | b'{') if levels == 0 => Self::Unusable("a value is nested too deeply"),
            Some(b'[') => {
                let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
                Self::List(items.into_iter().map(inner).collect())
            }
            Some(b'{') => {
                let mut raw: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
                let is_part = raw.remove(OMITTED).is_some();
                let fields = Arc::new(raw.into_iter().map(|(key, it)| (key, inner(it))).collect());
                if is_part { Self::Part(fields) } else { Self::Object(fields) }
            }
            Some(b'"') => serde_json::from_str::<String>(json).ok()?.as_str().into(),
            Some(b'-' | b'0'..=b'9') => {
                Number::parse(json).map_or(Self::Unusable(TOO_LONG), Self::from)
            }
            Some(_) => {
                serde_json::from_str::<Option<bool>>(json).ok()?.map_or(Self::Null, Self::Bool)
            }
        })
    }

    /// Appends the value as JSON. Lists share their items, so their text can be far longer than
    /// their memory, and each item costs steps.
    pub(super) fn write_json(&self, json: &mut String, run: &mut Run<'_>) -> Result<(), Stop> {
        run.spend(1 + self.cost())?;
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        match self {
            Self::Null => json.push_str("null"),
            Self::Bool(truth) => json.push_str(if *truth { "true" } else { "false" }),
            Self::Number(number) => {
                let why = "the digits of a number do not end: round it, as in `round(a / 3, 2)`";
                json.push_str(&number.text().ok_or_else(|| Stop::Failed(why.into()))?);
            }
            Self::Text(text) => json.push_str(&quoted(text)),
            Self::Time(time) => json.push_str(&quoted(&timestamp_text(time))),
            Self::Duration(delta) => json.push_str(&quoted(&duration_text(delta))),
            Self::List(items) => {
                json.push('[');
                for (at, item) in items.iter().enumerate() {
                    json.extend((at > 0).then_some(','));
                    item.write_json(json, run)?;
                }
                json.push(']');
            }
            Self::Object(fields) => {
                json.push('{');
                for (at, (key, value)) in fields.iter().enumerate() {
                    run.spend(key.len() / 16)?;
                    json.extend([if at > 0 { "," } else { "" }, &quoted(key), ":"]);
                    value.write_json(json, run)?;
                }
                json.push('}');
            }
            Self::Part(_) => return Err(Stop::Failed(NOT_KEPT.into())),
            Self::Unusable(why) => return Err(Stop::Failed((*why).into())),
        }
        Ok(())
    }

    /// The text that is its JSON.
    pub(super) fn json_text(&self, run: &mut Run<'_>) -> Result<Self, Stop> {
        let mut json = String::new();
        self.write_json(&mut json, run)?;
        Ok(json.as_str().into())
    }

    /// The value, unless it cannot be used.
    pub(super) fn usable(&self) -> Result<Self, Stop> {
        match self {
            Self::Unusable(why) => Err(Stop::Failed((*why).into())),
            value => Ok(value.clone()),
        }
    }

    /// Its type, for messages.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Object(_) => "an object",
            Self::Part(_) => "a part of an answer that was too long to be kept",
            Self::Time(_) => "a timestamp",
            Self::Duration(_) => "a duration",
            Self::Unusable(_) => "a value that cannot be read",
        }
    }

    /// The steps that one operation on it costs, without those on its items.
    pub(super) fn cost(&self) -> usize {
        match self {
            Self::Number(number) => number.cost(),
            Self::Text(text) => text.len() / 16,
            _ => 0,
        }
    }
}

/// Whether the object had a field, of which only these fields were kept.
pub(super) fn has_field(kept: &Fields, field: &str) -> Result<bool, Stop> {
    // The items of a list are kept under their positions.
    if kept.contains_key(field) && field.parse::<usize>().is_err() {
        return Ok(true);
    }
    let is_it = |name: &Value| matches!(name, Value::Text(name) if **name == *field);
    match kept.get(ABSENT_FIELDS) {
        Some(Value::List(names)) if names.iter().any(is_it) => Ok(false),
        _ => Err(Stop::Failed(NOT_KEPT.into())),
    }
}

impl From<Number> for Value {
    fn from(number: Number) -> Self {
        Self::Number(number.into())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}
