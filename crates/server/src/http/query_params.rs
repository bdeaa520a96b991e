//! The query parameters of requests.

use std::collections::BTreeSet;

use axum::{
    extract::{FromRequestParts, Query},
    http::{Uri, request::Parts},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::{Problem, codes};

/// The query as a `T`. A query that cannot be read is refused.
pub(crate) struct QueryParams<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for QueryParams<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let joined = lists_joined(&parts.uri);
        Self::from_uri(joined.as_ref().unwrap_or(&parts.uri))
    }
}

impl<T: DeserializeOwned> QueryParams<T> {
    /// Reads the query of an address.
    pub(crate) fn from_uri(uri: &Uri) -> Result<Self, Problem> {
        match Query::try_from_uri(uri) {
            Ok(Query(asked)) => Ok(Self(asked)),
            Err(error) => {
                let why = explain(uri, handfast_saga::why_not::<T>);
                Err(Problem::new(&codes::BAD_QUERY, why.unwrap_or_else(|| error.body_text())))
            }
        }
    }
}

/// The parameters that are lists with commas.
const LISTS: [&str; 3] = ["types", "tags", "upcast"];

/// Turns `types=A&types=B`, as generated clients write a list, into `types=A,B`. `None` if no list
/// is written that way.
fn lists_joined(uri: &Uri) -> Option<Uri> {
    let pairs = uri.query()?.split('&');
    let values = |list: &'static str| {
        pairs.clone().filter_map(move |pair| pair.strip_prefix(list)?.strip_prefix('='))
    };
    let repeated: Vec<_> = LISTS.into_iter().filter(|list| values(list).count() > 1).collect();
    if repeated.is_empty() {
        return None;
    }
    let is_other =
        |pair: &&str| pair.split_once('=').is_none_or(|(name, _)| !repeated.contains(&name));
    let joined = |list: &&'static str| format!("{list}={}", Vec::from_iter(values(list)).join(","));
    let all = pairs.clone().filter(is_other).map(String::from).chain(repeated.iter().map(joined));
    format!("/?{}", Vec::from_iter(all).join("&")).parse().ok()
}

/// Why a query cannot be read: the parameter, what it is, and what it may be. It is not generic, so
/// it is compiled once for all routes.
fn explain(uri: &Uri, why_not: fn(&Value, bool) -> Option<String>) -> Option<String> {
    let Query(given) = Query::<Vec<(String, String)>>::try_from_uri(uri).ok()?;
    let mut seen = BTreeSet::new();
    if let Some((name, _)) = given.iter().find(|(name, _)| !seen.insert(name)) {
        return Some(format!("`{name}` is there twice"));
    }
    // `5` is a number if a number is expected.
    let value = |text: String| serde_json::from_str(&text).unwrap_or(Value::String(text));
    let given = given.into_iter().map(|(name, text)| (name, value(text))).collect();
    why_not(&Value::Object(given), true)
}

/// Refuses all parameters. Every request that changes something and takes no parameters uses this.
/// Otherwise a caller who sends one would believe that it had an effect.
pub(crate) type NoQuery = QueryParams<NoParameters>;

/// The empty query.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParameters {}

/// The parameters of a command.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(crate) struct How {
    /// Only return what would happen; nothing changes.
    dry_run: Option<bool>,
    /// Only for `:resolve`: declare the branch even if it can still end by itself, or if a later
    /// branch would lack its output. It is then told to end as declared.
    anyway: Option<bool>,
    /// Only for `:retry` of one branch: send the call under a new idempotency key, for a service
    /// that repeats an old error. What was done under the old key may be done again.
    fresh_key: Option<bool>,
}

impl How {
    /// Whether to declare a branch that can still end by itself.
    ///
    /// # Errors
    /// `anyway` was given for another command than `:resolve`.
    pub(crate) fn is_anyway(&self, verb: &str) -> Result<bool, Problem> {
        match self.anyway {
            Some(_) if verb != "resolve" => {
                Err(Problem::new(&codes::BAD_QUERY, format!("a {verb} takes no `anyway`")))
            }
            anyway => Ok(anyway.unwrap_or(false)),
        }
    }

    /// Whether to retry a branch under a new idempotency key.
    ///
    /// # Errors
    /// `fresh_key` was given for another command than `:retry`.
    pub(crate) fn is_fresh(&self, verb: &str) -> Result<bool, Problem> {
        match self.fresh_key {
            Some(_) if verb != "retry" => {
                Err(Problem::new(&codes::BAD_QUERY, format!("a {verb} takes no `fresh_key`")))
            }
            fresh_key => Ok(fresh_key.unwrap_or(false)),
        }
    }

    /// Whether this is a dry run. The body can say so, too.
    ///
    /// # Errors
    /// The query and the body contradict each other.
    pub(crate) fn is_dry(&self, body: Option<bool>) -> Result<bool, Problem> {
        match (self.dry_run, body) {
            (Some(query), Some(body)) if query != body => {
                let detail = format!("`dry_run` is {query} in the query, and {body} in the body");
                Err(Problem::new(&codes::BAD_QUERY, detail))
            }
            (query, body) => Ok(query.or(body).unwrap_or(false)),
        }
    }
}
