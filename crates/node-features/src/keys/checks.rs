//! Validates requests about idempotency keys, and converts them to the types of the key's state
//! machine.
//!
//! The limits and defaults of keys, leases, fingerprints and stored responses are all here.
//! `requests.rs` calls the checks before a request reaches the machine, so an invalid request
//! changes nothing. A "scope" here is the namespace of a key.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use handfast_core::key::{Begin, End, Point, Response};
use handfast_node_base::config::KEYS_RETAIN_MS_MIN;
use handfast_wire as wire;

use super::{error::KeyError, secret::CALLER_BYTES};

/// Longest key, in bytes.
const KEY_BYTES_MAX: usize = 255;
/// Longest scope, in bytes, with the hash of the caller.
const SCOPE_BYTES_MAX: usize = 200;
/// Longest name of a worker, a request, a step or a part of a request, in bytes.
const TEXT_BYTES_MAX: usize = 200;
/// Most parts of a fingerprint.
const PARTS_MAX: usize = 32;
/// The range of a lease, in milliseconds. An owner that works for longer renews it.
const LEASE_MS: (u64, u64) = (100, 24 * 60 * 60 * 1_000);
const LEASE_MS_DEFAULT: u64 = 60_000;
/// The longest wait of one request. A client that wants to wait for longer asks again.
const WAIT_MS_MAX: u64 = 10 * 60 * 1_000;
/// Longest result of a step, in bytes of JSON.
const POINT_BYTES_MAX: usize = 16 * 1024;
/// Longest body of a response that is stored, in bytes.
pub const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// Most bytes of the headers of a response that is stored.
pub const HEADERS_BYTES_MAX: usize = 64 * 1024;
const LIMIT_MAX: usize = 1_000;

type Checked<T> = Result<T, KeyError>;

fn wrong<T>(why: impl Into<String>) -> Checked<T> {
    Err(KeyError::Wrong(why.into()))
}

/// The name of the key's machine: the key, a space, and the scope, which has none. So the log's
/// index of names finds a key whose scope is not known.
pub(super) fn name(scope: &str, key: &str) -> Checked<Arc<str>> {
    segment("the scope", scope, SCOPE_BYTES_MAX, false)?;
    // It may come from a header, where spaces are allowed.
    segment("the key", key, KEY_BYTES_MAX, true)?;
    Ok([key, " ", scope].concat().into())
}

/// Checks a scope to which the hashes of callers will be added.
///
/// # Errors
/// What is wrong with it.
pub fn check_scope(scope: &str) -> Result<(), KeyError> {
    segment("the scope", scope, SCOPE_BYTES_MAX - CALLER_BYTES, false)
}

/// Checks a segment of a path.
fn segment(what: &str, text: &str, bytes_max: usize, has_spaces: bool) -> Checked<()> {
    let allowed = if has_spaces { "visible ASCII and spaces" } else { "visible ASCII" };
    let is_fine = is_printable_ascii(text) && (has_spaces || !text.contains(' '));
    let mut others = text.chars().filter(|c| !(c.is_ascii_graphic() || has_spaces && *c == ' '));
    match if is_fine { None } else { others.next() } {
        _ if !(1..=bytes_max).contains(&text.len()) => {
            wrong(format!("{what} has {} bytes; the range is 1 to {bytes_max}", text.len()))
        }
        Some(c) => wrong(format!("{what} holds {c:?}; allowed are {allowed}")),
        // Most clients and proxies change such paths, so they would name another key.
        None if matches!(text, "." | "..") => wrong(format!("{what} cannot be {text:?}")),
        None => Ok(()),
    }
}

/// The scope and the key of a machine.
pub(super) fn parts(name: &str) -> (&str, &str) {
    let (key, scope) = name.rsplit_once(' ').unwrap_or((name, ""));
    (scope, key)
}

/// A validated `:begin`.
pub(super) struct CheckedBegin {
    pub begin: Begin,
    pub runs_unknown: bool,
    pub wait_ms: u64,
}

pub(super) fn begin(asked: wire::BeginKey, retention_ms: u64) -> Checked<CheckedBegin> {
    let wire::BeginKey { fingerprint, lease_ms, retain_ms, wait_ms, worker, request, .. } = asked;
    let named = |field, text: Option<String>| {
        text.map(|text| self::text(field, &text).map(|()| text.into())).transpose()
    };
    self::fingerprint(&fingerprint)?;
    let retain_ms = retain_ms.unwrap_or(retention_ms);
    Ok(CheckedBegin {
        begin: Begin {
            fingerprint: Arc::new(fingerprint),
            request: named("request", request)?,
            worker: named("worker", worker)?,
            lease_ms: lease(lease_ms)?.unwrap_or(LEASE_MS_DEFAULT),
            retain_ms: within("retain_ms", retain_ms, (KEYS_RETAIN_MS_MIN, retention_ms))?,
        },
        runs_unknown: asked.if_unknown.is_run(),
        wait_ms: within("wait_ms", wait_ms.unwrap_or(0), (0, WAIT_MS_MAX))?,
    })
}

fn fingerprint(parts: &BTreeMap<String, String>) -> Checked<()> {
    if parts.len() > PARTS_MAX {
        return wrong(format!("`fingerprint` has {} parts; the limit is {PARTS_MAX}", parts.len()));
    }
    for (name, digest) in parts {
        text("fingerprint", name)?;
        text("fingerprint", digest)?;
        match digest.split_once(':') {
            Some((algorithm, digest)) if !algorithm.is_empty() && !digest.is_empty() => {}
            _ => {
                let why = "is not a digest with the name of its algorithm, such as `sha256:9f86…`";
                return wrong(format!("the part {name:?} of `fingerprint` {why}"));
            }
        }
    }
    Ok(())
}

pub(super) fn lease(lease_ms: Option<u64>) -> Checked<Option<u64>> {
    lease_ms.map(|lease_ms| within("lease_ms", lease_ms, LEASE_MS)).transpose()
}

pub(super) fn point(wire::RecoveryPoint { name, data }: wire::RecoveryPoint) -> Checked<Point> {
    text("name", &name)?;
    let data = data.to_string();
    if data.len() > POINT_BYTES_MAX {
        let length = data.len();
        return wrong(format!(
            "the result of {name:?} has {length} bytes; the limit is {POINT_BYTES_MAX}"
        ));
    }
    Ok(Point { name: name.into(), data: data.into() })
}

/// The end of a run, and the answer for later requests.
pub(super) fn end(
    end: wire::KeyEnd,
    response: Option<wire::StoredResponse>,
) -> Checked<(End, Option<Arc<Response>>)> {
    let (end, is_final) = match end {
        wire::KeyEnd::Done => (End::Done, true),
        wire::KeyEnd::Failed => (End::Failed, true),
        wire::KeyEnd::Retry => (End::Retry, false),
        wire::KeyEnd::Unknown => (End::Unknown, false),
    };
    match response {
        Some(_) if !is_final => wrong("`response` is only for `done` and `failed`"),
        None if is_final => wrong("`response` is missing: later requests get it as their answer"),
        response => Ok((end, response.map(self::response).transpose()?.map(Arc::new))),
    }
}

fn response(response: wire::StoredResponse) -> Checked<Response> {
    let wire::StoredResponse { status, headers, body, base64, omitted } = response;
    let header_bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    // Four characters are three bytes; the padding is none.
    let body_bytes = if base64 { body.trim_end_matches('=').len() * 3 / 4 } else { body.len() };
    let cure = "store it without `body` and with `omitted: true`";
    match status {
        200..=599 if header_bytes > HEADERS_BYTES_MAX => wrong(format!(
            "its headers have {header_bytes} bytes; the limit is {HEADERS_BYTES_MAX}"
        )),
        200..=599 if body_bytes > RESPONSE_BYTES_MAX => wrong(format!(
            "its body has {body_bytes} bytes; the limit is {RESPONSE_BYTES_MAX}: {cure}"
        )),
        200..=599 if omitted && !body.is_empty() => wrong("it has a `body`, and is `omitted`"),
        200..=599 if base64 && BASE64.decode(&body).is_err() => wrong("`body` is not Base64"),
        200..=599 => Ok(Response { status, headers, body, base64, omitted }),
        _ => wrong(format!("its status is {status}; the range is 200 to 599")),
    }
}

/// Checks the length of a page.
pub(super) fn limit(limit: Option<usize>) -> Checked<usize> {
    let limit = limit.unwrap_or(100);
    match limit {
        1..=LIMIT_MAX => Ok(limit),
        _ => wrong(format!("`limit` is {limit}; the range is 1 to {LIMIT_MAX}")),
    }
}

fn text(field: &str, text: &str) -> Checked<()> {
    match text.len() {
        0 => wrong(format!("`{field}` holds an empty text")),
        length if length > TEXT_BYTES_MAX => {
            wrong(format!("a text in `{field}` has {length} bytes; the limit is {TEXT_BYTES_MAX}"))
        }
        _ if !is_printable_ascii(text) && text.contains(char::is_control) => {
            wrong(format!("a text in `{field}` holds a control character"))
        }
        _ => Ok(()),
    }
}

/// True for nearly all texts, and far quicker than a look at each character: without an early exit,
/// many bytes are compared at once.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes().fold(true, |is, byte| is & (b' '..=b'~').contains(&byte))
}

fn within(field: &str, ms: u64, (min, max): (u64, u64)) -> Checked<u64> {
    if (min..=max).contains(&ms) {
        return Ok(ms);
    }
    wrong(format!("`{field}` is {ms}; the range is {min} to {max}"))
}
