//! Types for operating the event store: retention and resets.

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// How long streams keep their events. It has either `stream` or `prefix`.
///
/// One rule applies to a stream: that with its name, or else that with the longest prefix. An event
/// is deleted when it exceeds either limit; a rule without limits keeps all events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RetentionRule {
    /// The name of one stream. It need not exist yet.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// How the names of the streams begin; empty for all streams.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Events are deleted this long after they were appended: at least 1000.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub max_age_ms: Option<u64>,
    /// Each stream keeps this many of its newest events: at least 1.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub max_count: Option<u64>,
}

/// Removes the retention rule of a `stream` or a `prefix`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RemoveRetention {
    /// As in the rule.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// As in the rule.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

/// All retention rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct RetentionRules {
    /// Those of single streams, then those of prefixes, each in the order of their names.
    pub rules: Vec<RetentionRule>,
}

/// Sets the newest fencing token that the event store knows of a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ResetFence {
    /// The name of the lock.
    pub lock: String,
    /// The lowest token that passes from now on: that of the present holder. With 0, the default,
    /// every token passes until the next fenced write, also that of an earlier holder.
    #[serde(default)]
    pub token: u64,
    /// Why, for the node's log.
    pub reason: String,
}

/// Sets the clock of the event store back to the clock of its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ResetClock {
    /// Why, for the node's log.
    pub reason: String,
}

/// The result of a reset of the clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct ClockReset {
    /// The time of the store now, in milliseconds since 1970.
    pub at_ms: u64,
    /// How far it was ahead; 0 if nothing had to be done.
    pub was_ahead_ms: u64,
}
