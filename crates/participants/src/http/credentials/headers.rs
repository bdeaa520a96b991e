//! Which headers are credentials, and which of their parts a service may repeat.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};

use super::Credential;

/// A header whose name has one of these is a credential.
const WORDS: [&str; 10] = [
    "auth",
    "cookie",
    "credential",
    "jwt",
    "key",
    "pass",
    "secret",
    "session",
    "signature",
    "token",
];
/// The ends of the names of headers whose values look random, and are no secrets.
const PLAIN: [&str; 6] = ["idempotency-key", "etag", "location", "-id", "traceparent", "-type"];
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
/// The ends of the names of headers that name something, in spite of one of the [`WORDS`].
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
#[doc(hidden)]
pub fn is_credential_header(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words: Vec<&str> = value.split_whitespace().collect();
    let has_scheme = words.first().is_some_and(|it| SCHEMES.contains(&&*it.to_ascii_lowercase()));
    if words.len() == usize::from(has_scheme) {
        return false;
    }
    let has_word = WORDS.iter().any(|word| name.contains(word)) && name != PLAIN[0];
    let is_plain = PLAIN.iter().any(|end| name.ends_with(end));
    has_word || !is_plain && (has_scheme || looks_random(value))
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
pub(crate) fn credentials_in_headers(headers: &[(String, String)]) -> Vec<Credential> {
    let mut all = Vec::new();
    for (name, value) in headers {
        let name = name.to_ascii_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
        // The id of a tenant may look random, and callers need it in outputs.
        let is_descriptive = has(&DESCRIPTIVE) && !has(&WORDS);
        let is_naming = NAMING.iter().any(|end| name.ends_with(end)) && !looks_random(value);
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
fn add_parts(value: &str, has_scheme: bool, all: &mut Vec<Credential>) {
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
