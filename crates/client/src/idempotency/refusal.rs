//! What callers are told instead of an answer of the service, as problem documents (RFC 9457).
//!
//! The draft of `Idempotency-Key` gives the statuses 400, 409 and 422, and their titles.

use std::fmt;

use bytes::Bytes;
use hyper::{
    Response, StatusCode,
    header::{CONTENT_LANGUAGE, CONTENT_TYPE, HeaderValue, LINK, RETRY_AFTER},
};

use super::{KEY, Rule};
use crate::{barrier::BadCall, connection::link::json, wire::Problem};

/// Why a request has no answer of the service.
#[derive(Debug)]
pub enum Refusal {
    /// The rule requires a key.
    NoKey,
    /// The key cannot be read.
    BadKey(BadCall),
    /// The rule requires one of these headers.
    NoCaller(String),
    /// The body has more bytes than this.
    TooLong(usize),
    /// The body broke off.
    Unread(String),
    /// The key was used for a request with other parts.
    Differs(Vec<String>),
    /// The same request is running.
    Running,
    /// Nobody knows what became of the request.
    Unknown,
    /// As `Unknown`, and it has just happened.
    BrokeOff,
    /// There is no running request for this address.
    NoRequest,
    /// The request has run, with this status, but its answer is not stored.
    Omitted(u16),
    /// The store is away. The request did not run.
    Away,
    /// The store refuses the request: mostly, the rule does not fit it.
    Unfit(String),
    /// The work was not committed, or nobody knows whether it was. To send the request again is
    /// safe, because its answer commits with it.
    NotCommitted,
    /// Another run has taken the place of this one, or an operator has released the key.
    Superseded,
}

const NEW_KEY: &str = "Send it with a new key, unless it repeats an earlier request.";
const SAME_KEY: &str = "Send the same request again, with the same key.";
const ASK: &str = "Find out whether it was done before you send it with a new key.";

/// The status, the code, whether the same request may succeed later, and the title.
type Kind = (u16, &'static str, bool, &'static str);

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (detail, _) = self.text();
        f.write_str(&detail)
    }
}

impl Refusal {
    fn kind(&self) -> Kind {
        match self {
            Self::NoKey => (400, "key_missing", false, "Idempotency-Key is missing"),
            Self::BadKey(_) => (400, "key_invalid", false, "Idempotency-Key is invalid"),
            Self::Unfit(_) => (500, "keys_refused", false, "The store refuses the request"),
            Self::NoCaller(_) => (400, "caller_missing", false, "The caller is not known"),
            Self::TooLong(_) => (413, "body_too_long", false, "The body is too long"),
            Self::Unread(_) => (400, "body_broken", true, "The body is not complete"),
            Self::Differs(_) => (422, "key_reused", false, "Idempotency-Key is already used"),
            Self::Running | Self::Superseded => {
                (409, "key_running", true, "A request is outstanding for this Idempotency-Key")
            }
            Self::Unknown | Self::BrokeOff => {
                (500, "key_unknown", false, "It is not known whether the request was done")
            }
            Self::NoRequest => (404, "no_such_key", false, "There is no such request"),
            Self::Omitted(_) => (410, "answer_omitted", false, "The answer was not stored"),
            Self::Away => (503, "keys_away", true, "Idempotency keys are not available"),
            Self::NotCommitted => (503, "not_committed", true, "The request was not committed"),
        }
    }

    /// What is wrong, and what to do.
    fn text(&self) -> (String, &'static str) {
        match self {
            Self::NoKey => (
                "This operation is idempotent and it requires correct usage of Idempotency-Key."
                    .into(),
                "Send the header Idempotency-Key with a new UUID for each request.",
            ),
            Self::BadKey(bad) => (bad.to_string(), "Use a UUID, with or without quotes."),
            Self::Unfit(why) => (format!("{why}. The request did not run."), "Tell its operator."),
            Self::NoCaller(headers) => {
                (format!("The request has none of these: {headers}."), "Say who sends it.")
            }
            Self::TooLong(most) => (
                format!("The body of a request with a key has at most {most} bytes."),
                "Send less, or ask for a higher limit.",
            ),
            Self::Unread(why) => (format!("{why}. The request did not run."), SAME_KEY),
            Self::Differs(parts) => (
                format!("The key was used for a request with another {}.", parts.join(", ")),
                NEW_KEY,
            ),
            Self::Running => (
                "A request with the same key is being processed.".into(),
                "Send it again after the time in Retry-After.",
            ),
            Self::Unknown => ("An earlier run of this request broke off.".into(), ASK),
            Self::BrokeOff => ("The request broke off while it was running.".into(), ASK),
            Self::NoRequest => (
                "It was never sent, it may be tried again, or its answer has expired.".into(),
                SAME_KEY,
            ),
            Self::Omitted(status) => (
                format!("The request has run, with status {status}. Its answer was too large."),
                "Read the result in another way.",
            ),
            Self::Away => {
                ("Their store does not answer. The request did not run.".into(), SAME_KEY)
            }
            Self::NotCommitted => (
                "It was either done with an answer that is stored, or not at all.".into(),
                SAME_KEY,
            ),
            Self::Superseded => (
                "The request has run, but its lease was over or an operator released its key. So \
                 its answer is not stored, and it may run again."
                    .into(),
                SAME_KEY,
            ),
        }
    }

    /// The response. `docs` is the address of the service's own documentation, or empty.
    pub fn response(&self, docs: &str) -> Response<Bytes> {
        self.naming("", docs)
    }

    /// The response to a request under this rule.
    pub fn under(&self, rule: &Rule) -> Response<Bytes> {
        self.naming(&rule.key_header, &rule.docs)
    }

    fn naming(&self, key_header: &str, docs: &str) -> Response<Bytes> {
        let named = |text: &str| match key_header {
            "" => text.into(),
            _ => {
                text.replace(KEY.as_str(), "Idempotency-Key").replace("Idempotency-Key", key_header)
            }
        };
        let (status, code, retryable, title) = self.kind();
        let (detail, cure) = self.text();
        let kind = if docs.is_empty() { "about:blank" } else { docs };
        let problem = Problem {
            kind: kind.into(),
            status,
            code: code.into(),
            title: named(title),
            detail: named(&detail),
            cure: named(cure),
            retryable,
            differs: match self {
                Self::Differs(parts) => parts.clone(),
                _ => Vec::new(),
            },
            ..Problem::default()
        };
        let mut response = as_response(&problem);
        let link = format!("<{docs}>; rel=\"describedby\"; type=\"text/html\"");
        if let Ok(link) = HeaderValue::try_from(link.into_bytes())
            && !docs.is_empty()
        {
            response.headers_mut().insert(LINK, link);
        }
        response
    }
}

/// A problem document as an answer.
pub fn as_response(problem: &Problem) -> Response<Bytes> {
    let mut response = Response::new(json(problem));
    let status = StatusCode::from_u16(problem.status);
    *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
    headers.insert(CONTENT_LANGUAGE, HeaderValue::from_static("en"));
    if problem.retryable {
        headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}
