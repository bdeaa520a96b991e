//! Types for branches of databases and shards.

use serde::{Deserialize, Deserializer, Serialize, de::Error};
use serde_json::Value;

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// `["text", [parameters], {"rows": 1, "returns": true}]`. The last two can be left out.
///
/// Parameters are null, booleans, numbers, strings, `{"bytes": "<base64>"}` or
/// `{"output": "branch.field"}`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(expecting = "a list: [\"text\", [parameters], {\"rows\": 1}]")]
pub struct Statement(
    /// The text, with the placeholders of its database.
    pub String,
    /// The parameters, in order.
    #[serde(default)]
    pub Vec<Value>,
    /// The options.
    #[serde(default)]
    pub StatementOptions,
);

/// Options of a statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StatementOptions {
    /// The number of rows that the statement must affect or return; otherwise the transaction
    /// aborts.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
    /// Whether the rows are returned to the caller.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns: bool,
}

/// An isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// READ COMMITTED.
    ReadCommitted,
    /// REPEATABLE READ.
    RepeatableRead,
    /// SERIALIZABLE.
    Serializable,
}

/// One operation on a key of a shard.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum KeyOp {
    /// Reads and returns the value.
    Get {
        /// The key.
        key: String,
    },
    /// Writes a value: an integer, a string or `{"bytes": "<base64>"}`.
    Put {
        /// The key.
        key: String,
        /// The value.
        value: Value,
    },
    /// Adds to an integer. The branch is refused if the sum is outside of the bounds.
    Add {
        /// The key.
        key: String,
        /// The number to add.
        by: i64,
        /// The minimum of the sum.
        #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
        min: Option<i64>,
        /// The maximum of the sum.
        #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
        max: Option<i64>,
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: String,
    },
    /// Requires that the key has this value. Null requires that the key is absent.
    Expect {
        /// The key.
        key: String,
        /// The value.
        value: Value,
    },
}

/// All fields that an operation can have. A derived `Deserialize` of `KeyOp` would look for `op`
/// first, and could not say which field is wrong.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AnyOp {
    op: Op,
    key: String,
    #[serde(default, deserialize_with = "given")]
    value: Option<Value>,
    #[serde(default, deserialize_with = "not_null")]
    by: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    min: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    max: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Op {
    Get,
    Put,
    Add,
    Delete,
    Expect,
}

/// Reads a field that is present, even if it is null.
fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl<'de> Deserialize<'de> for KeyOp {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let AnyOp { op, key, value, by, min, max } = AnyOp::deserialize(from)?;
        let known: &[_] = match op {
            Op::Put | Op::Expect => &["op", "key", "value"],
            Op::Add => &["op", "key", "by", "min", "max"],
            Op::Get | Op::Delete => &["op", "key"],
        };
        let there = [
            ("value", value.is_some()),
            ("by", by.is_some()),
            ("min", min.is_some()),
            ("max", max.is_some()),
        ];
        if let Some((odd, _)) = there.iter().find(|(name, is)| *is && !known.contains(name)) {
            let known = known.join("`, `");
            return Err(D::Error::custom(format!("`{odd}` does not go with it; `{known}` do")));
        }
        let value = || value.ok_or_else(|| D::Error::missing_field("value"));
        Ok(match op {
            Op::Get => Self::Get { key },
            Op::Put => Self::Put { key, value: value()? },
            Op::Add => {
                Self::Add { key, by: by.ok_or_else(|| D::Error::missing_field("by"))?, min, max }
            }
            Op::Delete => Self::Delete { key },
            Op::Expect => Self::Expect { key, value: value()? },
        })
    }
}
