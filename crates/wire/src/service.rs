//! Types for branches of services: calls, messages and retries.

use std::collections::BTreeMap;

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::{Message, Responses, Statement, not_null};

/// An HTTP request to the branch's resource: `"POST /bookings"`, or an object with headers and
/// body. At a database, `do` and `undo` are statements instead: `{"sql": […]}`. At a broker,
/// they are commands: `{"message": {…}}`.
///
/// Path, headers and body can contain `{{branch.field}}`, from the output of an earlier branch, and
/// `{{input.field}}`. In a path, a value is percent-encoded. If a string of the body is only one
/// such name, it becomes the value itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Call {
    /// The method and path, such as `POST /bookings`; empty with `sql` or `message`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub call: String,
    /// Headers, in addition to those of the resource and of Handfast.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The body, sent as JSON; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<serde_json::Value>,
    /// The statements, for a database. They commit together, in a local transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<Vec<Statement>>,
    /// The command, for a broker. Its receiver answers with a reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<Box<Message>>,
    /// What the service's responses to this call mean.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub responses: Option<Box<Responses>>,
}

impl Call {
    /// A call with this method and path.
    pub fn new(method: &str, path: &str) -> Self {
        Self { call: format!("{method} {path}"), ..Self::default() }
    }

    /// A `GET` call.
    pub fn get(path: &str) -> Self {
        Self::new("GET", path)
    }

    /// A `POST` call.
    pub fn post(path: &str) -> Self {
        Self::new("POST", path)
    }

    /// A `PUT` call.
    pub fn put(path: &str) -> Self {
        Self::new("PUT", path)
    }

    /// A `DELETE` call.
    pub fn delete(path: &str) -> Self {
        Self::new("DELETE", path)
    }

    /// A statement at a database, for the `do` or `undo` of a step, or for a delivery.
    pub fn sql(text: &str, params: Vec<serde_json::Value>) -> Self {
        Self::default().and_sql(text, params)
    }

    /// Adds a statement to the same local transaction.
    pub fn and_sql(mut self, text: &str, params: Vec<serde_json::Value>) -> Self {
        self.sql.get_or_insert_default().push(Statement(text.into(), params, Default::default()));
        self
    }

    /// The number of rows that the last statement must affect or return. Otherwise the call is
    /// refused.
    pub fn expect_rows(mut self, rows: u64) -> Self {
        if let Some(statement) = self.sql.as_mut().and_then(|sql| sql.last_mut()) {
            statement.2.rows = Some(rows);
        }
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<serde_json::Value>) -> Self {
        self.body = Some(body.into());
        self
    }

    /// Says what the service's responses to this call mean.
    pub fn responses(mut self, responses: Responses) -> Self {
        self.responses = Some(responses.into());
        self
    }
}

impl From<&str> for Call {
    fn from(call: &str) -> Self {
        Self { call: call.into(), ..Self::default() }
    }
}

impl From<Message> for Call {
    fn from(command: Message) -> Self {
        Self { message: Some(command.into()), ..Self::default() }
    }
}

/// A call that is written as an object.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Whole {
    /// The method and path, such as `POST /bookings`. Either this, `sql` or `message` is needed.
    #[serde(default, deserialize_with = "not_null")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    call: Option<String>,
    /// Headers, in addition to those of the resource and of Handfast.
    #[serde(default)]
    headers: BTreeMap<String, String>,
    /// The body, sent as JSON; absent if there is none.
    #[serde(default)]
    body: Option<serde_json::Value>,
    /// The statements of a `do` or `undo` at a database. They commit together, in a local
    /// transaction.
    #[serde(default, deserialize_with = "not_null")]
    sql: Option<Vec<Statement>>,
    /// The command of a `do` or `undo` at a broker. Its receiver answers with a reply.
    #[serde(default, deserialize_with = "not_null")]
    message: Option<Message>,
    /// What the service's responses to this call mean. An edit that has nothing else adds these
    /// rules, and keeps the call.
    #[serde(default, deserialize_with = "not_null")]
    responses: Option<Responses>,
}

impl<'de> Deserialize<'de> for Call {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct LineOrWhole;
        impl<'de> Visitor<'de> for LineOrWhole {
            type Value = Call;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("`METHOD /path`, or an object with `call`, `headers` and `body`")
            }

            fn visit_str<E>(self, line: &str) -> Result<Call, E> {
                Ok(Call::from(line))
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Call, M::Error> {
                let Whole { call, headers, body, sql, message, responses } =
                    Whole::deserialize(MapAccessDeserializer::new(map))?;
                let has_other = sql.is_some() || message.is_some() || responses.is_some();
                let call = call.or_else(|| has_other.then(String::new));
                let call = call.ok_or_else(|| M::Error::missing_field("call"))?;
                let (message, responses) = (message.map(Box::new), responses.map(Box::new));
                Ok(Call { call, headers, body, sql, message, responses })
            }
        }
        from.deserialize_any(LineOrWhole)
    }
}

/// The call that asks whether the caller's local transaction has committed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Ask {
    /// The name of the configured resource.
    pub resource: String,
    /// The call.
    pub call: Call,
}
