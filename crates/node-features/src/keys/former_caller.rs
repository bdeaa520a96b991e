//! Finds a key that was stored before a service changed the way it identifies its callers.
//!
//! The caller is part of a key's name, so after such a change a repeated request would name a new
//! key, and run again. A `:begin` therefore also names the *former caller*. In a spread cluster,
//! the two keys may have different holders: the request arrives at the holder of the new key, which
//! calls the other one.

use std::collections::BTreeMap;

use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::{Problem, codes},
};
use handfast_wire::{BeginKey, BegunKey, GUEST_PART, KeyState};
use serde::{Deserialize, Serialize};

use super::{checks, error::KeyError, secret::CALLER_BYTES, service::Keys};

/// Asks the holder of a key how it was used. `scope` includes the caller's hash.
#[derive(Serialize, Deserialize)]
pub struct FindKey {
    scope: String,
    key: String,
    fingerprint: BTreeMap<String, String>,
}

/// The stored state of a key, compared with a request.
#[derive(Serialize, Deserialize)]
pub struct KeyUse {
    /// Whether the key is stored for the same request.
    is_same_request: bool,
    /// Whether its request may have had an effect.
    has_effect: bool,
    /// The number of its last run.
    attempt: u32,
}

/// Passes a `:begin` to the holder of the former caller's key. `scope` includes that caller's hash.
#[derive(Serialize, Deserialize)]
pub struct BeginFormerKey {
    scope: String,
    key: String,
    begin: BeginKey,
}

impl Call for FindKey {
    const NAME: &'static str = "find-key";
    const MAY_REPEAT: bool = true;
    type Response = Result<Option<KeyUse>, KeyError>;
}

impl Call for BeginFormerKey {
    const NAME: &'static str = "begin-former-key";
    const MAY_REPEAT: bool = false;
    type Response = Result<BegunKey, KeyError>;
}

impl FindKey {
    /// Runs at the holder.
    ///
    /// # Errors
    /// This node does not serve the key now.
    pub async fn at(self, keys: &Keys) -> Result<<Self as Call>::Response, Problem> {
        keys.0.context.ownership.check().await?;
        for_transport(keys.key_use(&self.scope, &self.key, self.fingerprint).await)
    }
}

impl BeginFormerKey {
    /// Runs at the holder.
    ///
    /// # Errors
    /// This node does not serve the key now.
    pub async fn at(self, keys: &Keys) -> Result<<Self as Call>::Response, Problem> {
        keys.0.context.ownership.check().await?;
        let begun = keys.begin_in(&self.scope, &self.key, self.begin).await;
        // Another node may have taken over during a wait.
        keys.0.context.ownership.check_not_fenced().await?;
        for_transport(begun)
    }
}

/// Only a problem makes the transport send a call on to the key's next holder.
fn for_transport<T>(result: Result<T, KeyError>) -> Result<Result<T, KeyError>, Problem> {
    match result {
        Err(KeyError::Stopped) => Err(KeyError::Stopped.into()),
        result => Ok(result),
    }
}

impl Keys {
    /// As [`Keys::begin_in`], but uses the former caller's key if the request belongs to it.
    pub(super) async fn begin_with_former(
        &self,
        scope: &str,
        key: &str,
        mut begin: BeginKey,
        former_caller: &str,
    ) -> Result<BegunKey, KeyError> {
        let service = match begin.caller {
            Some(_) => &scope[..scope.len() - CALLER_BYTES],
            None => scope,
        };
        let former_scope = match former_caller {
            "" => service.to_owned(),
            caller => self.0.secret.scope(service, caller),
        };
        // No key is stored under an invalid name.
        let former_name = checks::name(&former_scope, key).ok().filter(|_| former_scope != scope);
        let Some(former_name) = former_name else { return self.begin_in(scope, key, begin).await };
        let elsewhere = self.0.context.ownership.members_unless_held(&former_name);
        let holder = To::holder_of(&former_name);

        let fingerprint = begin.fingerprint.clone();
        let former = match elsewhere {
            Some(members) => {
                let find = FindKey { scope: former_scope.clone(), key: key.into(), fingerprint };
                call(members, holder, find).await??
            }
            None => self.key_use(&former_scope, key, fingerprint).await?,
        };
        // A request that may be tried again stays with a known former caller, because the keys
        // that its steps send to other services are derived from the scope.
        let former = former.filter(|former| match former_caller {
            "" => former.has_effect && former.is_same_request,
            _ => former.has_effect || former.is_same_request,
        });
        let Some(former) = former else { return self.begin_in(scope, key, begin).await };
        let own = self.key_use(scope, key, BTreeMap::new()).await?;
        if own.is_some_and(|own| own.has_effect) {
            return self.begin_in(scope, key, begin).await;
        }
        if former_caller.is_empty() {
            // Anybody may have stored it, so its response may be another customer's.
            return Err(KeyError::Unknown { attempt: former.attempt });
        }
        begin.fingerprint.remove(GUEST_PART);
        match elsewhere {
            Some(members) => {
                let begin = BeginFormerKey { scope: former_scope, key: key.into(), begin };
                call(members, holder, begin).await?
            }
            None => self.begin_in(&former_scope, key, begin).await,
        }
    }

    /// `None` if the key is new.
    async fn key_use(
        &self,
        scope: &str,
        key: &str,
        fingerprint: BTreeMap<String, String>,
    ) -> Result<Option<KeyUse>, KeyError> {
        let (found, begun) = match self.find(scope, key).await {
            Err(KeyError::NotFound) => return Ok(None),
            found => found?,
        };
        Ok(Some(KeyUse {
            is_same_request: begun.differs_from_some(fingerprint).is_empty(),
            has_effect: found.state != KeyState::Retry || !found.points.is_empty(),
            attempt: found.runs.first().map_or(0, |run| run.attempt),
        }))
    }
}

async fn call<C: Call>(members: &Members, to: To, call: C) -> Result<C::Response, KeyError> {
    members.call(to, call).await.map_err(|problem| {
        // A call that may be repeated changes nothing.
        if problem.wire().code == codes::UNKNOWN.name && !C::MAY_REPEAT {
            KeyError::NotWritten
        } else {
            KeyError::inactive(&problem)
        }
    })
}
