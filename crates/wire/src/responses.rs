//! What the responses of a service mean, and how the result of a step is polled.

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// What the responses to a call mean. A response that no rule matches has its usual meaning, but a
/// 2xx is unknown if a condition of `done` is about such responses.
///
/// ```
/// # use handfast_wire::Responses;
/// let card = Responses::default().refused(402).refused("body.status == 'declined'");
/// assert_eq!(card.refused.len(), 2);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[cfg_attr(
    feature = "openapi",
    schema(description = "What the responses to a call mean. A \
    response that no rule matches has its usual meaning, but a 2xx is unknown if a condition of \
    `done` is about such responses.")
)]
#[serde(deny_unknown_fields)]
pub struct Responses {
    /// The call has succeeded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub done: Vec<ResponseRule>,
    /// Nothing was done, and nothing will be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<ResponseRule>,
    /// The result is unknown, so the call is retried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retry: Vec<ResponseRule>,
    /// The service is still working. It is asked again, which is no failed attempt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_progress: Vec<ResponseRule>,
}

impl Responses {
    /// Adds a rule for success.
    pub fn done(mut self, rule: impl Into<ResponseRule>) -> Self {
        self.done.push(rule.into());
        self
    }

    /// Adds a rule for a refusal.
    pub fn refused(mut self, rule: impl Into<ResponseRule>) -> Self {
        self.refused.push(rule.into());
        self
    }

    /// Adds a rule for an unknown result.
    pub fn retry(mut self, rule: impl Into<ResponseRule>) -> Self {
        self.retry.push(rule.into());
        self
    }

    /// Adds a rule for work that is in progress.
    pub fn in_progress(mut self, rule: impl Into<ResponseRule>) -> Self {
        self.in_progress.push(rule.into());
        self
    }

    /// These rules, and those of `others` to which they give no meaning of their own.
    pub fn over(&self, others: &Self) -> Self {
        let own = [&self.done, &self.refused, &self.retry, &self.in_progress];
        let merged = |list: &[ResponseRule], others: &[ResponseRule]| {
            let others = others.iter().filter(|rule| !own.iter().any(|own| own.contains(rule)));
            list.iter().chain(others).cloned().collect()
        };
        Self {
            done: merged(&self.done, &others.done),
            refused: merged(&self.refused, &others.refused),
            retry: merged(&self.retry, &others.retry),
            in_progress: merged(&self.in_progress, &others.in_progress),
        }
    }
}

/// A status such as `402`, a class such as `"4xx"`, or a condition in CEL over `status`, `headers`,
/// `body` and `input`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseRule(String);

impl From<u16> for ResponseRule {
    fn from(status: u16) -> Self {
        Self(status.to_string())
    }
}

impl From<&str> for ResponseRule {
    fn from(text: &str) -> Self {
        Self(text.trim().into())
    }
}

impl AsRef<str> for ResponseRule {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Serialize for ResponseRule {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0.parse() {
            Ok(status) => to.serialize_u16(status),
            Err(_) => to.serialize_str(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for ResponseRule {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct StatusOrText;
        impl Visitor<'_> for StatusOrText {
            type Value = ResponseRule;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a status such as 402, a class such as `4xx`, or a condition")
            }

            fn visit_u64<E: Error>(self, status: u64) -> Result<ResponseRule, E> {
                Ok(ResponseRule(status.to_string()))
            }

            fn visit_i64<E: Error>(self, status: i64) -> Result<ResponseRule, E> {
                Ok(ResponseRule(status.to_string()))
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<ResponseRule, E> {
                Ok(text.into())
            }
        }
        from.deserialize_any(StatusOrText)
    }
}

/// How the result of a step is fetched, once its service has answered that it is in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Poll {
    /// The request, such as `GET /jobs/{{job.id}}`. By default, a `GET` of the first response's
    /// `Location`, which must be within the resource.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub call: Option<String>,
    /// What ends the polling; `done` is needed. Any other 2xx means that the work goes on.
    pub responses: Responses,
    /// The wait between two requests, unless the service sends `Retry-After`. Default 2000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
    /// `every_ms` with a unit, such as `5s`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub every: Option<String>,
    /// After this time the transaction aborts, and the step is undone. Default one hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within_ms: Option<u64>,
    /// `within_ms` with a unit, such as `30m`, or a template over the input.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
}

impl Poll {
    /// Polls the `Location` of the first response until one of these rules ends it.
    pub fn until(responses: Responses) -> Self {
        Self { responses, ..Self::default() }
    }
}

/// What happens if the undo of a step needs the step's output, and that never came.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WithoutOutput {
    /// The steps before it wait for an operator, too.
    #[default]
    Wait,
    /// The steps before it are undone. Only this one waits for an operator.
    Continue,
}
