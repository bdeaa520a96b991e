//! Addresses at which callers ask for the answer to a request that is still running.

use std::sync::Arc;

use bytes::Bytes;
use hyper::{Method, Response};

use super::{
    Begun, Store, StoreError,
    answer::{accepted, replayed},
    caller::Identity,
    fingerprint::of_route,
    refusal::Refusal,
    rule::{Checked, IfRunning},
};
use crate::{
    connection::link::escape,
    wire::{BeginKey, header::decoded},
};

/// What such an address begins with. The key, the method and the path of the request follow.
const PREFIX: &str = "/.handfast/keys/";

/// The request for which such an address stands.
pub struct Polled {
    pub key: String,
    pub method: Method,
    pub path: String,
}

impl Polled {
    /// Where the answer will be.
    pub fn address(&self) -> String {
        format!("{PREFIX}{}/{}{}", escape(&self.key), self.method, self.path)
    }

    pub fn read(method: &Method, path: &str) -> Option<Self> {
        let rest =
            path.strip_prefix(PREFIX).filter(|_| matches!(*method, Method::GET | Method::HEAD))?;
        let (key, rest) = rest.split_once('/')?;
        let (method, _) = rest.split_once('/')?;
        let path = rest[method.len()..].into();
        let method = Method::from_bytes(method.as_bytes()).ok()?;
        Some(Self { key: decoded(key)?, method, path })
    }

    /// Looks up the answer. The key stays as it is.
    pub async fn answer<S: Store>(
        self,
        store: S,
        rule: Arc<Checked>,
        identity: Identity,
    ) -> Response<Bytes> {
        let docs = &rule.rule.docs;
        if rule.rule.if_running != IfRunning::Accept {
            // Nobody was given this address. It must not show answers to who only knows their keys.
            return Refusal::NoRequest.response(docs);
        }
        // Nor those of another route, whose rule may differ.
        let mut fingerprint = of_route(&self.method, &self.path);
        fingerprint.extend(identity.guest_part(true));
        let Identity { caller, former_caller, .. } = identity;
        let begin =
            BeginKey { fingerprint, caller, former_caller, look: true, ..BeginKey::default() };
        let refusal = match store.begin(&self.key, begin).await {
            Ok(Begun::Done(replay)) => return replayed(replay, docs),
            Ok(Begun::Busy) => return accepted(&self.address()),
            Ok(Begun::Unknown) => Refusal::Unknown,
            Ok(_) | Err(StoreError::Refused(_)) => Refusal::NoRequest,
            Err(_) => Refusal::Away,
        };
        refusal.response(docs)
    }
}
