//! Which requests are about one transaction or key, and so go to its holder in a spread cluster.

use axum::{
    body::Bytes,
    http::{HeaderMap, Method},
};
use handfast_core::share::block;
use handfast_node::keys::KeyBlocks;
use handfast_participants::http::content::decompressed;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, de::DeserializeOwned};

use crate::http::body::Bound;

/// Where a request names its transaction or key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// In the field `gid`, if at all.
    Begin,
    /// In the path.
    Gid,
    /// In the path, before a verb.
    GidAndVerb,
    /// In the path.
    Key,
    /// In the path, before a verb. The field `caller` of a `:begin` is part of the name.
    KeyAndVerb,
    /// By the ids of branches, or by leases. Any share finds their holders, so these need no owner.
    Branches,
}

/// The routes of a share. Every other one goes to the owner.
static ROUTES: [(Method, &str, Subject); 10] = [
    (Method::POST, "/v1/transactions", Subject::Begin),
    (Method::POST, "/v1/sagas/{name}", Subject::Begin),
    (Method::GET, "/v1/transactions/{gid}", Subject::Gid),
    (Method::POST, "/v1/transactions/{gid}/branches", Subject::Gid),
    (Method::POST, "/v1/transactions/{gid}", Subject::GidAndVerb),
    (Method::GET, "/v1/keys/{scope}/{key}", Subject::Key),
    (Method::POST, "/v1/keys/{scope}/{key}", Subject::KeyAndVerb),
    (Method::GET, "/v1/inquiries/{branch}", Subject::Branches),
    (Method::POST, "/v1/messages", Subject::Branches),
    (Method::POST, "/v1/workers/{resource}", Subject::Branches),
];

/// A request as it was sent.
pub(super) struct Sent<'a> {
    pub path: &'a str,
    pub headers: &'a HeaderMap,
    pub body: &'a Bytes,
    pub bound: Bound,
}

/// What a request says of its block.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Named {
    Block(u8),
    /// It begins a transaction, and leaves the gid to the cluster.
    NoGid,
    /// This node cannot tell, such as before it knows the secret of keys.
    Unknown,
}

#[derive(Default, Deserialize)]
struct WithGid {
    gid: Option<String>,
}

#[derive(Default, Deserialize)]
struct WithCaller {
    caller: Option<String>,
}

impl Subject {
    /// `route` is the path as the API declares it.
    pub fn of(method: &Method, route: &str) -> Option<Self> {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let found = ROUTES.iter().find(|(known, path, _)| known == method && *path == route);
        found.map(|(.., subject)| *subject)
    }

    /// A request that cannot be read gets any block, since every share refuses it alike.
    pub fn block(self, sent: &Sent<'_>, keys: Option<&KeyBlocks>) -> Named {
        let mut names = sent.path.split('/').skip(3).map(percent_decode_str);
        let mut next = || names.next().map(|name| name.decode_utf8_lossy()).unwrap_or_default();
        match (self, keys) {
            (Self::Begin, _) => {
                sent.fields::<WithGid>().gid.map_or(Named::NoGid, |gid| Named::Block(block(&gid)))
            }
            (Self::Gid, _) => Named::Block(block(&next())),
            (Self::GidAndVerb, _) => Named::Block(block(before_verb(&next()).0)),
            (Self::Branches, _) | (Self::Key | Self::KeyAndVerb, None) => Named::Unknown,
            (Self::Key, Some(keys)) => Named::Block(keys.of(&next(), &next(), None)),
            (Self::KeyAndVerb, Some(keys)) => {
                let (scope, last) = (next(), next());
                let (key, verb) = before_verb(&last);
                let caller = (verb == "begin").then(|| sent.fields::<WithCaller>().caller);
                Named::Block(keys.of(&scope, key, caller.flatten().as_deref()))
            }
        }
    }
}

fn before_verb(name: &str) -> (&str, &str) {
    name.rsplit_once(':').unwrap_or((name, ""))
}

impl Sent<'_> {
    /// Decodes the body as its handler will.
    fn fields<T: DeserializeOwned + Default>(&self) -> T {
        let read = || {
            let (body, _) = decompressed(self.headers, self.body.clone(), self.bound.0).ok()?;
            serde_json::from_str(&handfast_saga::text(&body).ok()?).ok()
        };
        read().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api;

    #[test]
    fn every_route_about_one_name_goes_to_a_share_that_has_it() {
        let of_share = api::of_share().listed();
        for route in api::listed() {
            let path = route.path.split(':').next().unwrap();
            let is_bulk = route.path.starts_with("/v1/transactions:");
            let goes = !is_bulk && Subject::of(&route.method, path).is_some();
            assert!(goes || !(path.contains("{gid}") || path.contains("{key}")), "{route:?}");
            assert_eq!(of_share.contains(&route), goes || path == "/v1/keys", "{route:?}");
        }
    }

    #[test]
    fn a_gid_is_found_as_its_handler_finds_it() {
        let found = |subject: Subject, path, body: &'static str| {
            let (headers, body) = (&HeaderMap::new(), &Bytes::from(body));
            subject.block(&Sent { path, headers, body, bound: Bound(100) }, None)
        };
        let own = Named::Block(block("a:b"));
        assert_eq!(found(Subject::Gid, "/v1/transactions/a%3Ab/branches", ""), own);
        assert_eq!(found(Subject::GidAndVerb, "/v1/transactions/a:b%3acommit", ""), own);
        assert_eq!(found(Subject::Begin, "", "\u{feff}{\"a\": {}, \"gid\": \"a\\u003ab\"}"), own);
        assert_eq!(found(Subject::Begin, "", r#"{"input": {"gid": "a:b"}}"#), Named::NoGid);
    }
}
