//! The HTTP request of a call, and its checks.

use std::{fmt::Display, time::SystemTime};

use bytes::Bytes;
use handfast_core::plan::{Call, Verb};
use http_body_util::Full;
use hyper::{
    HeaderMap, Method, Request,
    header::{ACCEPT_ENCODING, AUTHORIZATION, HeaderName, HeaderValue},
};
use percent_encoding::percent_decode;
use sha2::{Digest as _, Sha256};

use super::{CallOptions, Service, ServiceCall, signature::digest};

pub(super) const TRANSACTION: HeaderName = HeaderName::from_static("handfast-transaction");
pub(super) const BRANCH: HeaderName = HeaderName::from_static("handfast-branch");
pub(super) const CALL: HeaderName = HeaderName::from_static("handfast-call");
pub(super) const ATTEMPT: HeaderName = HeaderName::from_static("handfast-attempt");
/// These two tell a service that it may answer 202 and reply later: for which branch, and how soon.
const REPLY_BRANCH: HeaderName = HeaderName::from_static("handfast-reply-branch");
const REPLY_WITHIN: HeaderName = HeaderName::from_static("handfast-reply-within-ms");
/// The lock under which a call is made. A call may have it, as the only header of ours.
const FENCE: &str = "handfast-fence";
/// How long a service must remember the call. The node adds it; [`check_call`] refuses it.
const KEEP: &str = "handfast-keep-ms";
/// The place of an item in its list. The node adds it too. It becomes a part of the id.
const ITEM: &str = "handfast-item";
const KEY: HeaderName = HeaderName::from_static("idempotency-key");
const TRACE: HeaderName = HeaderName::from_static("traceparent");
const TRACE_STATE: HeaderName = HeaderName::from_static("tracestate");
/// Requests are kept in the log, so credentials belong into the configuration.
const CREDENTIALS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];
/// Most headers of a call, and of a resource.
const HEADERS_MAX: usize = 64;
/// Longest path with its query.
const PATH_BYTES_MAX: usize = 8 * 1024;
/// Headers of ours in a call, and those of every request, at most.
const OUR_HEADERS: usize = 14;
/// How often a path is decoded to see what servers may make of it. Each round reads all of it.
const DECODINGS_MAX: usize = 8;
/// Longest value of a header.
const HEADER_BYTES_MAX: usize = 8 * 1024;

impl Service {
    /// The request that a call becomes. The error says why it cannot be sent.
    pub(super) fn request(
        &self,
        mut call: ServiceCall,
        options: &CallOptions,
        authorization: Option<HeaderValue>,
    ) -> Result<Request<Full<Bytes>>, String> {
        let branch = call.take_id();
        let keep = call.call.headers.iter().position(|(name, _)| name == KEEP);
        let keep = keep.map(|place| call.call.headers.remove(place).1);
        let (method, mut headers) = checked(&call.call, &call.call.path)?;
        let configured = self.headers.read().clone();
        headers.reserve(configured.len() + OUR_HEADERS);
        // Configured headers win over those of the transaction's caller.
        headers.extend(configured);
        headers.extend(authorization.map(|token| (AUTHORIZATION, token)));
        let verb = if options.is_poll { "poll" } else { call.verb.name() };
        // With a key, a service may repeat its first response for ever.
        if !options.is_poll {
            let key = idempotency_key(&branch, call.verb, call.call.key);
            headers.insert(
                KEY,
                value(if call.has_uuid_key { uuid_key(&call.gid, &key) } else { key })?,
            );
        }
        headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        headers.insert(TRANSACTION, value(call.gid)?);
        headers.insert(BRANCH, value(branch)?);
        headers.insert(CALL, HeaderValue::from_static(verb));
        headers.insert(ATTEMPT, HeaderValue::from(call.attempt));
        if let Some(keep_ms) = keep {
            headers.insert(KEEP, value(keep_ms)?);
        }
        if let Some(later) = &options.later {
            headers.insert(REPLY_BRANCH, value(later.branch.clone())?);
            headers.insert(REPLY_WITHIN, HeaderValue::from(later.within_ms));
        }
        if !call.trace.is_empty() {
            headers.insert(TRACE, value(call.trace)?);
            if !call.trace_state.is_empty() {
                headers.insert(TRACE_STATE, value(call.trace_state)?);
            }
        }
        let body = call.call.body.into_bytes();
        let signing = self.signer.as_ref().map(|signer| (signer.get(), digest(&body)));
        let mut request = self.caller.request(method, &call.call.path, headers, body)?;
        if let Some((signer, body_sha256)) = signing {
            signer.sign(&mut request, &body_sha256, SystemTime::now());
        }
        Ok(request)
    }
}

impl ServiceCall {
    /// Makes this the call for one item of its branch.
    pub fn set_item(&mut self, item: u16) {
        self.call.headers.push((ITEM.into(), item.to_string()));
    }

    /// The id of the branch or item, which is no longer among the headers afterwards.
    pub fn take_id(&mut self) -> String {
        let item = self.call.headers.extract_if(.., |(name, _)| name == ITEM).last();
        match item {
            Some((_, item)) => item_id(&self.branch, item),
            None => self.branch.to_string(),
        }
    }
}

/// The id of an item. To its participant, each item is a branch of its own.
pub fn item_id(branch: &impl Display, item: impl Display) -> String {
    format!("{branch}.{item}")
}

/// The `Idempotency-Key` of a call whose key an operator has changed `edits` times.
pub fn idempotency_key(branch_id: &str, verb: Verb, edits: u32) -> String {
    match edits {
        0 => [branch_id, "/", verb.name()].concat(),
        edits => format!("{branch_id}/{}/{edits}", verb.name()),
    }
}

/// The UUID that is sent in place of an [`idempotency_key`]. The gid is part of it, because the ids
/// of branches may come again after a loss of the log. It has version 4, the only one that some
/// providers accept.
pub fn uuid_key(gid: &str, key: &str) -> String {
    let hash = Sha256::digest([gid, "/", key].concat());
    let bits = u128::from_be_bytes(std::array::from_fn(|at| hash[at]));
    let bits = bits & !(0xf << 76 | 0b11 << 62) | 4 << 76 | 0b10 << 62;
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

/// The idempotency key of a saga's function, which its undo gets too.
pub fn function_key(gid: &str, branch_id: &str, is_uuid: bool) -> String {
    if is_uuid { uuid_key(gid, branch_id) } else { [gid, "/", branch_id].concat() }
}

/// Checks a call whose templates may, but need not, be filled in.
///
/// # Errors
/// What is wrong with it; it can never be sent.
pub fn check_call(call: &Call) -> Result<(), String> {
    match call.path.contains('{') {
        true => checked(call, &filled_in(&call.path)).map(drop),
        false => check_rendered_call(call),
    }
}

/// Checks a call whose templates are filled in, so that braces in it are text.
///
/// # Errors
/// What is wrong with it; it can never be sent.
pub fn check_rendered_call(call: &Call) -> Result<(), String> {
    match call.headers.is_empty() {
        true => method(call).and_then(|_| check_path(&call.path)),
        false => checked(call, &call.path).map(drop),
    }
}

/// A path with something, whatever it is, in the place of every `{{name}}`.
fn filled_in(mut path: &str) -> String {
    let mut filled = String::new();
    while let Some((before, (_, after))) =
        path.split_once("{{").and_then(|(before, from)| Some((before, from.split_once("}}")?)))
    {
        filled += before;
        filled.push('0');
        path = after;
    }
    filled + path
}

fn method(call: &Call) -> Result<Method, String> {
    let method = Method::from_bytes(call.method.as_bytes());
    let method = method.ok().filter(|method| *method != Method::CONNECT);
    method.ok_or_else(|| format!("{:?} is not a method", call.method))
}

/// With this path in the place of its own.
fn checked(call: &Call, path: &str) -> Result<(Method, HeaderMap), String> {
    let method = method(call)?;
    check_path(path)?;
    let is_reserved =
        |name: &str| name != FENCE && is_reserved(name) || CREDENTIALS.contains(&name);
    let headers = headers(&call.headers, is_reserved)?;
    Ok((method, headers))
}

/// A path must name the same thing to us, to proxies and to the service.
pub(super) fn check_path(path: &str) -> Result<(), String> {
    if !path.starts_with('/') {
        return Err("the path does not start with `/`".into());
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(format!("the path is longer than {PATH_BYTES_MAX} bytes"));
    }
    if path.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'/'..=b'9' | b'-')) {
        return Ok(());
    }
    if let Some(odd) = path.chars().find(|c| !c.is_ascii_graphic() || matches!(c, '#' | '\\')) {
        return Err(format!("the path holds {odd:?}"));
    }
    if !path.bytes().any(|byte| matches!(byte, b'.' | b'%')) {
        return Ok(());
    }
    let plain = path.split('?').next().unwrap_or_default();
    match plain.split('/').find(|segment| holds_dots(segment)) {
        Some(dots) => Err(format!(
            "the path holds `{dots}`, which servers read as `.` or `..`: it would name something \
             else"
        )),
        None => Ok(()),
    }
}

/// Whether some server reads a segment as `.` or `..`, or as a path that holds one: servers decode
/// it, often more than once, take a back slash for a slash, and leave out what follows a `;`. One
/// that is encoded more often than anybody decodes counts as such.
fn holds_dots(segment: &str) -> bool {
    let mut segment = segment.as_bytes().to_vec();
    for _ in 0..DECODINGS_MAX {
        let parts = segment.split(|byte| matches!(byte, b'/' | b'\\'));
        let mut names = parts.map(|part| part.split(|byte| *byte == b';').next());
        if names.any(|name| matches!(name, Some(b"." | b".."))) {
            return true;
        }
        let decoded: Vec<u8> = percent_decode(&segment).collect();
        if decoded == segment {
            return false;
        }
        segment = decoded;
    }
    true
}

/// Whether a header is ours, or would make another request of it.
pub(super) fn is_reserved(name: &str) -> bool {
    match name {
        "connection" | "content-length" | "expect" | "host" | "idempotency-key" | "keep-alive"
        | "proxy-connection" | "te" | "traceparent" | "trailer" | "transfer-encoding"
        | "upgrade" => true,
        _ => name.starts_with("handfast-"),
    }
}

pub(super) fn headers(
    from: &[(String, String)],
    is_reserved: impl Fn(&str) -> bool,
) -> Result<HeaderMap, String> {
    if from.len() > HEADERS_MAX {
        return Err(format!("there are more than {HEADERS_MAX} headers"));
    }
    let mut headers = HeaderMap::with_capacity(from.len());
    for (name, text) in from {
        let name = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| format!("{name:?} is not the name of a header"))?;
        if is_reserved(name.as_str()) {
            return Err(format!("the header `{name}` cannot be set by a call"));
        }
        let value = value(text.clone()).map_err(|why| format!("the header `{name}`: {why}"))?;
        headers.insert(name, value);
    }
    Ok(headers)
}

/// Control characters are refused: a line break would begin another header. No text is shown, for
/// it may be secret.
fn value(text: String) -> Result<HeaderValue, String> {
    if text.len() > HEADER_BYTES_MAX {
        return Err(format!("it is longer than {HEADER_BYTES_MAX} bytes"));
    }
    // As bytes, because `http` refuses a text that is not ASCII.
    let mut value = HeaderValue::try_from(text.into_bytes()).map_err(|_| {
        "it contains a character that is not visible ASCII, such as a line break".to_owned()
    })?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_encoded_again_and_again_is_refused_at_once() {
        let encoded = |times: usize| format!("/a%{}2e", "25".repeat(times));
        assert_eq!(check_path("/100%25"), Ok(()));
        assert_eq!(check_path(&encoded(6)), Ok(()));
        assert!(check_path(&encoded(8)).is_err());
        assert!(check_path(&encoded(4_000)).is_err());
    }

    #[test]
    fn a_header_is_sent_as_utf8_but_never_with_a_line_break() {
        assert_eq!(value("Müller".into()).unwrap().as_bytes(), "Müller".as_bytes());
        assert!(value("a\r\nb: c".into()).is_err());
    }
}
