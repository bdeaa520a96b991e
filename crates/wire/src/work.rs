//! Types for branches of databases and shards.

use serde::{Deserialize, Deserializer, Serialize, de::Error};
use serde_json::Value;

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// `["text", [parameters], {"rows": 1, "returns": true}]`. The last two can be left out.
///
/// Parameters are null, booleans, numbers, strings, `{"bytes": "<base64>"}` or
/// `{"output": "branch.field"}`. `{"text": "…"}` is a string that may look like a template.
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

/// Reads the keys with a prefix at a shard, in the order of their bytes, and returns those that
/// match as a table of `key` and `value`. Until the transaction ends, no other one can insert,
/// change or delete a key in the range that was read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Scan {
    /// The beginning of the keys; empty for all keys.
    pub prefix: String,
    /// Only integers greater than this match.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub above: Option<i64>,
    /// Only integers less than this match.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub below: Option<i64>,
    /// The scan begins after this key, such as the last one of the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub after: Option<String>,
    /// The scan stops when so many keys have matched: 1 to 10,000. Without it, the scan returns all
    /// that match, or is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub limit: Option<u64>,
    /// The number of keys that the scan must return; otherwise the transaction aborts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub rows: Option<u64>,
}

impl Scan {
    /// A scan of all keys that begin with `prefix`.
    pub fn prefix(prefix: &str) -> Self {
        Self { prefix: prefix.into(), ..Self::default() }
    }
}

/// An item of a branch's `keys`, as it is written. Programs match on all variants of [`KeyOp`], so
/// that cannot have one for scans.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum ShardOp {
    /// A read of a range of keys.
    Scan(Scan),
    /// An operation on one key.
    #[serde(untagged)]
    Key(KeyOp),
}

/// All fields that an operation can have. A derived `Deserialize` of `KeyOp` would look for `op`
/// first, and could not say which field is wrong.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AnyOp {
    op: Op,
    #[serde(default, deserialize_with = "not_null")]
    key: Option<String>,
    #[serde(default, deserialize_with = "given")]
    value: Option<Value>,
    #[serde(default, deserialize_with = "not_null")]
    by: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    min: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    max: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    prefix: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    above: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    below: Option<i64>,
    #[serde(default, deserialize_with = "not_null")]
    after: Option<String>,
    #[serde(default, deserialize_with = "not_null")]
    limit: Option<u64>,
    #[serde(default, deserialize_with = "not_null")]
    rows: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Op {
    Get,
    Put,
    Add,
    Delete,
    Expect,
    Scan,
}

/// Reads a field that is present, even if it is null.
fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl<'de> Deserialize<'de> for KeyOp {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match ShardOp::deserialize(from)? {
            ShardOp::Key(op) => Ok(op),
            ShardOp::Scan(_) => Err(D::Error::custom("a scan is no operation on one key")),
        }
    }
}

impl<'de> Deserialize<'de> for ShardOp {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let AnyOp { op, key, value, by, min, max, prefix, above, below, after, limit, rows } =
            AnyOp::deserialize(from)?;
        let known: &[_] = match op {
            Op::Put | Op::Expect => &["op", "key", "value"],
            Op::Add => &["op", "key", "by", "min", "max"],
            Op::Get | Op::Delete => &["op", "key"],
            Op::Scan => &["op", "prefix", "above", "below", "after", "limit", "rows"],
        };
        let there = [
            ("key", key.is_some()),
            ("value", value.is_some()),
            ("by", by.is_some()),
            ("min", min.is_some()),
            ("max", max.is_some()),
            ("prefix", prefix.is_some()),
            ("above", above.is_some()),
            ("below", below.is_some()),
            ("after", after.is_some()),
            ("limit", limit.is_some()),
            ("rows", rows.is_some()),
        ];
        if let Some((odd, _)) = there.iter().find(|(name, is)| *is && !known.contains(name)) {
            let known = known.join("`, `");
            return Err(D::Error::custom(format!("`{odd}` does not go with it; `{known}` do")));
        }
        let value = || value.ok_or_else(|| D::Error::missing_field("value"));
        let key = || key.ok_or_else(|| D::Error::missing_field("key"));
        let by = || by.ok_or_else(|| D::Error::missing_field("by"));
        Ok(Self::Key(match op {
            Op::Get => KeyOp::Get { key: key()? },
            Op::Put => KeyOp::Put { key: key()?, value: value()? },
            Op::Add => KeyOp::Add { key: key()?, by: by()?, min, max },
            Op::Delete => KeyOp::Delete { key: key()? },
            Op::Expect => KeyOp::Expect { key: key()?, value: value()? },
            Op::Scan => {
                let prefix = prefix.ok_or_else(|| D::Error::missing_field("prefix"))?;
                return Ok(Self::Scan(Scan { prefix, above, below, after, limit, rows }));
            }
        }))
    }
}
