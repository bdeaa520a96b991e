//! Waits and conditions: signals, replies, delayed deliveries and the test clock.

use std::{fmt, time::Duration};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, Visitor, value::MapAccessDeserializer},
};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::RawJson;

/// A duration in milliseconds. It is rounded up, so that no wait ends early.
#[doc(hidden)]
pub fn whole_ms(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

pub(super) fn is_zero<N: Default + PartialEq>(count: &N) -> bool {
    *count == N::default()
}

/// What must be true when a branch's turn comes: an expression, or an object with a reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Require {
    /// The expression, in CEL.
    pub that: String,
    /// The message of the abort, for people.
    pub reason: Option<String>,
}

impl From<&str> for Require {
    fn from(that: &str) -> Self {
        Self { that: that.into(), reason: None }
    }
}

/// The expression and the reason.
impl From<(&str, &str)> for Require {
    fn from((that, reason): (&str, &str)) -> Self {
        Self { that: that.into(), reason: Some(reason.into()) }
    }
}

/// A requirement that is written as an object.
#[derive(Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct WithReason {
    /// The expression, in CEL.
    that: String,
    /// The message of the abort, for people.
    #[serde(default)]
    reason: Option<String>,
}

impl Serialize for Require {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.clone() {
            Self { that, reason: None } => that.serialize(to),
            Self { that, reason } => WithReason { that, reason }.serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for Require {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct TextOrObject;
        impl<'de> Visitor<'de> for TextOrObject {
            type Value = Require;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an expression, or an object with `that` and `reason`")
            }

            fn visit_str<E>(self, that: &str) -> Result<Require, E> {
                Ok(that.into())
            }

            // YAML reads the expression `false` as a boolean.
            fn visit_bool<E>(self, that: bool) -> Result<Require, E> {
                Ok(that.to_string().as_str().into())
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Require, M::Error> {
                let WithReason { that, reason } =
                    WithReason::deserialize(MapAccessDeserializer::new(map))?;
                Ok(Require { that, reason })
            }
        }
        from.deserialize_any(TextOrObject)
    }
}

/// What happens if a signal does not come in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum OnTimeout {
    /// The transaction aborts with the code `wait_timeout`.
    #[default]
    Abort,
    /// The transaction goes on. The output of the wait is null.
    Continue,
}

/// What happens to a signal that no wait takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Unused {
    /// It is dropped.
    Drop,
}

/// Sends a signal to a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SendSignal {
    /// The name of the signal, as a wait of the transaction has it in `signal`.
    pub name: String,
    /// The output of the wait.
    #[serde(default, skip_serializing_if = "RawJson::is_null")]
    pub data: RawJson,
}

/// Reports the result of a call that a service has accepted with 202.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SendReply {
    /// The name of the step.
    pub branch: String,
    /// The call that this answers; `do` if absent.
    #[serde(default)]
    pub op: ReplyOp,
    /// How the call ended; `done` if absent.
    #[serde(default)]
    pub result: ReplyResult,
    /// The output of the step.
    #[serde(default, skip_serializing_if = "RawJson::is_null")]
    pub output: RawJson,
    /// Why the service refuses, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The call that a reply answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReplyOp {
    /// The `do` of the step.
    #[default]
    Do,
    /// Its `undo`.
    Undo,
}

/// How a call ended that a service had accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReplyResult {
    /// The work is done.
    #[default]
    Done,
    /// The service has done nothing, and will do nothing.
    Refused,
}

/// Cancels a delayed delivery that cannot have left yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CancelDelivery {
    /// The name of the delivery.
    pub branch: String,
}

/// What a branch waits for now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Waiting {
    /// The name of the branch; absent where this is a part of the branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// What it waits for.
    #[serde(rename = "for")]
    pub what: WaitingFor,
    /// The name of the signal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// The names of the signals, if the first of several ends the wait. `signal` is the first name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signals: Vec<String>,
    /// When it began to wait, in milliseconds since 1970.
    pub since_ms: u64,
    /// When it stops waiting at the latest, in milliseconds since 1970; absent without a timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

/// What can be waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum WaitingFor {
    /// A signal.
    Signal,
    /// The end of a wait, or the time at which a delivery leaves.
    Time,
    /// The reply of a service that has accepted a call.
    Reply,
}

/// Why a branch was skipped, other than by an abort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Skipped {
    /// Its `if` was false.
    If,
    /// It is a delayed delivery, and was cancelled.
    Cancelled,
}

/// Moves the clock of a node that runs with `--test-clock`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AdvanceClock {
    /// The time to skip, in milliseconds.
    pub by_ms: u64,
}

/// The time of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ClockTime {
    /// Milliseconds since 1970.
    pub now_ms: u64,
}
