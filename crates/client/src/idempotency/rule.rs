//! The rules of an HTTP service: which requests need a key, and what makes two of them the same.

use std::str::FromStr;

use hyper::{Method, header::HeaderName};
use serde::{Deserialize, Serialize};

use super::{KEY, caller::CallerHeaders, json::Pointer};
use crate::wire::{IfUnknown, header::decoded};

/// The most headers and fields that a rule can name, and the longest name.
const PARTS_MAX: usize = 24;
const NAME_BYTES_MAX: usize = 150;
/// The methods that a route can name. HTTP allows any word, but a rule for `ANY` or `PSOT` would
/// never apply, and requests would be taken for those of another caller.
const METHODS: [&str; 14] = [
    "POST",
    "PUT",
    "PATCH",
    "DELETE",
    "COPY",
    "MOVE",
    "LINK",
    "UNLINK",
    "LOCK",
    "UNLOCK",
    "MERGE",
    "MKCOL",
    "PROPPATCH",
    "PURGE",
];

/// How requests with an idempotency key are treated. Start from [`Rule::default`], and change what
/// should be different:
///
/// ```
/// use handfast_client::idempotency::Rule;
///
/// let rule = Rule { route: "POST /payments".into(), key_required: true, ..Rule::default() };
/// ```
///
/// Rules can also be read from a file, with serde.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rule {
    /// The requests to which the rule applies, such as `POST /payments/{id}` or `/files/{*path}`.
    /// Without a method, it applies to all methods. Empty (default): to all requests.
    pub route: String,
    /// Whether requests without a key are refused. They pass by default.
    pub key_required: bool,
    /// The header with the key, such as `Webhook-Id`. Empty (default): `Idempotency-Key`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key_header: String,
    /// The headers that tell who sends a request. Keys of different callers are different keys.
    /// `cookie:session` stands for the cookie `session`, and `nobody` alone gives all requests one
    /// shared set of keys. Empty (default): the layer's [`caller`](super::Idempotency::caller).
    pub caller: Vec<String>,
    /// Whether requests with none of these headers are refused. By default, they are all taken for
    /// requests of one caller.
    pub caller_required: bool,
    /// Headers that belong to what is requested, besides method, path, query and body. A repeated
    /// request must have the same values.
    pub headers: Vec<String>,
    /// The fields of a JSON body that belong to what is requested, as JSON pointers such as
    /// `/order/id`. Default: all.
    pub fields: Vec<String>,
    /// How long a request waits while the same request is running. Default 30000.
    pub wait_ms: u64,
    /// What it is answered after that.
    pub if_running: IfRunning,
    /// Whether a request runs again if nobody knows how far it came the first time: its service
    /// crashed, panicked or lost the answer. By default, it is refused.
    pub if_unknown: IfUnknown,
    /// Whether requests run also while the store is away. Then they may be done twice. By default,
    /// they are refused.
    pub run_without_store: bool,
    /// Statuses whose answers are stored, besides the [usual ones](super#what-is-stored).
    pub keep: Vec<u16>,
    /// Statuses after which a request may be tried again under its key, besides the usual ones.
    pub retry: Vec<u16>,
    /// Headers of answers that are not stored, besides `Set-Cookie`, `X-Auth-Token` and the other
    /// usual credentials.
    pub secret_headers: Vec<String>,
    /// How long answers are kept. Default: as long as the store keeps them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retain_ms: Option<u64>,
    /// How long a request is taken for running after its service has died. Default: what the store
    /// says.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// The longest body of a request with a key. Default 2 MiB.
    pub request_bytes_max: usize,
    /// The longest body of an answer that is stored. Default 1 MiB.
    pub response_bytes_max: usize,
    /// The address where your documentation explains idempotency keys to callers. It is sent with
    /// each refusal.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub docs: String,
}

/// The answer to a request while the same request is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IfRunning {
    /// 409, with the time after which to send it again (default).
    #[default]
    Refuse,
    /// 202, with an address in `Location` at which the answer will be.
    Accept,
}

impl Default for Rule {
    fn default() -> Self {
        Self {
            route: String::new(),
            key_required: false,
            key_header: String::new(),
            caller: Vec::new(),
            caller_required: false,
            headers: Vec::new(),
            fields: Vec::new(),
            wait_ms: 30_000,
            if_running: IfRunning::Refuse,
            if_unknown: IfUnknown::Refuse,
            run_without_store: false,
            keep: Vec::new(),
            retry: Vec::new(),
            secret_headers: Vec::new(),
            retain_ms: None,
            lease_ms: None,
            request_bytes_max: 2 << 20,
            response_bytes_max: 1 << 20,
            docs: String::new(),
        }
    }
}

/// Why a [`Rule`] cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: `{field}` is wrong: {why}", name(.route))]
pub struct BadRule {
    /// The rule's route.
    pub route: String,
    /// The field.
    pub field: &'static str,
    /// What is wrong with it.
    pub why: String,
}

/// How messages name a rule.
fn name(route: &str) -> String {
    match route {
        "" => "the rule without `route`".into(),
        route => format!("the rule for `{route}`"),
    }
}

/// A rule whose texts are parsed.
#[derive(Debug)]
pub(super) struct Checked {
    pub rule: Rule,
    pub key_header: HeaderName,
    /// `None` if the rule leaves it to the layer.
    pub caller: Option<CallerHeaders>,
    pub headers: Vec<HeaderName>,
    pub fields: Vec<Pointer>,
    route: Route,
}

/// The parsed `route` of a rule.
#[derive(Debug, Default)]
struct Route {
    method: Option<Method>,
    /// `None` for all paths.
    path: Option<Vec<Part>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Any,
    /// Everything that follows.
    Rest,
}

impl Checked {
    pub fn new(rule: Rule) -> Result<Self, BadRule> {
        let bad = |field, why| BadRule { route: rule.route.clone(), field, why };
        let route = rule.route.parse().map_err(|why| bad("route", why))?;
        let key_header = match &*rule.key_header {
            "" => KEY,
            name => header(name).map_err(|why| bad("key_header", why))?,
        };
        let caller = CallerHeaders::parse(&rule.caller).map_err(|why| bad("caller", why))?;
        let headers = all(&rule.headers, header).map_err(|why| bad("headers", why))?;
        let fields = all(&rule.fields, Pointer::new).map_err(|why| bad("fields", why))?;
        all(&rule.secret_headers, header).map_err(|why| bad("secret_headers", why))?;
        for (field, statuses) in [("keep", &rule.keep), ("retry", &rule.retry)] {
            if let Some(odd) = statuses.iter().find(|status| !(200..600).contains(*status)) {
                return Err(bad(field, format!("{odd} is not a status from 200 to 599")));
            }
        }
        if let Some(both) = rule.keep.iter().find(|status| rule.retry.contains(status)) {
            return Err(bad("retry", format!("{both} is in `keep`, too")));
        }
        let names = || rule.headers.iter().chain(&rule.fields);
        if names().count() > PARTS_MAX || names().any(|name| name.len() > NAME_BYTES_MAX) {
            let why = format!("with `headers`, {PARTS_MAX} names of {NAME_BYTES_MAX} bytes fit");
            return Err(bad("fields", why));
        }
        Ok(Self { rule, key_header, caller, headers, fields, route })
    }

    pub fn applies_to_all(&self) -> bool {
        self.route.method.is_none() && self.route.path.is_none()
    }

    pub fn applies(&self, method: &Method, path: &str) -> bool {
        let Route { method: only, path: parts } = &self.route;
        only.as_ref().is_none_or(|only| only == method)
            && parts.as_ref().is_none_or(|parts| fits(parts, path))
    }

    /// Checks that an earlier rule leaves some requests to this one.
    pub fn check_after(&self, earlier: &Self) -> Result<(), BadRule> {
        let (own, Route { method, path }) = (&self.route, &earlier.route);
        let has_all_paths =
            path.as_ref().is_none_or(|all| own.path.as_ref().is_some_and(|own| covers(all, own)));
        if has_all_paths && (method.is_none() || *method == own.method) {
            let earlier = name(&earlier.rule.route);
            let why = format!("it never applies, because {earlier} comes first; change the order");
            return Err(BadRule { route: self.rule.route.clone(), field: "route", why });
        }
        Ok(())
    }
}

fn all<T>(texts: &[String], parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    texts.iter().map(|text| parse(text)).collect()
}

pub(super) fn header(name: &str) -> Result<HeaderName, String> {
    name.parse().map_err(|_| format!("`{name}` is not the name of a header"))
}

impl FromStr for Route {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (method, path) = match text.split_once(' ') {
            Some((method, path)) => (Some(method), path.trim()),
            None if text.starts_with('/') || text.is_empty() => (None, text),
            None => (Some(text), ""),
        };
        let method = method.map(|name| match name.parse() {
            Ok(method) if METHODS.contains(&name) => Ok(method),
            _ => Err(format!(
                "`{name}` is not a method that changes something, such as POST; for all methods, \
                 leave it out"
            )),
        });
        let path = match path.strip_prefix('/') {
            Some(path) => Some(parts(path)?),
            None if path.is_empty() => None,
            None => return Err(format!("`{path}` does not begin with `/`")),
        };
        Ok(Self { method: method.transpose()?, path })
    }
}

fn parts(path: &str) -> Result<Vec<Part>, String> {
    let part = |text: &str| match text.strip_prefix('{').and_then(|text| text.strip_suffix('}')) {
        Some(name) if name.starts_with('*') => Ok(Part::Rest),
        Some(_) => Ok(Part::Any),
        None if text.contains(['{', '}', '?', '#']) => {
            Err(format!("`{text}` is neither a plain part of a path nor a name in braces"))
        }
        // The patterns of other routers.
        None if text.starts_with(':') || text.contains(['*', '<', '>']) => Err(format!(
            "`{text}` is no pattern here: write `{{id}}` for one part, or `{{*rest}}` for the rest"
        )),
        None => Ok(Part::Text(decoded(text).unwrap_or_else(|| text.into()).to_ascii_lowercase())),
    };
    let parts = segments(path).map(part).collect::<Result<Vec<_>, _>>()?;
    match parts.iter().position(|part| *part == Part::Rest) {
        Some(at) if at + 1 < parts.len() => Err("nothing can follow `{*…}`".into()),
        _ => Ok(parts),
    }
}

/// The parts of a path, however many slashes are around them.
pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

/// Many services take `/pay/`, `//pay`, `/Pay` and `/p%61y` for `/pay`, so its rule applies to all
/// of them.
fn fits(parts: &[Part], path: &str) -> bool {
    let is_same = |text: &str, segment: &str| {
        text.eq_ignore_ascii_case(segment)
            || segment.contains('%')
                && decoded(segment).is_some_and(|it| text.eq_ignore_ascii_case(&it))
    };
    let mut segments = segments(path);
    for part in parts {
        match (part, segments.next()) {
            (Part::Rest, rest) => return rest.is_some() || path.ends_with('/'),
            (Part::Any, Some(_)) => {}
            (Part::Text(text), Some(segment)) if is_same(text, segment) => {}
            _ => return false,
        }
    }
    segments.next().is_none()
}

/// Whether each path that fits `some` also fits `all`.
fn covers(all: &[Part], some: &[Part]) -> bool {
    match (all, some) {
        ([], []) | ([Part::Rest], [_, ..]) => true,
        ([Part::Any, all @ ..], [Part::Any | Part::Text(_), some @ ..]) => covers(all, some),
        ([one, all @ ..], [other, some @ ..]) => one == other && covers(all, some),
        _ => false,
    }
}
