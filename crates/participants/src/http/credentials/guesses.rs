//! Which headers are credentials, and which of their parts a service may repeat.
//!
//! These are guesses on which users' settings rely, and this module gets no new case. The
//! settings `secret_headers` and `public_headers` state what it cannot know.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};

use super::Credential;

/// A word of a name that has one of these means a credential, as `authtoken` does.
const STEMS: [&str; 12] = [
    "apikey",
    "auth",
    "cookie",
    "credential",
    "jwt",
    "passcode",
    "passphrase",
    "passw",
    "secret",
    "session",
    "signature",
    "token",
];
/// So does a word that ends with one of these. Many ordinary words begin with them.
const ENDINGS: [&str; 2] = ["key", "pass"];
/// Words that look like those of credentials, in the singular.
const ORDINARY_WORDS: [&str; 17] = [
    "author",
    "authored",
    "authoring",
    "authoritative",
    "authority",
    "bypass",
    "coauthor",
    "compass",
    "donkey",
    "hockey",
    "hotkey",
    "jockey",
    "monkey",
    "secretary",
    "tokenizer",
    "turkey",
    "whiskey",
];
/// Before `key`, these say that it finds or groups data, and is no secret.
const KINDS_OF_DATA_KEYS: [&str; 16] = [
    "business",
    "cache",
    "correlation",
    "dedup",
    "deduplication",
    "foreign",
    "idempotency",
    "message",
    "object",
    "order",
    "ordering",
    "partition",
    "routing",
    "shard",
    "sharding",
    "sort",
];
/// The ends of the names of headers whose values look random, and are no secrets.
const PLAIN: [&str; 7] =
    ["idempotency-key", "partition-key", "etag", "location", "-id", "traceparent", "-type"];
/// A header whose name has one of these describes the request, and helps to understand an error.
const DESCRIPTIVE: [&str; 11] = [
    "accept",
    "account",
    "cache-control",
    "content-",
    "env",
    "origin",
    "prefer",
    "region",
    "tenant",
    "user-agent",
    "version",
];
/// The ends of the names of headers that name something, whatever their other words are.
const NAMING: [&str; 10] = [
    "author",
    "email",
    "idempotency-key",
    "key-id",
    "name",
    "partition-key",
    "routing-key",
    "-type",
    "-user",
    "-version",
];
/// The words before a credential.
const SCHEMES: [&str; 3] = ["bearer", "basic", "token"];
/// So many letters and digits in a row are taken for a secret.
const RANDOM_CHARS_MIN: usize = 20;
/// A shorter part of a credential may be a name, such as that of a user.
const SECRET_PART_BYTES_MIN: usize = 16;
/// A shorter value of another header is no secret.
const OTHER_VALUE_BYTES_MIN: usize = 8;

/// Whether a header is a credential, by its name or by the look of its value.
pub fn is_credential_header(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words: Vec<&str> = value.split_whitespace().collect();
    let has_scheme = words.first().is_some_and(|it| SCHEMES.contains(&&*it.to_ascii_lowercase()));
    if words.len() == usize::from(has_scheme) {
        return false;
    }
    let looks_secret = has_scheme || looks_random(value);
    match has_credential_word(&name) {
        true => looks_secret || !is_naming(&name),
        false => looks_secret && !PLAIN.iter().any(|end| name.ends_with(end)),
    }
}

/// Whether a word of a name in lower case means a credential.
fn has_credential_word(name: &str) -> bool {
    let mut previous = "";
    name.split(|c: char| !c.is_ascii_alphabetic()).any(|word| {
        let before = std::mem::replace(&mut previous, word);
        let is = |singular: &&str| matches!(word.strip_prefix(*singular), Some("" | "s"));
        let key_kind = match word.strip_suffix("key").or(word.strip_suffix("keys")) {
            Some("") => before,
            kind => kind.unwrap_or_default(),
        };
        let has_ending = |end: &&str| word.ends_with(end) || word.ends_with(&format!("{end}s"));
        !ORDINARY_WORDS.iter().any(is)
            && !KINDS_OF_DATA_KEYS.contains(&key_kind)
            && (STEMS.iter().any(|stem| word.contains(stem)) || ENDINGS.iter().any(has_ending))
    })
}

fn is_naming(name: &str) -> bool {
    NAMING.iter().any(|end| name.ends_with(end))
}

impl Credential {
    /// The segments of a path that look like keys, as those of webhooks do.
    pub(crate) fn in_path(path: &str) -> Vec<Self> {
        path.split('/').filter(|it| looks_random(it)).map(|it| Self::Possible(it.into())).collect()
    }
}

fn looks_random(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric()).any(|part| {
        let has = |kind: fn(&u8) -> bool| part.as_bytes().iter().any(kind);
        part.len() >= RANDOM_CHARS_MIN && has(u8::is_ascii_digit) && has(u8::is_ascii_alphabetic)
    })
}

/// The credentials in the headers of a resource's settings.
pub(super) fn credentials_in_headers(headers: &[(String, String)]) -> Vec<Credential> {
    let mut all = Vec::new();
    for (name, value) in headers {
        let name = name.to_ascii_lowercase();
        // The id of a tenant may look random, and callers need it in outputs.
        let is_descriptive =
            DESCRIPTIVE.iter().any(|word| name.contains(word)) && !has_credential_word(&name);
        let is_naming = is_naming(&name) && !looks_random(value);
        if !is_descriptive && !is_naming && is_credential_header(&name, value) {
            add_parts(value, name.ends_with("authorization"), &mut all);
        } else if looks_random(value) {
            all.push(Credential::Possible(value.clone()));
        } else if !is_descriptive && value.len() >= OTHER_VALUE_BYTES_MIN {
            let is_name = is_naming || name.ends_with("-id") || is_plain_word(value);
            all.push(if is_name { Credential::Name } else { Credential::Possible }(value.clone()));
        }
    }
    all
}

/// Whether a value is like `checkout` or `web-shop`.
fn is_plain_word(value: &str) -> bool {
    value.len() <= SECRET_PART_BYTES_MIN
        && value.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-._".contains(&byte))
}

/// Adds a value without its scheme, the login in it, and the values of its parameters or cookies.
pub(super) fn add_parts(value: &str, has_scheme: bool, all: &mut Vec<Credential>) {
    let is_scheme = |word: &str| has_scheme || SCHEMES.contains(&&*word.to_ascii_lowercase());
    let split = value.split_once(' ').filter(|(word, _)| is_scheme(word));
    let (scheme, value) = split.map_or(("", value), |(scheme, rest)| (scheme, rest.trim()));
    all.push(Credential::Certain(value.into()));
    let part = |part: &str| match part.len() >= SECRET_PART_BYTES_MIN {
        true => Credential::Certain(part.into()),
        false => Credential::Possible(part.into()),
    };
    let login = scheme.eq_ignore_ascii_case("basic").then(|| BASE64.decode(value).ok()).flatten();
    let login = login.and_then(|bytes| String::from_utf8(bytes).ok());
    if let Some((user, password)) = login.as_deref().and_then(|login| login.split_once(':')) {
        all.push(Credential::Certain(password.into()));
        // Some services take their key as the user, without a password or with a fixed one.
        if password.len() < user.len() {
            let is_name = looks_random(password) || user.contains('@');
            all.push(if is_name { Credential::Name(user.into()) } else { part(user) });
        }
    }
    for parameter in value.split([' ', ',', ';', '&']) {
        let named = parameter.split_once('=').map(|(_, value)| value);
        let text = named.filter(|it| !it.trim_matches('=').is_empty()).unwrap_or(parameter);
        all.extend(text.trim_matches('"').split(':').filter(|it| *it != value).map(part));
    }
}
