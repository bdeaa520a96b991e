//! Who sends a request, as a digest.

use std::{fmt, sync::Arc};

use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, COOKIE, HeaderName},
};
use sha2::{Digest as _, Sha256};

use super::{digest::text_of, fingerprint::add, rule::header};
use crate::wire::GUEST_PART;

/// As the only entry of `caller`, it gives all requests one shared set of keys.
const NOBODY: &str = "nobody";

/// The parsed setting `caller`. It is empty for [`NOBODY`].
#[derive(Clone, Debug)]
pub(super) struct CallerHeaders(Arc<[Source]>);

#[derive(Debug)]
enum Source {
    Header(HeaderName),
    Cookie(String),
}

/// The sender of one request.
pub struct Identity {
    /// `None` for nobody.
    pub caller: Option<String>,
    /// As in [`BeginKey`](crate::wire::BeginKey).
    pub former_caller: Option<String>,
    /// The headers that count if the request has no user.
    pub(super) headers: CallerHeaders,
}

impl CallerHeaders {
    /// `None` if the list is empty, and so declares no caller.
    pub fn parse(names: &[String]) -> Result<Option<Self>, String> {
        let has_nobody = names.iter().any(|name| name.eq_ignore_ascii_case(NOBODY));
        match (names.len(), has_nobody) {
            (0, _) => Ok(None),
            (1, true) => Ok(Some(Self(Arc::new([])))),
            (_, true) => Err(format!("`{NOBODY}` cannot stand beside a header: remove one")),
            (_, false) => {
                let sources = names.iter().map(|name| source(name));
                Ok(Some(Self(sources.collect::<Result<_, _>>()?)))
            }
        }
    }

    /// For a request without a user, if no header is named. Cookies change too often to count.
    pub fn authorization() -> Self {
        Self(Arc::new([Source::Header(AUTHORIZATION)]))
    }

    pub fn is_nobody(&self) -> bool {
        self.0.is_empty()
    }

    pub fn identify(self, user: Option<&str>, headers: &HeaderMap) -> Identity {
        let caller = user.map(of_user).or_else(|| of_headers(&self.0, headers));
        // Version 0.6.0 has stored its keys under these by default.
        let former = of_headers(&[Source::Header(AUTHORIZATION), Source::Header(COOKIE)], headers);
        let former_caller = (former != caller).then(|| former.unwrap_or_default());
        Identity { caller, former_caller, headers: self }
    }
}

impl Identity {
    /// Requests without a caller share their keys, but must not get each other's responses. So
    /// their cookies count for the fingerprint. As a caller, a changed cookie would run them again.
    ///
    /// A look compares only the parts that it has, so it has this one also without cookies.
    pub(super) fn guest_part(&self, is_look: bool) -> Option<(String, String)> {
        if self.caller.is_some() || self.headers.is_nobody() {
            return None;
        }
        let cookies = self.former_caller.clone();
        let digest = cookies.or_else(|| is_look.then(|| text_of(Sha256::new())))?;
        Some((GUEST_PART.into(), digest))
    }
}

impl fmt::Display for CallerHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.0.iter().map(|source| match source {
            Source::Header(name) => name.to_string(),
            Source::Cookie(name) => format!("cookie:{name}"),
        });
        f.write_str(&Vec::from_iter(names).join(", "))
    }
}

fn source(text: &str) -> Result<Source, String> {
    match text.split_once(':') {
        Some((kind, name)) if kind.trim().eq_ignore_ascii_case("cookie") => {
            // A name that no cookie has would make all callers one.
            let name = name.trim();
            let is_odd = |c: char| c.is_whitespace() || c.is_control() || "=;,".contains(c);
            match name.is_empty() || name.contains(is_odd) {
                true => Err(format!("`{name}` is not the name of one cookie")),
                false => Ok(Source::Cookie(name.into())),
            }
        }
        _ => header(text).map(Source::Header),
    }
}

/// `None` if the request has none of these headers.
fn of_headers(sources: &[Source], headers: &HeaderMap) -> Option<String> {
    let mut digest = Sha256::new();
    let mut is_known = false;
    for source in sources {
        let (name, mut values): (&str, Vec<&[u8]>) = match source {
            Source::Cookie(name) => {
                (name, cookies(headers).filter_map(|cookie| named(cookie, name)).collect())
            }
            Source::Header(name) if name == COOKIE => (name.as_str(), cookies(headers).collect()),
            Source::Header(name) => (
                name.as_str(),
                headers.get_all(name).iter().map(|value| value.as_bytes()).collect(),
            ),
        };
        // Browsers promise no order for cookies.
        values.sort_unstable();
        for value in values {
            is_known = true;
            digest.update([u8::from(matches!(source, Source::Cookie(_)))]);
            add(&mut digest, name.as_bytes());
            add(&mut digest, value);
        }
    }
    is_known.then(|| text_of(digest))
}

/// Who sends a request, by the user's id. A digest of headers begins with the byte 0 or 1, so no
/// header can give the same.
fn of_user(id: &str) -> String {
    let mut digest = Sha256::new_with_prefix([2]);
    add(&mut digest, id.as_bytes());
    text_of(digest)
}

fn cookies(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let all =
        headers.get_all(COOKIE).iter().flat_map(|value| value.as_bytes().split(|b| *b == b';'));
    all.map(<[u8]>::trim_ascii).filter(|cookie| !cookie.is_empty())
}

/// The value of a cookie, if it has this name.
fn named<'c>(cookie: &'c [u8], name: &str) -> Option<&'c [u8]> {
    cookie.strip_prefix(name.as_bytes())?.strip_prefix(b"=")
}
