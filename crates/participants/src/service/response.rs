//! A response of a service, for the node's rules to look at.

use std::collections::BTreeMap;

use handfast_core::{plan::Verb, vote::Reply};
use hyper::{
    Uri,
    header::{CONTENT_TYPE, LOCATION},
};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};

use super::{
    OMITTED, Service,
    answer::{self, Question},
    marks,
    request::check_path,
};
use crate::http::{Answer, credentials::TextKind};

/// The header with the address of a job's state, in Azure's services and their like.
const OPERATION_LOCATION: &str = "operation-location";
/// What services leave unencoded in an address, besides letters that are not ASCII.
const UNENCODED: &AsciiSet = &CONTROLS.add(b' ');

impl Service {
    /// The `Content-Type` among the resource's headers. It replaces that of a call.
    pub fn content_type(&self) -> Option<String> {
        Some(self.headers.read().get(CONTENT_TYPE)?.to_str().ok()?.into())
    }
}

/// A response, with the call that it belongs to.
pub struct ServiceResponse<'a> {
    pub(super) question: Question,
    pub(super) answer: Answer,
    /// The address of the resource.
    pub(super) base: &'a Uri,
    /// The path of the request below that, if the response names an address.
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
        self.path_in(LOCATION.as_str())
    }

    /// The same for its `Operation-Location`.
    pub fn operation_location(&self) -> Option<String> {
        self.path_in(OPERATION_LOCATION)
    }

    fn path_in(&self, header: &str) -> Option<String> {
        let address = percent_encode(self.answer.headers.get(header)?.as_bytes(), UNENCODED);
        path_within(self.base, &self.path, &address.to_string())
    }

    /// Whether the handler itself has made it, as its `Handfast-Answer` shows.
    pub fn is_marked(&self) -> bool {
        marks::is_marked(self.answer.status, &self.answer.headers)
    }

    /// The function that has failed, as its `Handfast-Function` names it.
    pub fn function(&self) -> Option<String> {
        let encoded = self.answer.headers.get("handfast-function")?;
        let name = percent_decode(encoded.as_bytes()).decode_utf8_lossy();
        Some(self.answer.credentials.hide(&name, TextKind::Error).into_owned())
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
        answer::refusal(self.question, &self.answer)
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
        let scheme = uri.scheme_str()?.to_ascii_lowercase();
        let port = uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
        Some((scheme, uri.host()?.to_ascii_lowercase(), port))
    };
    let of_origin = |address: &str| {
        let uri = address.parse::<Uri>().ok().filter(|uri| origin(uri) == origin(base))?;
        Some(uri.path().to_owned())
    };
    let (location, prefix) = (location.split('#').next()?, base.path().trim_end_matches('/'));
    let (reference, query) = location.split_at(location.find('?').unwrap_or(location.len()));
    let own = [prefix, path.split('?').next()?].concat();
    let target = match reference.find([':', '/']).map(|at| (at, &reference[at..])) {
        _ if location.is_empty() => return None,
        _ if reference.is_empty() => own,
        Some((_, rest)) if rest.starts_with(':') => of_origin(reference)?,
        Some((0, rest)) if rest.starts_with("//") => {
            of_origin(&format!("{}:{rest}", base.scheme_str()?))?
        }
        Some((0, rest)) => rest.to_owned(),
        _ => format!("{}/{reference}", own.rsplit_once('/')?.0),
    };
    let below = [without_dot_segments(&target).strip_prefix(prefix)?, query].concat();
    check_path(&below).is_ok().then_some(below)
}

/// RFC 3986, section 5.2.4, for a path that begins with a slash.
fn without_dot_segments(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = kept.pop(),
            name => kept.push(name),
        }
    }
    kept.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
    format!("/{}", kept.join("/"))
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
            ("./jobs/1", Some("/v1/jobs/1")),
            ("../../api/jobs/1", Some("/jobs/1")),
            ("/api/../admin", None),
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

    #[test]
    fn references_are_resolved_as_in_the_examples_of_rfc_3986() {
        let examples = "g /b/c/g, ./g /b/c/g, g/ /b/c/g/, /g /g, ?y /b/c/d;p?y, g?y /b/c/g?y, \
            g#s /b/c/g, ;x /b/c/;x, . /b/c/, ./ /b/c/, .. /b/, ../ /b/, ../g /b/g, ../.. /, \
            ../../g /g, ../../../g /g, /./g /g, /../g /g, g. /b/c/g., ..g /b/c/..g, ./../g /b/g, \
            ./g/. /b/c/g/, g/./h /b/c/g/h, g/../h /b/c/h, g;x=1/../y /b/c/y, \
            g?y/../x /b/c/g?y/../x, g#s/../x /b/c/g, HTTP://a/x/../g /g, //a?y /?y";
        for (reference, wanted) in examples.split(", ").filter_map(|it| it.split_once(' ')) {
            let found = path_within(&Uri::from_static("http://a"), "/b/c/d;p?q", reference);
            assert_eq!(found.as_deref(), Some(wanted), "{reference}");
        }
    }
}
