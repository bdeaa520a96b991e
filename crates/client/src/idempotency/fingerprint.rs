//! What a request is, as digests.
//!
//! A digest never says what it was made of. It names its algorithm, so that a later version can use
//! another one: digests of different algorithms are not compared.

use std::collections::BTreeMap;

use hyper::{HeaderMap, Method, header::HeaderName, http::request::Parts};
use sha2::{Digest as _, Sha256};

use super::{
    digest::{BodyDigest, content_type, text_of},
    json::Json,
    rule::Checked,
};
use crate::wire::join::JOIN;

/// What a request is.
pub struct Fingerprint {
    /// A digest of each part.
    pub parts: BTreeMap<String, String>,
    /// Whether the whole body counts: the rule names no fields, or none of them can be found.
    pub is_whole: bool,
}

pub fn fingerprint(rule: &Checked, head: &Parts, body: Body<'_>) -> Fingerprint {
    let mut parts = of_route(&head.method, head.uri.path());
    parts.insert("query".into(), of_text(head.uri.query().unwrap_or_default()));
    // A joined call's work may be rolled back, so its response is no answer to any other call.
    let join = head.headers.contains_key(JOIN).then_some(JOIN);
    for name in rule.headers.iter().map(HeaderName::as_str).chain(join) {
        let mut digest = Sha256::new();
        head.headers.get_all(name).iter().for_each(|value| add(&mut digest, value.as_bytes()));
        parts.insert(format!("header {name}"), text_of(digest));
    }
    let json = match body {
        Body::Whole(bytes) => json(&head.headers, bytes),
        Body::Known(_) => None,
    };
    let whole = || match (&json, body) {
        (Some(json), _) => of_json(Some(json)),
        (None, Body::Whole(bytes)) => of_bytes(&head.headers, bytes),
        (None, Body::Known(digest)) => digest.text(),
    };
    if rule.fields.is_empty() {
        parts.insert("body".into(), whole());
    }
    // Otherwise all bodies without these fields would be the same.
    let chosen = json.as_ref().filter(|json| rule.fields.iter().any(|at| json.at(at).is_some()));
    // The parts keep their names in any case: most stores compare only parts of the same name.
    for (name, pointer) in rule.rule.fields.iter().zip(&rule.fields) {
        let digest = chosen.map_or_else(whole, |json| of_json(json.at(pointer)));
        parts.insert(format!("body {name}"), digest);
    }
    Fingerprint { parts, is_whole: chosen.is_none() }
}

/// The parts by which a rule is chosen.
pub fn of_route(method: &Method, path: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("method".into(), of_text(method.as_str())), ("path".into(), of_text(path))])
}

fn of_text(text: &str) -> String {
    text_of(Sha256::new_with_prefix(text))
}

/// The parts that differ, for a request whose whole body counts. Its fields were not compared, so
/// they are not named.
pub fn without_fields(mut parts: Vec<String>) -> Vec<String> {
    for part in parts.iter_mut().filter(|part| part.starts_with("body /")) {
        *part = "body".into();
    }
    parts.dedup();
    parts
}

/// The names of the parts in which two requests differ. What only one of them has is not compared,
/// nor are digests of different algorithms.
pub fn differing(one: &BTreeMap<String, String>, other: &BTreeMap<String, String>) -> Vec<String> {
    let algorithm = |digest: &str| digest.split(':').next().map(str::to_owned);
    let differs = |(part, digest): &(&String, &String)| {
        let other = other.get(*part).filter(|other| algorithm(other) == algorithm(digest));
        other.is_some_and(|other| other != *digest)
    };
    one.iter().filter(differs).map(|(part, _)| part.clone()).collect()
}

/// The body of a request.
#[derive(Clone, Copy)]
pub enum Body<'b> {
    Whole(&'b [u8]),
    Known(&'b BodyDigest),
}

/// The body as JSON, if it says that it is.
fn json<'b>(headers: &HeaderMap, body: &'b [u8]) -> Option<Json<'b>> {
    let (kind, _) = content_type(headers)?;
    let is_json = ["application/json", "text/json"].contains(&&*kind) || kind.ends_with("+json");
    Json::read(str::from_utf8(body).ok().filter(|_| is_json)?)
}

/// The digest of a JSON value, or of a field that is missing.
fn of_json(json: Option<&Json<'_>>) -> String {
    let mut digest = Sha256::new_with_prefix("json");
    if let Some(json) = json {
        add_json(&mut digest, json);
    }
    text_of(digest)
}

fn add_json(digest: &mut Sha256, json: &Json<'_>) {
    match json {
        Json::Plain(text) => {
            digest.update("p");
            add(digest, text.as_bytes());
        }
        Json::Text(text) => {
            digest.update("t");
            add(digest, text.as_bytes());
        }
        Json::List(items) => {
            digest.update("[");
            items.iter().for_each(|item| add_json(digest, item));
            digest.update("]");
        }
        Json::Map(fields) => {
            digest.update("{");
            for (name, value) in fields {
                add(digest, name.as_bytes());
                add_json(digest, value);
            }
            digest.update("}");
        }
    }
}

/// The digest of a body that is not JSON.
fn of_bytes(headers: &HeaderMap, body: &[u8]) -> String {
    let mut digest = BodyDigest::of(headers);
    digest.update(body);
    digest.text()
}

/// Adds some bytes and their length, so that it is clear where they end.
pub fn add(digest: &mut Sha256, bytes: &[u8]) {
    digest.update((bytes.len() as u64).to_le_bytes());
    digest.update(bytes);
}
