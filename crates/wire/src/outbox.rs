//! The table `handfast_outbox`, into which an application inserts requests in its own transactions.
//!
//! The node reads the committed rows, carries out each request once, and deletes its row. Nothing
//! in a request is a template.

use serde::{Deserialize, Serialize, de::IgnoredAny};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

pub use crate::limits::REQUEST_BYTES_MAX;
use crate::{Call, Labels, Message, RawJson, Responses, Retry, labels::read_labels};

/// The statements that create the tables in PostgreSQL.
pub const POSTGRES_SCHEMA: &str = include_str!("outbox/postgres.sql");
/// The statements that create the tables in MariaDB and MySQL.
pub const MYSQL_SCHEMA: &str = include_str!("outbox/mysql.sql");

/// The content of a row's column `request`. Its kind is the one of the fields `start`, `signal`,
/// `cancel` and `deliver` that it has.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Request {
    /// Starts a run of a saga.
    Start(Start),
    /// Sends a signal to a run.
    Signal(Signal),
    /// Cancels a run.
    Cancel(Cancel),
    /// Makes a call or sends a message, until that succeeds.
    Deliver(Box<Delivery>),
}

/// Starts a run of a saga.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Start {
    /// The name of the saga.
    #[serde(rename = "start")]
    pub saga: String,
    /// The gid of the run. If absent, it is `outbox-` and the row's `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The input. If absent, it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<RawJson>,
    /// The version. If absent, it is the last one when the node reads the row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The labels of the run.
    #[serde(default, deserialize_with = "read_labels", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    /// How long after the row's insertion the run may begin, such as `10m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// `delay` in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// The prefix of the route whose responses the application's SDK marks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub marked_route: Option<String>,
    /// The gid of the transaction whose step inserts the row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
}

/// Sends a signal to a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Signal {
    /// The name of the signal.
    #[serde(rename = "signal")]
    pub name: String,
    /// The gid of the run.
    pub gid: String,
    /// The output of the wait that the signal ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<RawJson>,
}

/// Cancels a run, unless that is too late.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    /// The gid of the run.
    #[serde(rename = "cancel")]
    pub gid: String,
    /// Why. The run's history shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A transaction with one delivery, which has `do` or `message`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delivery {
    /// The resource that gets it.
    #[serde(rename = "deliver")]
    pub resource: String,
    /// The gid of the transaction. If absent, it is `outbox-` and the row's `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gid: Option<String>,
    /// The call.
    #[serde(rename = "do", default, skip_serializing_if = "Option::is_none")]
    pub call: Option<Call>,
    /// The message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<Message>,
    /// Deliveries with the same key to the same resource arrive in the order of their rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_key: Option<String>,
    /// How long after the row's insertion it is made, such as `10m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
    /// `delay` in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// The time at which it is made, in RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Its retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
    /// What the service's responses mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub responses: Option<Responses>,
    /// The labels of the transaction.
    #[serde(default, deserialize_with = "read_labels", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
}

/// Which of the fields that name a kind of request are there.
#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct KindFields {
    start: Option<IgnoredAny>,
    signal: Option<IgnoredAny>,
    cancel: Option<IgnoredAny>,
    deliver: Option<IgnoredAny>,
}

impl Request {
    /// Reads the text of a row.
    ///
    /// # Errors
    /// What is wrong with the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        // Serde would read a list as the fields in their order.
        if !text.trim_start().starts_with('{') {
            return Err("it is no JSON object".into());
        }
        let KindFields { start, signal, cancel, deliver } =
            serde_json::from_str(text).map_err(|why| why.to_string())?;
        let parsed = match (start, signal, cancel, deliver) {
            (Some(_), None, None, None) => serde_json::from_str(text).map(Self::Start),
            (None, Some(_), None, None) => serde_json::from_str(text).map(Self::Signal),
            (None, None, Some(_), None) => serde_json::from_str(text).map(Self::Cancel),
            (None, None, None, Some(_)) => serde_json::from_str(text).map(Self::Deliver),
            _ => {
                return Err(
                    "it needs exactly one of `start`, `signal`, `cancel` and `deliver`".into()
                );
            }
        };
        parsed.map_err(|why| why.to_string())
    }
}

/// How far the node has drained the outbox table of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[non_exhaustive]
pub struct OutboxStatus {
    /// The name of the resource.
    pub resource: String,
    /// The age of the oldest row that was left at the last read, in milliseconds; absent if there
    /// was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_row_age_ms: Option<u64>,
    /// Why rows stay in the table; absent while the node takes all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
    /// Why the node keeps no copies of the rows that it takes, so that a restore of the node would
    /// lose them; absent if it keeps them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_copies: Option<String>,
}
