//! What a branch does.

use alloc::{boxed::Box, string::String, vec::Vec};
use serde::{Deserialize, Serialize};

use crate::plan::Calls;

/// The work of one branch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// Statements for a database.
    Sql(Sql),
    /// Operations on keys of a shard.
    Keys(Vec<KeyOp>),
    /// Calls of a service.
    Calls(Box<Calls>),
    /// An append to the event store, as JSON: the type `AppendEvents` of the API. So the data of
    /// the events stay as they were written, and the log shows them in the form that users know.
    Events(String),
}

impl Work {
    /// A session branch: the application sends the statements and prepares them, so the node has
    /// none.
    pub fn session() -> Self {
        Self::Sql(Sql::default())
    }

    /// Whether this is a [session branch](Self::session).
    pub fn is_session(&self) -> bool {
        *self == Self::session()
    }
}

/// Statements, run in order in one local transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Sql {
    /// At most as many as the server's setting allows; none in a [session](Work::session).
    #[serde(default)]
    pub statements: Vec<Statement>,
    /// The database's default if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<Isolation>,
    /// Most time one statement may take, in milliseconds; the resource's setting if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement_timeout_ms: Option<u64>,
    /// Most time one statement may wait for a lock, in milliseconds; the resource's if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_timeout_ms: Option<u64>,
}

/// One statement with bound parameters in the database's own notation (`$1` or `?`).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Statement {
    /// The text; never built from parameters.
    pub text: String,
    /// Parameters, bound in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub params: Vec<Param>,
    /// How many rows it must affect (or return); otherwise the branch votes no.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
    /// Whether the rows it returns are handed back to the caller.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub returns: bool,
}

/// The isolation level of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// Sees what was committed before each statement.
    ReadCommitted,
    /// Sees what was committed before the first statement.
    RepeatableRead,
    /// As if it ran alone, within this database. See `docs/reference/postgresql.md` for what that
    /// costs in doubt.
    Serializable,
}

/// A parameter or a returned value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Param {
    /// SQL null.
    Null,
    /// A truth value.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A floating-point number.
    Real(Real),
    /// Text; also how decimals, dates, times, UUIDs and JSON are written.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
    /// The output of another branch, or the transaction's input: `book.id`, `input.amount`.
    Output(String),
    /// A list of values, or of lists. It holds no output.
    List(Vec<Param>),
}

/// An `f64` with the total order of its bits, so that work can be compared and hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Real(u64);

impl From<f64> for Real {
    fn from(number: f64) -> Self {
        Self(number.to_bits())
    }
}

impl From<Real> for f64 {
    fn from(real: Real) -> Self {
        f64::from_bits(real.0)
    }
}

/// The rows that one statement returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Rows {
    /// Column names, in order.
    pub columns: Vec<String>,
    /// Values, row by row.
    pub rows: Vec<Vec<Param>>,
}

/// One operation on a key of a shard. Conditions that do not hold make the branch vote no.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum KeyOp {
    /// Reads the value and returns it; takes a shared lock.
    Get {
        /// The key.
        key: String,
    },
    /// Writes the value.
    Put {
        /// The key.
        key: String,
        /// The new value.
        value: Value,
    },
    /// Adds to an integer (absent counts as 0); refused on bytes, on overflow and out of bounds.
    Add {
        /// The key.
        key: String,
        /// What to add; may be negative.
        by: i64,
        /// The least the sum may be.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        min: Option<i64>,
        /// The most the sum may be.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<i64>,
    },
    /// Removes the key; no error if absent.
    Delete {
        /// The key.
        key: String,
    },
    /// Requires that the key holds exactly this (`null`: that it is absent).
    Expect {
        /// The key.
        key: String,
        /// The expected value.
        value: Option<Value>,
    },
    /// Reads a range of keys and returns those that match; takes a shared lock on the range.
    Scan(Box<Scan>),
}

impl KeyOp {
    /// The scan, if it is one.
    pub fn scan(&self) -> Option<&Scan> {
        match self {
            Self::Scan(scan) => Some(scan),
            _ => None,
        }
    }

    /// The key that it writes, if any.
    pub fn written(&self) -> Option<&str> {
        match self {
            Self::Put { key, .. } | Self::Add { key, .. } | Self::Delete { key } => Some(key),
            Self::Get { .. } | Self::Expect { .. } | Self::Scan(_) => None,
        }
    }
}

/// A read of the keys with a prefix, in the order of their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scan {
    /// The beginning of the keys; empty for all.
    pub prefix: String,
    /// Only integers greater than this match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub above: Option<i64>,
    /// Only integers less than this match.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub below: Option<i64>,
    /// It begins after this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// It stops when so many keys have matched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// How many keys it must return; otherwise the branch votes no.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
}

/// The value of a key of a shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// A 64-bit integer.
    Int(i64),
    /// Bytes.
    Bytes(Vec<u8>),
}

impl Value {
    /// How many bytes it takes as JSON, at most. Bytes are a list of numbers there.
    pub fn json_bytes(&self) -> usize {
        let frame = r#"{"bytes":[]}"#.len();
        match self {
            Self::Int(_) => r#"{"int":-9223372036854775808}"#.len(),
            Self::Bytes(bytes) => {
                let digits = |byte: &u8| match byte {
                    0..10 => 1,
                    10..100 => 2,
                    _ => 3,
                };
                frame + bytes.iter().map(|byte| digits(byte) + 1).sum::<usize>()
            }
        }
    }
}
