//! The credentials of a resource, and how they are taken out of its responses.
//!
//! Some services quote a key that they do not accept, or return the whole request. Responses are
//! recorded and shown, so such a repetition is replaced.

mod guesses;
mod search;

use std::{borrow::Cow, ops::Range, sync::Arc};

use parking_lot::RwLock;
use serde_json::value::RawValue;

pub use self::guesses::is_credential_header;
use self::{
    guesses::{add_parts, credentials_in_headers},
    search::Pattern,
};

const HIDDEN: &str = "[hidden]";
/// How many values of one source are remembered. A service may repeat an earlier request.
const VERSIONS_MAX: usize = 16;
/// Something shorter would be found in ordinary words and numbers.
const CREDENTIAL_BYTES_MIN: usize = 6;
/// In an error, so many bytes in a row of a credential are hidden: it may have been cut off.
const FRAGMENT_BYTES_MIN: usize = 12;

/// Where a credential comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Address,
    Headers,
    BearerToken,
    ClientSecret,
    SigningSecret,
    ProxyLogin,
}

/// A text of the settings that responses must not show.
pub(crate) enum Credential {
    /// It is hidden everywhere.
    Certain(String),
    /// It may also be an ordinary value, so it is hidden only in errors and refusals.
    Possible(String),
    /// It most likely names something, as the code of a refusal may. It is hidden only in errors.
    Name(String),
}

/// The names of a resource's headers that its settings declare as secret or as public.
#[derive(Clone, Default)]
pub struct HeaderSecrecy {
    /// Their values are hidden in responses.
    pub secret: Vec<String>,
    /// Their values are never hidden.
    pub public: Vec<String>,
}

impl HeaderSecrecy {
    /// The names of the headers that count as credentials, by declaration or by their look.
    pub fn secret_names<'a>(&self, headers: &'a [(String, String)]) -> Vec<&'a str> {
        let is_secret = |header: &&(String, String)| {
            self.credentials_in(header).iter().any(|it| matches!(it, Credential::Certain(_)))
        };
        headers.iter().filter(is_secret).map(|(name, _)| name.as_str()).collect()
    }

    pub(crate) fn credentials_in(&self, header: &(String, String)) -> Vec<Credential> {
        let (name, value) = header;
        let is_in = |names: &[String]| names.iter().any(|it| it.eq_ignore_ascii_case(name));
        let mut all = Vec::new();
        if is_in(&self.secret) {
            add_parts(value, name.to_ascii_lowercase().ends_with("authorization"), &mut all);
        } else if !is_in(&self.public) {
            all = credentials_in_headers(std::slice::from_ref(header));
        }
        all
    }
}

/// What a text is for. Less is hidden in each kind than in the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TextKind {
    /// People read it, so hiding too much does little harm.
    Error,
    /// People read it, and the caller's program looks at its codes and the names of its fields.
    Refusal,
    /// Programs compute with it, so only what is certainly a credential is hidden.
    Value,
}

/// The current and recent credentials of a resource.
#[derive(Default)]
pub(crate) struct CredentialHistory(RwLock<Credentials>);

/// The credentials that were known at one time, oldest first.
#[derive(Clone, Default)]
pub(crate) struct Credentials(Arc<[Arc<Version>]>);

/// One value of a source.
struct Version {
    source: Source,
    value: String,
    patterns: Vec<Pattern>,
}

impl CredentialHistory {
    pub(crate) fn known(&self) -> Credentials {
        self.0.read().clone()
    }

    /// Remembers a password, token or key.
    pub(crate) fn add_secret(&self, source: Source, secret: &str) {
        self.add(source, secret, &|| vec![Credential::Certain(secret.into())]);
    }

    /// Remembers the `credentials` in a source's `value`, unless that value is known.
    pub(crate) fn add(
        &self,
        source: Source,
        value: &str,
        credentials: &dyn Fn() -> Vec<Credential>,
    ) {
        let is_same = |version: &Arc<Version>| version.source == source && version.value == value;
        if self.0.read().0.iter().rfind(|it| it.source == source).is_some_and(is_same) {
            return;
        }
        let patterns: Vec<_> = credentials().iter().flat_map(Pattern::all_of).collect();
        if patterns.is_empty() {
            return;
        }
        let mut known = self.0.write();
        let mut all = Vec::from_iter(known.0.iter().filter(|it| !is_same(it)).cloned());
        all.push(Arc::new(Version { source, value: value.into(), patterns }));
        if all.iter().filter(|it| it.source == source).count() > VERSIONS_MAX
            && let Some(oldest) = all.iter().position(|it| it.source == source)
        {
            all.remove(oldest);
        }
        *known = Credentials(all.into());
    }
}

impl Credentials {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the credentials in the headers of one branch. Those may come from an input or an
    /// output, with which programs compute, so they are hidden only in errors.
    pub(crate) fn add_of_branch(&mut self, headers: &[(String, String)]) {
        let secret = headers.iter().filter(|(name, value)| is_credential_header(name, value));
        let patterns = credentials_in_headers(&Vec::from_iter(secret.cloned())).into_iter();
        let patterns: Vec<_> = patterns
            .flat_map(
                |(Credential::Certain(it) | Credential::Possible(it) | Credential::Name(it))| {
                    Pattern::all_of(&Credential::Name(it))
                },
            )
            .collect();
        if !patterns.is_empty() {
            let own = Version { source: Source::Headers, value: String::new(), patterns };
            self.0 = self.0.iter().cloned().chain([Arc::new(own)]).collect();
        }
    }

    /// The text without the credentials in it. JSON stays JSON, with the same structure.
    pub(crate) fn hide<'a>(&self, text: &'a str, kind: TextKind) -> Cow<'a, str> {
        match self.places(text, kind) {
            places if places.is_empty() => text.into(),
            _ if serde_json::from_str::<&RawValue>(text).is_ok() => {
                self.hide_in_json(text, kind).into()
            }
            places => replaced(text, places).into(),
        }
    }

    fn places(&self, text: &str, kind: TextKind) -> Vec<Range<usize>> {
        if self.is_empty() {
            return Vec::new();
        }
        search::through_escapes(text.as_bytes(), &|text, places| {
            for pattern in self.0.iter().flat_map(|version| &version.patterns) {
                pattern.find(text, kind, places);
            }
        })
    }

    fn hide_in_json(&self, mut json: &str, kind: TextKind) -> String {
        let mut hidden = String::with_capacity(json.len());
        while let Some(start) = json.find(|c: char| matches!(c, '"' | '-' | '0'..='9')) {
            let (before, rest) = json.split_at(start);
            // A string or a number, which ends before the first byte that cannot belong to it.
            let mut values = serde_json::Deserializer::from_str(rest).into_iter::<&RawValue>();
            let written = values.next().and_then(Result::ok).map_or(rest, RawValue::get);
            let text = serde_json::from_str::<String>(written).unwrap_or_else(|_| written.into());
            hidden += before;
            match self.places(&text, kind) {
                places if places.is_empty() => hidden += written,
                places => hidden += &serde_json::Value::from(replaced(&text, places)).to_string(),
            }
            json = &rest[written.len()..];
        }
        hidden + json
    }
}

/// The text with one mark in place of each run of `places` that touch or overlap.
fn replaced(text: &str, mut places: Vec<Range<usize>>) -> String {
    places.sort_unstable_by_key(|place| place.start);
    let (mut hidden, mut copied) = (String::with_capacity(text.len()), 0);
    for place in places {
        let start = text.floor_char_boundary(place.start);
        if start > copied || hidden.is_empty() {
            hidden.extend([&text[copied..start], HIDDEN]);
        }
        copied = copied.max(text.ceil_char_boundary(place.end));
    }
    hidden + &text[copied..]
}
