//! Messages, as a request writes them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
#[cfg(feature = "openapi")]
use utoipa::ToSchema;

/// The message of a delivery, or a command: a CloudEvent 1.0, unless `format` says otherwise.
///
/// Its `id` is `<gid>/<branch>`, so that a receiver can recognise a duplicate. Its `source` is
/// `/handfast/<cluster>`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields, try_from = "UncheckedMessage")]
pub struct Message {
    /// What happened, such as `com.example.order.placed`. Only the format `plain` needs none.
    #[serde(rename = "type", default, skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// What it happened to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// The data of the event. It can contain `{{branch.field}}`, like the body of a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<serde_json::Value>,
    /// At a service: the path to which the message is posted; default `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// At a broker: the topic, subject or queue. At the resource `events`: the stream. It can
    /// contain `{{branch.field}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// What all messages about one matter share, such as the id of an order. It can contain
    /// `{{branch.field}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlationid: Option<String>,
    /// The id of the message that caused this one. It can contain `{{branch.field}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causationid: Option<String>,
    /// At a broker: how it is written; default `structured`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<MessageFormat>,
    /// At a broker: its key; default the `order_key` of a delivery, and the gid for a command. It
    /// can contain `{{branch.field}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// At a broker: further headers. Their values can contain `{{branch.field}}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
}

impl Message {
    /// A message of this type with this data.
    pub fn new(kind: &str, data: impl Into<serde_json::Value>) -> Self {
        Self { kind: kind.into(), data: Some(data.into()), ..Self::default() }
    }

    /// A message for a broker whose body is only this data.
    pub fn plain(data: impl Into<serde_json::Value>) -> Self {
        Self { format: Some(MessageFormat::Plain), ..Self::new("", data) }
    }

    /// Sets the key at a broker.
    pub fn key(mut self, key: &str) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header at a broker.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Sets the destination at a broker, or the stream at the resource `events`.
    pub fn to(mut self, destination: &str) -> Self {
        self.to = Some(destination.into());
        self
    }
}

/// How a message is written at a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MessageFormat {
    /// A CloudEvent in structured mode: the body has its attributes and its data.
    #[default]
    Structured,
    /// A CloudEvent in binary mode: the attributes are headers, and the body is the data.
    Binary,
    /// No CloudEvent: the body is the data.
    Plain,
}

/// A [`Message`] of which it is not yet known whether it has the type that it needs.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "struct Message")]
struct UncheckedMessage {
    #[serde(rename = "type")]
    kind: Option<String>,
    subject: Option<String>,
    data: Option<serde_json::Value>,
    path: Option<String>,
    to: Option<String>,
    correlationid: Option<String>,
    causationid: Option<String>,
    format: Option<MessageFormat>,
    key: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

impl TryFrom<UncheckedMessage> for Message {
    type Error = &'static str;

    fn try_from(written: UncheckedMessage) -> Result<Self, Self::Error> {
        let UncheckedMessage { subject, data, path, to, correlationid, causationid, .. } = written;
        let UncheckedMessage { kind, format, key, headers, .. } = written;
        let none = || (format == Some(MessageFormat::Plain)).then(String::new);
        let kind = kind.or_else(none).ok_or("missing field `type`")?;
        Ok(Self { kind, subject, data, path, to, correlationid, causationid, format, key, headers })
    }
}
