//! A response of a service, for the node's rules to look at.

use std::collections::BTreeMap;

use handfast_core::{plan::Verb, vote::Reply};
use hyper::{Uri, header::LOCATION};

use super::{
    OMITTED,
    answer::{self, Question},
    marks,
    request::check_path,
};
use crate::http::Answer;

/// A response, with the call that it belongs to.
pub struct ServiceResponse<'a> {
    pub(super) question: Question,
    pub(super) answer: Answer,
    /// The address of the resource.
    pub(super) base: &'a Uri,
    /// The path of the request below that, if the response has a `Location`.
    pub(super) path: String,
}

impl ServiceResponse<'_> {
    /// Its HTTP status.
    pub fn status(&self) -> u16 {
        self.answer.status.as_u16()
    }

    /// Its headers, with names in lower case. The values of a repeated one are joined by commas.
    pub fn headers(&self) -> BTreeMap<String, String> {
        let mut headers = BTreeMap::<String, String>::new();
        for (name, value) in &self.answer.headers {
            let value = String::from_utf8_lossy(value.as_bytes());
            let entry = headers.entry(name.as_str().into());
            entry.and_modify(|all| all.extend([", ", &value])).or_insert_with(|| value.into());
        }
        headers
    }

    /// Its body as JSON; empty if there is none, and [`OMITTED`] if it cannot be read.
    pub fn body(&self) -> String {
        let body = self.answer.is_whole.then(|| answer::output(&self.answer).ok());
        body.flatten().unwrap_or_else(|| OMITTED.into())
    }

    /// Its `Location` as a path below the resource's address; `None` if it leads elsewhere.
    pub fn location(&self) -> Option<String> {
        path_within(self.base, &self.path, self.answer.headers.get(LOCATION)?.to_str().ok()?)
    }

    /// Whether the handler itself has made it, as its `Handfast-Answer` shows.
    pub fn is_marked(&self) -> bool {
        marks::is_marked(self.answer.status, &self.answer.headers)
    }

    /// Its `Retry-After`.
    pub fn retry_after_ms(&self) -> Option<u64> {
        answer::retry_after_ms(&self.answer.headers)
    }

    /// Its status and the beginning of its body, for people.
    pub fn described(&self) -> String {
        answer::said(&self.answer)
    }

    /// What it means if no rule says otherwise.
    pub fn usual_reply(&self) -> Reply {
        answer::reply(self.question, &self.answer)
    }

    /// The reply if it means success.
    pub fn as_done(&self) -> Reply {
        answer::done(self.question.verb, &self.answer)
    }

    /// The reply if it means a refusal.
    pub fn as_refusal(&self) -> Reply {
        answer::refusal(self.question.verb, &self.answer)
    }

    /// The reply if it means that the service is still working.
    pub fn as_in_progress(&self) -> Reply {
        answer::in_progress(&self.answer)
    }

    /// The purpose of its call.
    pub fn verb(&self) -> Verb {
        self.question.verb
    }
}

/// Resolves a `location` against the request for `path` below `base` (RFC 3986, section 5.2). A
/// service must not send the node, with its credentials, to another address.
fn path_within(base: &Uri, path: &str, location: &str) -> Option<String> {
    let origin = |uri: &Uri| {
        let is_encrypted = uri.scheme_str() == Some("https");
        let port = uri.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 });
        Some((uri.scheme()?.clone(), uri.host()?.to_ascii_lowercase(), port))
    };
    let (location, prefix) = (location.split('#').next()?, base.path().trim_end_matches('/'));
    let own = path.split('?').next()?;
    let absolute = match location.find([':', '/', '?']).map(|at| (at, &location[at..])) {
        _ if location.is_empty() => return None,
        Some((_, rest)) if rest.starts_with(':') => location.to_owned(),
        Some((0, rest)) if rest.starts_with("//") => format!("{}:{rest}", base.scheme_str()?),
        Some((0, rest)) if rest.starts_with('/') => return below(prefix, rest),
        Some((0, query)) => return below("", &format!("{own}{query}")),
        _ => return below("", &format!("{}/{location}", own.rsplit_once('/')?.0)),
    };
    let uri: Uri = absolute.parse().ok()?;
    below(prefix, uri.path_and_query()?.as_str()).filter(|_| origin(&uri) == origin(base))
}

fn below(prefix: &str, path: &str) -> Option<String> {
    path.strip_prefix(prefix).filter(|rest| check_path(rest).is_ok()).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_followed_only_within_the_resource() {
        let base = Uri::from_static("https://pay.example/api/");
        for (location, wanted) in [
            ("https://PAY.example:443/api/jobs/1?a=b#top", Some("/jobs/1?a=b")),
            ("//pay.example/api/jobs/1", Some("/jobs/1")),
            ("/api/jobs/a:b", Some("/jobs/a:b")),
            ("jobs/1", Some("/v1/jobs/1")),
            ("7", Some("/v1/7")),
            ("?job=1", Some("/v1/orders?job=1")),
            ("http://pay.example/api/jobs/1", None),
            ("https://pay.example:444/api/jobs/1", None),
            ("https://pay.example@other.example/api/jobs/1", None),
            ("//other.example/api/jobs/1", None),
            ("/apiary/jobs/1", None),
            ("/jobs/1", None),
            ("/api/%2e%2e/admin", None),
            ("../../admin", None),
            ("mailto:a", None),
            ("", None),
        ] {
            let found = path_within(&base, "/v1/orders?x=/y", location);
            assert_eq!(found.as_deref(), wanted, "{location}");
        }
    }
}
